package state

import (
	"fmt"

	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/policy"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// Change is a change of a virtual host's topology, as a record of the log holds it; virtual hosts themselves
// are access.Changes, beside users and permissions. On disk it is an AMQP field
// table, which tells its own names and types: fields can be added, and any tool can print it.
//
// A queue's id is the number of the record that declared it, so it needs no counter and is never used
// twice. That record does not carry it; a topology snapshot, which repeats what was declared before, and the
// record that deletes the queue do.
type Change struct {
	Op       operation
	VHost    uint32
	Exchange router.Exchange
	Queue    queue.Declaration
	Binding  router.Binding
	Policy   policy.Policy
	holds    queue.HoldingPurpose // what an exchange's own queue, named as the exchange, is for
	// horizon is the queue's (see package queue); in a topology snapshot only, for its own record may be gone.
	horizon segment.LSN
	// untimed: the queue has deadlines of an earlier TTL (see package queue); in a topology snapshot only.
	untimed bool
	// paused: consumers get nothing; in a topology snapshot only.
	paused bool
	// Stream is what has changed of a stream, in a topology snapshot all that is to be said of it.
	Stream *queue.StreamState
	// By is who asked for it. The log tells it of deletions, purges and policies, events of all.
	By access.Author
	// Purged is how many messages a purge has taken away.
	Purged int
	// Removal tells which messages a purge or a deletion has taken away, as [queue.Queue.Removal] does; nil if that is not known.
	Removal []byte
	// Restore is of RestoreQueue.
	Restore *Restore
}

type operation string

const (
	DeclareExchange operation = "exchange.declare"
	DeleteExchange  operation = "exchange.delete"
	DeclareQueue    operation = "queue.declare"
	DeleteQueue     operation = "queue.delete"
	PauseQueue      operation = "queue.pause"
	ResumeQueue     operation = "queue.resume"
	PurgeQueue      operation = "queue.purge" // only tells of it: the messages have records of their own
	RestoreQueue    operation = "queue.restore"
	Bind            operation = "bind"
	Unbind          operation = "unbind"
	PutPolicy       operation = "policy.put"
	DeletePolicy    operation = "policy.delete"
	declareHolding  operation = "keeper.declare"
	NoteStream      operation = "stream.note"

	// declareStream is DeclareQueue in the log where the queue is a stream: a version that knows none must not take it for another
	// queue, whose messages go when they are consumed.
	declareStream operation = "stream.declare"
)

// AppendTo appends the payload of a KindTopology record: an AMQP table, its fields in the order of their names.
// The virtual host's id travels in the record itself and here too, because entries of a topology snapshot have no record of their
// own. A topology snapshot has one for each queue and binding, so no table is made on the way.
func (c *Change) AppendTo(dst []byte) []byte {
	switch c.Op {
	case DeclareExchange:
		dst = amqp.AppendTableField(dst, "arguments", c.Exchange.Arguments)
		dst = amqp.AppendFlagField(dst, "auto_delete", c.Exchange.AutoDelete)
		dst = amqp.AppendFlagField(dst, "durable", c.Exchange.Durable)
		dst = amqp.AppendFlagField(dst, "internal", c.Exchange.Internal)
		dst = amqp.AppendTextField(dst, "name", c.Exchange.Name)
		dst = c.appendOperation(dst)
		dst = amqp.AppendTextField(dst, "type", c.Exchange.Type)
	case DeleteExchange:
		dst = c.By.AppendTo(dst)
		dst = amqp.AppendTextField(dst, "name", c.Exchange.Name)
		dst = c.appendOperation(dst)
	case DeclareQueue:
		return c.appendQueue(dst)
	case NoteStream:
		dst = c.appendStream(dst)
	case RestoreQueue:
		dst = c.appendRestore(dst)
	case DeleteQueue, PauseQueue, ResumeQueue, PurgeQueue:
		dst = c.By.AppendTo(dst)
		dst = c.appendID(dst)
		if c.Op == PurgeQueue {
			dst = amqp.AppendInt64Field(dst, "messages", int64(c.Purged))
		}
		dst = amqp.AppendTextField(dst, "name", c.Queue.Name)
		dst = c.appendOperation(dst)
		if c.Removal != nil {
			dst = amqp.AppendTextField(dst, "removed", string(c.Removal))
		}
	case declareHolding:
		dst = amqp.AppendTextField(dst, "exchange", c.Queue.Name)
		dst = c.appendID(dst)
		dst = amqp.AppendTextField(dst, "keeps", c.holds.String())
		dst = c.appendOperation(dst)
	case Bind, Unbind:
		dst = amqp.AppendTableField(dst, "arguments", c.Binding.Arguments)
		dst = amqp.AppendTextField(dst, "destination", c.Binding.Destination)
		dst = amqp.AppendTextField(dst, "destination_type", c.Binding.DestinationKind.String())
		dst = c.appendOperation(dst)
		dst = amqp.AppendTextField(dst, "routing_key", c.Binding.Key)
		dst = amqp.AppendTextField(dst, "source", c.Binding.Source)
	case PutPolicy:
		dst = c.By.AppendTo(dst)
		dst = c.appendOperation(dst)
		dst = amqp.AppendTableField(dst, "policy", c.Policy.Table())
	case DeletePolicy:
		dst = c.By.AppendTo(dst)
		dst = amqp.AppendTextField(dst, "name", c.Policy.Name)
		dst = c.appendOperation(dst)
		dst = amqp.AppendFlagField(dst, "operator", c.Policy.Operator)
	}
	return c.appendHost(dst)
}

func (c *Change) appendQueue(dst []byte) []byte {
	dst = amqp.AppendTableField(dst, "arguments", c.Queue.Arguments)
	dst = amqp.AppendFlagField(dst, "auto_delete", c.Queue.AutoDelete)
	dst = amqp.AppendFlagField(dst, "durable", c.Queue.Durable)
	dst = amqp.AppendFlagField(dst, "exclusive", c.Queue.Exclusive)
	if c.horizon != 0 {
		dst = amqp.AppendInt64Field(dst, "horizon", int64(c.horizon))
	}
	dst = c.appendID(dst)
	dst = amqp.AppendTextField(dst, "name", c.Queue.Name)
	dst = c.appendOperation(dst)
	if c.paused {
		dst = amqp.AppendFlagField(dst, "paused", true)
	}
	if c.Queue.ServerNamed {
		dst = amqp.AppendFlagField(dst, "server_named", true)
	}
	if c.untimed {
		dst = amqp.AppendFlagField(dst, "untimed", true)
	}
	if c.Queue.User != "" {
		dst = amqp.AppendTextField(dst, "user", c.Queue.User)
	}
	return c.appendHost(dst)
}

func (c *Change) appendID(dst []byte) []byte {
	if c.Queue.ID == 0 {
		return dst
	}
	return amqp.AppendInt64Field(dst, "id", int64(c.Queue.ID))
}

func (c *Change) appendOperation(dst []byte) []byte {
	op := c.Op
	if op == DeclareQueue && c.Queue.Stream {
		op = declareStream
	}
	return amqp.AppendTextField(dst, "op", string(op))
}

func (c *Change) appendHost(dst []byte) []byte { return amqp.AppendUint32Field(dst, "vhost", c.VHost) }

// DecodeRecord reads the payload of a KindTopology record, or an entry of a topology snapshot. Its operation is one
// of change's, or package access owns it.
func DecodeRecord(payload []byte) (t amqp.Table, op string, err error) {
	t, err = amqp.RawTable(payload).Decode()
	if err != nil {
		return nil, "", fmt.Errorf("topology record: %w", err)
	}
	f := fields{table: t}
	return t, f.text("op"), f.err
}

// DecodeChange reads a change back.
func DecodeChange(t amqp.Table) (c Change, err error) {
	f := fields{table: t}
	if c.Op = operation(f.text("op")); c.Op == declareStream {
		c.Op, c.Queue.Stream = DeclareQueue, true
	}
	c.VHost = uint32(f.number("vhost"))
	switch c.Op {
	case DeclareExchange, DeleteExchange:
		c.Exchange.Name = f.text("name")
		if c.Op == DeclareExchange {
			c.Exchange = router.Exchange{
				Name: c.Exchange.Name, Type: f.text("type"), Durable: f.flag("durable"),
				AutoDelete: f.flag("auto_delete"), Internal: f.flag("internal"), Arguments: f.arguments(),
			}
		}
	case DeclareQueue, DeleteQueue, PauseQueue, ResumeQueue, PurgeQueue:
		c.Queue.Name = f.text("name")
		if _, ok := t["id"]; ok {
			c.Queue.ID = segment.QueueID(f.number("id"))
		}
		if c.Op == DeclareQueue {
			c.Queue.Durable = f.flag("durable")
			c.Queue.Exclusive = f.flag("exclusive")
			c.Queue.AutoDelete = f.flag("auto_delete")
			c.Queue.Arguments = f.arguments()
			c.Queue.ServerNamed, _ = t["server_named"].(bool)
			c.Queue.User, _ = t["user"].(string)
			if _, ok := t["horizon"]; ok {
				c.horizon = segment.LSN(f.number("horizon"))
			}
			c.untimed, _ = t["untimed"].(bool)
			c.paused, _ = t["paused"].(bool)
		}
		if removed, ok := t["removed"].(string); ok {
			c.Removal = []byte(removed)
		}
	case RestoreQueue:
		c.Queue.Name, c.Queue.ID, c.Restore = f.text("name"), segment.QueueID(f.number("id")), f.restore()
	case NoteStream:
		c.Queue.ID, c.Stream = segment.QueueID(f.number("id")), f.stream()
	case declareHolding:
		c.Queue.Name = f.text("exchange")
		purpose, ok := f.text("keeps"), false
		if c.holds, ok = queue.ParsePurpose(purpose); !ok && f.err == nil {
			f.err = fmt.Errorf("exchange %q keeps messages for %q; a newer millrace wrote that", c.Queue.Name, purpose)
		}
		if _, ok := t["id"]; ok {
			c.Queue.ID = segment.QueueID(f.number("id"))
		}
	case Bind, Unbind:
		c.Binding = router.Binding{
			Source: f.text("source"), Destination: f.text("destination"), Key: f.text("routing_key"), Arguments: f.arguments(),
		}
		if f.text("destination_type") == router.ToExchange.String() {
			c.Binding.DestinationKind = router.ToExchange
		}
	case PutPolicy:
		var err error
		if c.Policy, err = policy.FromTable("", field[amqp.Table](&f, "policy")); err != nil && f.err == nil {
			f.err = fmt.Errorf("topology record: %w", err)
		}
	case DeletePolicy:
		c.Policy.Name, c.Policy.Operator = f.text("name"), f.flag("operator")
	default:
		return Change{}, fmt.Errorf("topology record: unknown operation %q; a newer millrace wrote it", c.Op)
	}
	return c, f.err
}

// fields reads a table's fields; the first that is missing or of another type sticks as the error.
type fields struct {
	table amqp.Table
	err   error
}

func field[T any](f *fields, key string) T {
	v, ok := f.table[key].(T)
	if !ok && f.err == nil {
		f.err = fmt.Errorf("topology record: field %q is missing or of a wrong type", key)
	}
	return v
}

func (f *fields) text(key string) string { return field[string](f, key) }
func (f *fields) flag(key string) bool   { return field[bool](f, key) }

func (f *fields) number(key string) int64 {
	n, ok := amqp.Int(f.table[key])
	if !ok && f.err == nil {
		f.err = fmt.Errorf("topology record: field %q is missing or of a wrong type", key)
	}
	return n
}

func (f *fields) arguments() map[string]any {
	return field[amqp.Table](f, "arguments")
}
