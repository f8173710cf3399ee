package admin

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/admin/plan"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/past"
	"github.com/millrace-mq/millrace/wal"
)

// republishMessage publishes one message of the log again from its stored bytes, since JSON cannot carry AMQP's types. Unchanged, it is a
// copy like that of a replay. Edited, it is a new message and passes every check of a publish.
func republishMessage(r *request, p *plan.Plan) error {
	b, err := r.publishBody()
	if err != nil {
		return err
	}
	b.need("record")
	r.warnings = b.ignored(append([]string{"record", "offset", "routing_key"}, editFields...)...)
	lsn, key, edit := segment.LSN(b.number("record", 0)), b.routingKey(), b.edit()
	offset := uint64(b.number("offset", -1))
	if b.fault != nil {
		return b.fault
	}
	stored, err := r.readableMessage(lsn, offset)
	if err != nil {
		return err
	}
	if !b.has("routing_key") {
		key = string(stored.Keys.RoutingKey())
	}
	to := &destination{Address: broker.Address{Exchange: r.exchangeName("exchange"), Key: key}}
	named := *to
	named.keepKey = !b.has("routing_key") // the audit trail keeps the title, so it must not quote the message
	p.Title = fmt.Sprintf("Publish the message of record %d again, to %s", lsn, &named)
	p.LimitUndo(api.NoUndo, "A publish cannot be undone.")
	r.sampleMessage(p, "", lsn, offset)
	unchanged := edit.Body == nil && !edit.ChangesProperties()
	if unchanged && r.stage == applying {
		sent, err := r.findReplayed(r.Context(), to, p.UpTo)
		if err != nil {
			return err
		} else if sent.has(logquery.PlannedMessage{LSN: uint64(lsn), Offset: offset}) {
			r.skip(p, 1, "skipped", replayedBefore)
			return p.SetAnswer(object{"routed": true})
		}
	}
	return r.connected(func(c *connection) (err error) {
		o, routed := observe(c, p), false
		if unchanged {
			routed, err = r.publishCopy(c, &replayBatch{lsns: []segment.LSN{lsn}, offsets: []uint64{offset}, dry: o.dry}, to)
		} else {
			p.Notef("The copy has edited %s.", edit.Parts())
			routed, err = r.publishEdited(c, &stored, &edit, to, o)
		}
		if err != nil {
			return err
		}
		if routed {
			r.addSent(p, 1, "published", 0, to, o)
		} else {
			r.leave(p, 1, "left out", "not accepted by any queue")
		}
		return p.SetAnswer(object{"routed": routed})
	})
}

func (r *request) publishEdited(c *connection, stored *message.Message, edit *message.Edit, to *destination, o observation) (routed bool, err error) {
	var m message.Message
	if err := r.memory.inTurn(func() (err error) { m, err = edit.Apply(stored, amqp.MakeKeys(to.Exchange, to.Key)); return err }); err != nil {
		return false, err
	}
	m.KeyMayBeTopic = r.typesTopics()
	queues, err := c.QueuesFor(m)
	if err != nil {
		return false, err
	}
	if o.dry == nil {
		defer o.tally.Watch(slices.Values(queues))()
		return c.send(r, &m)
	}
	o.dry.Publish(&m, queues)
	err = o.dry.EndBatch()
	for _, e := range o.effects() {
		if e.Refuses > 0 {
			err = badRequest(fmt.Sprintf("queue %q is full", e.Queue))
		}
	}
	return len(queues) > 0, cmp.Or(r.checkMessageSize(m.Header.BodySize), err)
}

// edit reads the changes to a message.
func (b *body) edit() (e message.Edit) {
	b.properties() // reports an invalid property now
	if len(b.nested("properties").fields) > 0 {
		e.Set = b.setProperties
	}
	for _, name := range b.list("remove_properties") {
		e.Remove = append(e.Remove, b.property(name))
	}
	e.RemoveHeaders = b.list("remove_headers")
	if b.has("payload") {
		e.Body = b.payload()
	}
	return e
}

// readableMessage returns a user's message of the virtual host in the path. The user must be allowed to read one of its queues, or its
// exchange. offset matters only for a bundle.
func (r *request) readableMessage(lsn segment.LSN, offset uint64) (m message.Message, err error) {
	queues, err := r.queuesOfMessage(lsn)
	if err != nil {
		return m, err
	}
	view := r.api.Broker.NewView()
	defer view.Release()
	err = view.Read(lsn, func(record segment.Record) (err error) {
		if record.IsBundle() {
			if record, _, err = unbundle(new(message.Unbundler), record, func(uint64) uint64 { return offset }); err != nil {
				return err
			}
		}
		if err = r.memory.reserve(int64(len(record))); err == nil {
			m, err = message.Stored(bytes.Clone(record))
		}
		return err
	})
	if errors.Is(err, wal.ErrGone) {
		return m, noMessage(lsn)
	}
	if err != nil || slices.ContainsFunc(queues, func(name string) bool { return r.mayUse(access.Read, access.Queue(name)) == nil }) {
		return m, err
	}
	exchange, key := m.Keys.Split()
	if len(exchange) == 0 { // it has no read permission of its own
		return m, r.mayUse(access.Read, access.Queue(append(queues, string(key))[0]))
	}
	return m, r.mayUse(access.Read, access.Exchange(string(exchange)))
}

// queuesOfMessage names the queues to which a record went, deleted ones too. It fails unless the record is a message of the virtual host.
func (r *request) queuesOfMessage(lsn segment.LSN) ([]string, error) {
	h, err := r.host()
	if err != nil || r.api.LogTool == nil {
		return nil, cmp.Or[error](err, notFound)
	}
	created, err := past.History{Log: r.api.Broker.Log(), Host: h, Stop: r.Context().Done()}.Created()
	if err != nil {
		return nil, err
	}
	q := logquery.New(logquery.Search)
	q.Scope, q.Output.Rows = logquery.WholeLog, true
	q.VHosts, q.From, q.To, q.Selector = []string{h.Name}, fmt.Sprintf("%d", lsn), fmt.Sprintf("%d", lsn), "TRUE"
	var found *logquery.Hit
	err = r.api.runLogTool(r.Context(), q, func(f logquery.Frame) error {
		found = cmp.Or(found, f.Hit)
		return nil
	})
	if err != nil {
		return nil, queryFailure(r.Context(), err)
	} else if found == nil || lsn < created {
		return nil, noMessage(lsn)
	}
	return found.Queues, nil
}

func noMessage(lsn segment.LSN) error {
	return badRequest(fmt.Sprintf("the log has no message of this virtual host in record %d", lsn))
}

// publishCopy replays one record.
func (r *request) publishCopy(c *connection, one *replayBatch, to *destination) (routed bool, err error) {
	if active := r.api.Broker.Alarms().Active(); active != 0 {
		return false, blocked(active)
	}
	address, err := r.addresser(c, to)
	defer address.close()
	if err != nil {
		return false, err
	}
	var n replayed
	if err = r.republish(c, address, one, &n); n.Gone > 0 {
		err = noMessage(one.lsns[0])
	}
	return n.Unrouted == 0, err
}
