package state

import (
	"fmt"

	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// Change is a change to one virtual host's topology, as a topology record holds it. Virtual hosts, users and permissions use
// [access.Change] instead. On disk it is a self-describing AMQP field table, so fields can be added and any tool can print it.
//
// A queue's id is the LSN of the record that declared it. It needs no counter and is never reused, so a redeclared queue gets nothing meant
// for its predecessor. The declaring record omits the id; snapshots and later records carry it.
type Change struct {
	Op       string
	VHost    uint32
	Exchange router.Exchange
	Queue    queue.Declaration
	Binding  router.Binding
	Policy   policy.Policy
	holds    queue.HoldingPurpose // the purpose of a holding queue, which has its exchange's name
	optIn    bool                 // the holding queue's use turns on no header: see headerSwitch
	// Only topology snapshots carry these five. horizon is the queue's delivery horizon, whose own record may be gone.
	horizon segment.LSN
	gaps    segment.Gaps
	// untimed is set if the queue has deadlines from an earlier TTL: see package queue.
	untimed     bool
	earlierTTLs queue.EarlierTTLs
	// paused is set if consumers get no deliveries.
	paused bool
	// Stream is the changed part of a stream's state, or all of it in a snapshot.
	Stream         *queue.StreamState
	sequencesSince uint64 // the record leaves out the sequences that this version of them has
	// By is the author. The log records it for all that removes or releases messages, and for policies; events report it for all changes.
	By access.Author
	// Messages is the number of messages that were purged, released or cancelled.
	Messages int
	// Removal lists the messages that a purge or a deletion removed, as [queue.Queue.Removal] does; nil if unknown.
	Removal []byte
	// Definition repeats what a deletion, an unbinding, a limit or the change of a policy removes, or is empty: see definition.go. Commit sets it.
	Definition []byte
	// Routine marks the deletion of a temporary queue, or of its binding. Clients cause those all day. Commit sets it.
	Routine bool
	// Bounded is [schema.Bounded]. Commit sets it.
	Bounded bool
	// Command is [pins.Loss.Command] for the loss that the change adds. Commit sets it.
	Command int64
	// HostName is set if the change is a part of the deletion of its virtual host, whose name later snapshots lack. It is not decoded.
	HostName string
	// Restore is set for [schema.RestoreQueue].
	Restore *Restore
	// Note is set for [schema.NoteRemoval]. A decoded one has no destinations.
	Note *RemovalNote
	// Undone marks the declaration of an exchange that an undo brings back. It continues the deleted exchange of that name.
	Undone bool
	// Declarer is the user who declares an exchange, unless that is an administrator. Only the original record has it.
	Declarer access.Identity

	prepared prepared
}

// AppendTo appends the payload of a topology record: an AMQP table with its fields sorted by name. It repeats the virtual host's id,
// because snapshot entries have no record header. It builds no map, because a snapshot calls it for every queue and binding.
func (c *Change) AppendTo(dst []byte) []byte {
	switch c.Op {
	case schema.DeclareExchange:
		dst = amqp.AppendTableField(dst, "arguments", c.Exchange.Arguments)
		dst = amqp.AppendFlagField(dst, "auto_delete", c.Exchange.AutoDelete)
		dst = amqp.AppendFlagField(dst, "durable", c.Exchange.Durable)
		dst = amqp.AppendFlagField(dst, "internal", c.Exchange.Internal)
		dst = amqp.AppendTextField(dst, "name", c.Exchange.Name)
		dst = c.appendOperation(dst)
		dst = amqp.AppendTextField(dst, "type", c.Exchange.Type)
		if c.Undone {
			dst = amqp.AppendFlagField(dst, "undone", true)
		}
		dst = appendDeclarer(dst, c.Declarer)
	case schema.DeleteExchange:
		dst = c.By.AppendTo(dst)
		dst = amqp.AppendTextField(dst, "name", c.Exchange.Name)
		dst = c.appendOperation(dst)
	case schema.DeclareQueue:
		dst = c.appendQueue(dst)
	case schema.NoteStream:
		dst = c.appendStream(dst)
	case schema.RestoreQueue:
		dst = c.appendRestore(dst)
	case schema.NoteRemoval:
		dst = c.appendRemovalNote(dst)
	case schema.DeleteQueue, schema.PauseQueue, schema.ResumeQueue, schema.PurgeQueue, schema.ReleaseWaiting, schema.CancelWaiting:
		dst = c.By.AppendTo(dst)
		if c.Op == schema.PurgeQueue && c.Exchange.Name != "" {
			dst = amqp.AppendTextField(dst, "exchange", c.Exchange.Name)
		}
		dst = c.appendID(dst)
		if c.Op == schema.PurgeQueue || c.Op == schema.ReleaseWaiting || c.Op == schema.CancelWaiting {
			dst = amqp.AppendInt64Field(dst, "messages", int64(c.Messages))
		}
		dst = amqp.AppendTextField(dst, "name", c.Queue.Name)
		dst = c.appendOperation(dst)
		if c.Removal != nil {
			dst = amqp.AppendTextField(dst, "removed", string(c.Removal))
		}
	case schema.DeclareHolding:
		dst = amqp.AppendTextField(dst, "exchange", c.Queue.Name)
		dst = c.appendID(dst)
		dst = amqp.AppendTextField(dst, "keeps", c.holds.String())
		dst = c.appendOperation(dst)
		if c.optIn {
			dst = amqp.AppendField(dst, "opt_in", true)
		}
	case schema.Bind, schema.Unbind:
		dst = amqp.AppendTableField(dst, "arguments", c.Binding.Arguments)
		if c.Op == schema.Unbind && !schema.IsMQTTQueue(c.Binding.Destination) { // devices unsubscribe all day
			dst = c.By.AppendTo(dst)
		}
		dst = amqp.AppendTextField(dst, "destination", c.Binding.Destination)
		dst = amqp.AppendTextField(dst, "destination_type", c.Binding.DestinationKind.String())
		if c.Op == schema.Bind && c.Binding.Maker != "" {
			dst = amqp.AppendTextField(dst, "maker", c.Binding.Maker)
		}
		dst = c.appendOperation(dst)
		dst = amqp.AppendTextField(dst, "routing_key", c.Binding.Key)
		dst = amqp.AppendTextField(dst, "source", c.Binding.Source)
		if c.Op == schema.Bind && c.Binding.Suspended {
			dst = amqp.AppendFlagField(dst, "suspended", true)
		}
	case schema.PutPolicy:
		dst = c.By.AppendTo(dst)
		dst = c.appendOperation(dst)
		dst = amqp.AppendTableField(dst, "policy", c.Policy.Table())
	case schema.DeletePolicy:
		dst = c.By.AppendTo(dst)
		dst = amqp.AppendTextField(dst, "name", c.Policy.Name)
		dst = c.appendOperation(dst)
		dst = amqp.AppendFlagField(dst, "operator", c.Policy.Operator)
	}
	dst = amqp.AppendUint32Field(c.appendDefinition(dst), "vhost", c.VHost)
	if c.HostName != "" {
		dst = amqp.AppendTextField(dst, "vhost_name", c.HostName)
	}
	return dst
}

func (c *Change) appendQueue(dst []byte) []byte {
	dst = amqp.AppendTableField(dst, "arguments", c.Queue.Arguments)
	dst = amqp.AppendFlagField(dst, "auto_delete", c.Queue.AutoDelete)
	if c.Queue.CountsHeaders {
		dst = amqp.AppendFlagField(dst, "counts_headers", true)
	}
	dst = amqp.AppendFlagField(dst, "durable", c.Queue.Durable)
	if len(c.earlierTTLs) > 0 {
		dst = amqp.AppendTextField(dst, "earlier_ttls", c.earlierTTLs.Encode())
	}
	dst = amqp.AppendFlagField(dst, "exclusive", c.Queue.Exclusive)
	if c.horizon != 0 {
		dst = amqp.AppendInt64Field(dst, "horizon", int64(c.horizon))
		if c.gaps != "" {
			dst = amqp.AppendTextField(dst, "horizon_gaps", string(c.gaps))
		}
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
	return appendDeclarer(dst, Declarer(&c.Queue))
}

func (c *Change) appendID(dst []byte) []byte {
	if c.Queue.ID == 0 {
		return dst
	}
	return amqp.AppendInt64Field(dst, "id", int64(c.Queue.ID))
}

func (c *Change) appendOperation(dst []byte) []byte {
	op := c.Op
	if op == schema.DeclareQueue && c.Queue.Stream {
		op = schema.DeclareStream
	} else if op == schema.NoteStream && c.Stream.Cold != nil {
		op = schema.NoteCold
	} else if op == schema.NoteStream && c.Stream.Extended {
		op = schema.NoteBundles
	}
	return amqp.AppendTextField(dst, "op", op)
}

// DecodeRecord decodes the payload of a topology record or an entry of a topology snapshot. The operation's scope says whether
// [DecodeChange] or [access.Decode] reads the table.
func DecodeRecord(payload []byte) (t amqp.Table, op string, err error) {
	var f schema.Fields
	f.Table, f.Err = amqp.RawTable(payload).Decode()
	if op = f.Text("op"); f.Err != nil {
		return nil, "", fmt.Errorf("topology record: %w", f.Err)
	}
	return f.Table, op, nil
}

// DecodeChange is the inverse of [Change.AppendTo].
func DecodeChange(t amqp.Table) (Change, error) {
	f := &schema.Fields{Table: t}
	c := Change{Op: f.Text("op"), VHost: uint32(f.Int("vhost"))}
	c.Routine, c.Command = schema.Optional[bool](f, schema.Routine), f.OptionalInt(schema.Command)
	c.Bounded = schema.Optional[bool](f, schema.Bounded)
	c.By = access.Author{User: schema.Optional[string](f, "by"), From: schema.Optional[string](f, "from"), Plan: f.OptionalInt(schema.Plan)}
	if entries, ok := t[schema.Definition].(string); ok {
		c.Definition = []byte(entries)
	}
	switch c.Op {
	case schema.DeclareExchange:
		c.Exchange, c.Undone = f.Exchange(), schema.Optional[bool](f, "undone")
		c.Declarer = readDeclarer(f)
	case schema.DeleteExchange:
		c.Exchange.Name = f.Text("name")
	case schema.DeclareQueue, schema.DeclareStream:
		by := readDeclarer(f)
		c.Queue = queue.Declaration{
			Name: f.Text("name"), ID: segment.QueueID(f.OptionalInt("id")), Stream: c.Op == schema.DeclareStream,
			Durable: f.Flag("durable"), Exclusive: f.Flag("exclusive"), AutoDelete: f.Flag("auto_delete"), Arguments: f.Arguments(),
			ServerNamed: schema.Optional[bool](f, "server_named"), User: by.Name, UserBackend: by.Backend, UserID: by.ID,
			CountsHeaders: schema.Optional[bool](f, "counts_headers"),
		}
		c.Op, c.horizon = schema.DeclareQueue, segment.LSN(f.OptionalInt("horizon"))
		c.gaps = segment.Gaps(schema.Optional[string](f, "horizon_gaps"))
		c.untimed, c.paused = schema.Optional[bool](f, "untimed"), schema.Optional[bool](f, "paused")
		var ok bool
		if c.earlierTTLs, ok = queue.DecodeEarlierTTLs(schema.Optional[string](f, "earlier_ttls")); !ok {
			return Change{}, fmt.Errorf("topology record: queue %q has malformed earlier_ttls", c.Queue.Name)
		}
	case schema.DeleteQueue, schema.PauseQueue, schema.ResumeQueue, schema.PurgeQueue, schema.ReleaseWaiting, schema.CancelWaiting:
		c.Queue.Name, c.Queue.ID = f.Text("name"), segment.QueueID(f.OptionalInt("id"))
		c.Exchange.Name = schema.Optional[string](f, "exchange")
		if removed, ok := t["removed"].(string); ok {
			c.Removal = []byte(removed)
		}
	case schema.RestoreQueue:
		c.Queue.Name, c.Queue.ID, c.Restore = f.Text("name"), segment.QueueID(f.Int("id")), readRestore(f)
	case schema.NoteRemoval:
		c.Note = &RemovalNote{How: schema.Removal(f.Text("how")), Name: f.Text("name"), Resumes: schema.Optional[bool](f, "resumes")}
		c.Note.First, c.Note.Count = segment.LSN(f.OptionalInt("first")), int(f.OptionalInt("messages"))
		if removed, ok := t["removed"].(string); ok {
			c.Queue.ID, c.Removal = segment.QueueID(f.Int("id")), []byte(removed)
		}
		if f.Has("max_age") {
			c.Queue.ID, c.Note.Before = segment.QueueID(f.Int("id")), &Retention{f.Int("max_age"), f.Int("max_bytes")}
		}
	case schema.NoteStream, schema.NoteBundles, schema.NoteCold:
		c.Op, c.Queue.ID, c.Stream = schema.NoteStream, segment.QueueID(f.Int("id")), readStream(f)
	case schema.DeclareHolding:
		c.Queue.Name, c.Queue.ID = f.Text("exchange"), segment.QueueID(f.OptionalInt("id"))
		c.optIn = schema.Optional[bool](f, "opt_in")
		purpose, ok := f.Text("keeps"), false
		if c.holds, ok = queue.ParsePurpose(purpose); !ok && f.Err == nil {
			return Change{}, fmt.Errorf("exchange %q keeps messages for %q; it was written by a newer millrace", c.Queue.Name, purpose)
		}
	case schema.Bind, schema.Unbind:
		c.Binding = f.Binding()
	case schema.PutPolicy:
		if table := schema.Field[amqp.Table](f, "policy"); f.Err == nil {
			c.Policy, f.Err = policy.FromTable("", table)
		}
	case schema.DeletePolicy:
		c.Policy.Name, c.Policy.Operator = f.Text("name"), f.Flag("operator")
	default:
		f.Err = fmt.Errorf("unknown operation %q; it was written by a newer millrace", c.Op)
	}
	if f.Err != nil {
		return Change{}, fmt.Errorf("topology record: %w", f.Err)
	}
	return c, nil
}
