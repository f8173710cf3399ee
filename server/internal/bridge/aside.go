package bridge

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/millrace-mq/millrace/internal/forward"
	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/message/aside"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/bridge/amqp10"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// asideQueue names the queue for the messages that a link cannot deliver. Each federation link has its own, so that permissions can tell
// them apart.
func (p *Plan) asideQueue() string {
	switch _, isMQTT := p.Link.(*mqttBridge); {
	case isMQTT:
		return aside.MQTTQueue(p.Name)
	case p.Kind == Shovel:
		return aside.Queue(p.Name)
	}
	return aside.Queue(p.Name + "." + p.Local)
}

// asideTarget is the virtual host in which a message is set aside.
type asideTarget struct {
	vhost string
	grows bool // no original leaves it, so its limits apply
	// origin is the queue or exchange there whose readers may have the message. Its name is empty if there is none.
	origin access.Resource
}

// originIn returns the queue or exchange to which a note returns its message.
func originIn(note aside.Note) access.Resource {
	if note.Queue != "" {
		return access.Queue(note.Queue)
	}
	return access.Exchange(note.Exchange)
}

// SetAside copies the Header and Body of a message to the link's queue in its own virtual host, and returns when the copy is safe.
func (a *Attempt) SetAside(ctx context.Context, m *forward.Message, note aside.Note) error {
	return a.setAsideIn(ctx, asideTarget{a.job.VHost, note.Queue == "", originIn(note)}, m, note)
}

// setAsideRefused is the engine's hook. The message stays in a virtual host where it was or was meant to be, if this broker has one. A
// retry then returns it to the source queue, or else delivers it to the destination.
func (a *Attempt) setAsideRefused(ctx context.Context, m *forward.Message, cause error) error {
	ends := a.job.ends()
	from, to := ends[0], ends[1]
	source, destination := a.supervisor.cfg.Broker.VHost(from.VHost), a.supervisor.cfg.Broker.VHost(to.VHost)
	stored := amqp10.Stored(m)
	vhost, keys, note := a.job.VHost, stored.Keys, aside.Note{Cause: cause.Error()}
	if source != nil && a.job.Kind == Shovel {
		vhost = from.VHost
		if q := source.QueueNamed(a.sourceQueue(from)); q != nil && !q.Stream { // the other readers of a stream have had the message
			note.Queue = q.Name
		}
	}
	grows := note.Queue == ""
	switch {
	case note.Queue == a.job.asideQueue():
		return errors.New("the shovel reads its own set-aside queue")
	case note.Queue != "":
		if len(m.SourceKeys) > 0 {
			keys = m.SourceKeys
		}
		note.Exchange, note.Key = string(keys.Exchange()), string(keys.RoutingKey())
	case destination != nil:
		vhost, note.Exchange, note.Key = to.VHost, string(keys.Exchange()), string(keys.RoutingKey())
		if to.Address != "" {
			note.Exchange, note.Key = message.KeysOfAddress(to.Address)
		}
		if note.Exchange == "" {
			note.Queue = note.Key
		}
	default:
		note.Key = string(keys.RoutingKey())
	}
	origin := originIn(note)
	if source != nil && a.job.Kind == Shovel && vhost == from.VHost {
		if origin = access.Queue(a.sourceQueue(from)); from.Exchange != "" { // the shovel's own queue has a name that no permission expects
			origin = access.Exchange(from.Exchange)
		}
	}
	return a.setAsideIn(ctx, asideTarget{vhost, grows, origin}, stored, note)
}

// sourceQueue returns the name of the queue that a shovel reads, or "".
func (a *Attempt) sourceQueue(from End) string {
	if s, ok := a.job.Link.(*shovel); ok && s.fromExchange.Load() {
		name, _ := s.queue.Load().(string)
		return name
	}
	if exchange, key := message.KeysOfAddress(from.Address); from.Address != "" && exchange == "" {
		return key
	}
	return from.Queue
}

// setAsideIn acts as the broker, as a dead letter does. A connection of the owner would meet the very limits and permissions that may have
// refused the message. The owner gains nothing: only this queue gets the message, and reading or retrying it needs the usual permissions.
func (a *Attempt) setAsideIn(ctx context.Context, in asideTarget, m *forward.Message, note aside.Note) error {
	b, name := a.supervisor.cfg.Broker, a.job.asideQueue()
	if active := b.Alarms().Active(); active != 0 {
		return fmt.Errorf("publishers are blocked: %s", active)
	}
	noted, err := withNote(m.Header, m.Body, note)
	if err != nil { // no queue can hold these properties, so they become a part of the body, which no retry should deliver
		body := slices.Concat(m.Header, m.Body)
		note = aside.Note{Cause: "the body begins with the unusable content header: " + note.Cause, Key: note.Key}
		if noted, err = withNote(amqp.AppendHeader(nil, uint64(len(body)), &amqp.Properties{}), body, note); err != nil {
			return err
		}
	}
	if err := a.publishAsBroker(ctx, in, broker.Address{Queue: name, Key: note.Key}, noted); err != nil {
		return fmt.Errorf("queue %q: %w", name, err)
	}
	if text := "bridge sets messages aside"; a.job.log.noteWarning(text) {
		a.job.log.logger.Warn(text, "queue", name, "cause", note.Cause)
	}
	return nil
}

// withNote returns a message that passes the broker's checks. A CC or BCC header of the wrong type gets another name.
func withNote(header, body []byte, note aside.Note) (*message.Message, error) {
	header, err := note.AppendTo(nil, header)
	if err != nil {
		return nil, err
	}
	m := forward.Message{Header: header}
	for name, renamed := range map[string]string{message.HeaderCopies: "x-original-cc", message.HeaderBlindCopies: "x-original-bcc"} {
		if value, found := m.Lookup(name); found && value.Type != 'A' {
			if err := m.EditHeaders(amqp.AppendField(nil, renamed, string(value.Data)), name, renamed); err != nil {
				return nil, err
			}
		}
	}
	noted := &message.Message{Body: [][]byte{body}}
	if noted.Header, err = amqp.ParseHeader(m.Header); err != nil {
		return nil, err
	}
	return noted, message.CheckHeaderSize(&noted.Header)
}

func (a *Attempt) publishAsBroker(ctx context.Context, in asideTarget, to broker.Address, m *message.Message) error {
	b := a.supervisor.cfg.Broker
	user, outcome := broker.UserOf(access.OperatorLogin()), make(outcomeSink, 1)
	user.Connection = a.job.Key.String()
	connect := b.ConnectOperator
	if in.grows {
		connect = b.Connect
	}
	c, err := connect(user, in.vhost, outcome)
	if err != nil {
		return err
	}
	defer c.Gone()
	defer c.Close()
	if c.Quota.Limited() && c.Quota.StorageRoom() <= 0 {
		return errors.New("the virtual host has reached max-stored-bytes")
	}
	q, _, err := c.EnsureQueue(topology.QueueDeclaration{Name: to.Queue, Durable: true, Arguments: aside.Arguments(), AcceptsAny: true})
	if err != nil {
		return err
	}
	if !q.Durable {
		return errors.New("it is not durable")
	}
	if in.origin.Name != "" && !aside.IsMQTTQueue(to.Queue) { // that one has a rule of its own
		exists := func(queue string) bool { return c.Host.QueueNamed(queue) != nil }
		if err := b.ChangeAccess(b.Access().NoteOrigin(in.vhost, to.Queue, in.origin, exists)...); err != nil {
			return err
		}
	}
	session, err := c.OpenSession(1)
	if err != nil {
		return err
	}
	defer session.Close()
	if err := errors.Join(session.SelectConfirms(), c.Host.IndexMemory.Await()); err != nil {
		return err
	}
	to.Queue, to.Key = q.Name, to.Key[:min(len(to.Key), 255)]
	m.Keys, m.Time, m.Mandatory = amqp.MakeKeys("", to.Key), b.Now(), true
	routed, err := session.PublishMoved(m, broker.Transfer{Address: to, Ticket: amqp.TicketDue})
	if err == nil {
		err = c.Flush()
	}
	if err != nil {
		c.Drop()
		return err
	}
	if !routed {
		return errors.New("it has just been deleted")
	}
	select {
	case err := <-outcome: // the message is persistent, so its confirm follows its sync
		return err
	case <-a.lasting.Done(): // a link that is told to stop still waits a moment, or the message would be set aside twice
		return errors.Join(context.Cause(ctx), errors.New("the link has stopped"))
	case <-b.TermDone():
		return broker.ErrNotLeader
	}
}

// outcomeSink is the [broker.Sink] of a connection that publishes one message.
type outcomeSink chan error

func (s outcomeSink) Confirm(uint16, uint64, bool)              { s <- nil }
func (s outcomeSink) Refuse(uint16, uint64)                     { s <- errors.New("it is full") }
func (outcomeSink) Deliver([]queue.Delivery)                    {}
func (outcomeSink) Cancel(uint16, string)                       {}
func (outcomeSink) CloseSession(*queue.Session, *refusal.Error) {}
func (outcomeSink) CloseConnection(*refusal.Error)              {}
func (outcomeSink) Facts() *broker.Facts                        { return nil }
