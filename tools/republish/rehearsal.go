package republish

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/archive"
)

// AMQP cannot ask for permissions or limits. So a rehearsal publishes probes in a transaction, and rolls that back.

const (
	probeChannel = client.FirstChannel + 1
	probeBytes   = 16 << 10 // are sent at once
	maxProbes    = 100_000  // are remembered, so as not to repeat them
)

// probe has the parts of a publish on which a broker's permissions depend.
type probe struct {
	exchange, key, userID string
	ticket                amqp.Ticket
}

// probes is the state of a rehearsal.
type probes struct {
	seen   map[probe]bool
	queues map[string]bool // that checkQueue has passed
	last   amqp.BasicPublish
	frames []byte // not sent yet
	opened bool   // probeChannel is in a transaction
}

// Rehearse checks a message as Send would, but stores nothing and declares no queue. The error may be that of an earlier message, so call
// EndRehearsal after the last.
func (s *Sender) Rehearse(ctx context.Context, m *archive.Message) error {
	if s.config.LeavesOut(m) {
		return nil
	}
	s.target.rehearsing = true
	defer func() { s.target.rehearsing = false }()
	if err := s.checkQueue(m); err != nil {
		return err
	}
	return s.prepareAndPublish(ctx, m)
}

// checkQueue refuses a message of the default exchange whose only queue is missing.
func (s *Sender) checkQueue(m *archive.Message) error {
	if s.config.AllowUnrouted || s.config.Route != (Route{}) || m.Exchange != "" || len(m.Queues) != 1 {
		return nil
	}
	all, name := &s.probes, m.Queues[0]
	if all.queues[name] || s.config.Declare && m.Flags&segment.FlagMoved != 0 { // it goes directly to its queue, which is then declared
		return nil
	}
	if all.queues == nil || len(all.queues) == maxProbes {
		all.queues = make(map[string]bool)
	}
	err := s.target.lookUp(name)
	switch {
	case client.ClosedWith(err, amqp.NotFound):
		return fmt.Errorf("no queue %q in virtual host %q of %s: declare it there, or use --allow-unrouted to send the other messages",
			name, s.config.Address.VHost, s.config.Address.Host)
	case client.ClosedWith(err, amqp.ResourceLocked), client.ClosedWith(err, amqp.AccessRefused): // a publish may still reach it
		err = nil
	}
	all.queues[name] = err == nil
	return err
}

// tryOut adds an empty probe for a publish, unless an earlier one needed the same permissions.
func (s *Sender) tryOut(ctx context.Context, p client.Publishing) error {
	header, err := amqp.ParseHeader(p.Header)
	if err != nil {
		return err
	}
	all, kind := &s.probes, probe{exchange: string(p.Keys.Exchange()), userID: string(header.UserID()), ticket: p.Ticket.Kind()}
	if kind.exchange != "" && (kind.ticket == 0 || kind.ticket == amqp.TicketToExchange) { // topic permissions may apply
		kind.key = string(p.Keys.RoutingKey())
	}
	if all.seen[kind] {
		return nil
	}
	if all.seen == nil || len(all.seen) == maxProbes {
		all.seen = make(map[probe]bool)
	}
	all.seen[kind], all.last = true, amqp.BasicPublish{Keys: p.Keys, Ticket: p.Ticket}
	s.addProbe(kind.userID, 0)
	if len(all.frames) < probeBytes {
		return nil
	}
	return s.explain(s.sendProbes(ctx))
}

// addProbe adds a probe with the last publish's address and a body of zeros.
func (s *Sender) addProbe(userID string, size int) {
	all, header := &s.probes, amqp.AppendHeader(nil, uint64(size), &amqp.Properties{UserID: userID})
	all.frames = amqp.AppendMethod(all.frames, probeChannel, &all.last)
	all.frames = amqp.AppendContent(all.frames, probeChannel, header, make([]byte, size), s.target.conn.FrameMax())
}

// sendProbes returns the broker's refusal of a probe. It waits while the broker blocks publishers.
func (s *Sender) sendProbes(ctx context.Context) error {
	defer context.AfterFunc(ctx, s.hangUp)()
	all, conn := &s.probes, s.target.conn
	var err error
	if !all.opened {
		all.opened = true
		if _, err = conn.Call(probeChannel, &amqp.ChannelOpen{}, amqp.ChannelOpenOkID); err == nil {
			_, err = conn.Call(probeChannel, &amqp.TxSelect{}, amqp.TxSelectOkID)
		}
	}
	if err == nil {
		err = conn.Write(amqp.AppendMethod(all.frames, probeChannel, &amqp.TxRollback{}))
	}
	if all.frames = all.frames[:0]; err == nil {
		_, err = conn.Await(amqp.TxRollbackOkID, s.reportBlocked)
	}
	return cmp.Or(context.Cause(ctx), err)
}

// reportBlocked handles a frame that arrives before the answer to probes.
func (s *Sender) reportBlocked(f amqp.Frame) error {
	if f.Type == amqp.FrameMethod && s.config.Blocked != nil {
		switch m, _ := amqp.DecodeMethod(f.Payload); m := m.(type) {
		case *amqp.ConnectionBlocked:
			s.config.Blocked(m.Reason)
		case *amqp.ConnectionUnblocked:
			s.config.Blocked("")
		}
	}
	return client.CloseOf(f)
}

// EndRehearsal completes the checks of Rehearse, and tries the size of the largest message.
func (s *Sender) EndRehearsal(ctx context.Context) error {
	if len(s.largest) == 0 {
		return nil
	}
	if err := s.sendProbes(ctx); err != nil {
		return s.explain(err)
	}
	if s.probes.seen == nil { // all queues are yet to be declared
		s.probes.last.Keys = amqp.MakeKeys("", "")
	}
	s.addProbe("", s.largest[len(s.largest)-1].size)
	err := s.sendProbes(ctx)
	if closed, ok := errors.AsType[*client.Closed](err); ok && closed.What == "channel" && s.tooLarge(closed.Text) == "" {
		return nil // such as a limit on transactions, which the messages will not meet
	}
	return s.explain(err)
}

// Close ends the connections of a Sender that has only rehearsed. It takes the place of Finish.
func (s *Sender) Close() error {
	defer s.hangUp()
	defer s.unhook()
	return errors.Join(s.publisher.Close(), s.target.close())
}
