package state

import (
	"slices"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// HostDeletion is what the record of a virtual host's deletion keeps for an undo. The directory's record has Access. The record in each
// group of the host has that group's Topology, and follows the deletions that list its messages.
type HostDeletion struct {
	VHost access.VHost
	// Access has the rest of [access.State.ChangesOf], and Users the ids of the users whose permissions are among them.
	Access []access.Change
	Users  map[string]uint64
	// Topology has the policies, exchanges, queues and bindings, in that order. The queues have no ids.
	Topology []*Change

	First    segment.LSN // the first of those deletions, or 0
	Messages int
	Unlisted int // of Messages, those that no deletion lists, because the disk was full

	// No undo brings these back.
	Transactions int  // prepared, and without an outcome
	HadKeys      bool // for deduplication
}

// cancellation is the consumers that a queue had when it was deleted.
type cancellation struct {
	of        *queue.Queue
	consumers []*queue.Consumer
}

// DeletionFailed cancels the consumers of the queues that were deleted ahead of a virtual host that stays after all. They were not told
// then, because a client whose host is deleted must only see its connection close.
func (h *Host) DeletionFailed() {
	h.LockQueues()
	defer h.UnlockAndDispatch()
	for _, c := range h.Queues.unnotified {
		h.leader.Cancelled(c.of, slices.DeleteFunc(c.consumers, func(c *queue.Consumer) bool { return c.Session.Closing() }))
	}
	h.Queues.unnotified = nil
}

// maxHostDefinition bounds the record, in bytes. It is enough for some 200,000 queues with a binding each.
const maxHostDefinition = 64 << 20

// Define fills in Topology, Transactions and HadKeys. The caller must hold the topology lock.
func (d *HostDeletion) Define(h *Host) {
	d.VHost.Headers = h.Headers() // an undo declares new hidden queues, which inherit nothing
	for branch := range h.Branches.List(XABranches | OpenMessages) {
		if branch.Outcome == Undecided {
			d.Transactions++
		}
	}
	d.HadKeys = h.Windows.hasKeys()
	all := h.Inventory()
	for _, p := range slices.Concat(all.Policies.List(false), all.Policies.List(true)) {
		d.Topology = append(d.Topology, &Change{Op: schema.PutPolicy, Policy: p})
	}
	for x := range all.Exchanges() {
		if !predeclared(x.Name) {
			d.Topology = append(d.Topology, &Change{Op: schema.DeclareExchange, Exchange: x})
		}
	}
	for _, q := range all.Queues() {
		if c := (&Change{Op: schema.DeclareQueue, Queue: q.Declaration, paused: q.Paused()}); !q.Exclusive {
			c.Queue.ID = 0
			d.Topology = append(d.Topology, c)
		}
	}
	for b := range all.Bindings() {
		d.Topology = append(d.Topology, &Change{Op: schema.Bind, Binding: b})
	}
}

// AddTo adds d to the table of an [access.DeleteVHost]. It leaves out definitions that are too large, so that there is no undo.
func (d *HostDeletion) AddTo(record amqp.Table) {
	entries := appendTable(nil, access.Encode(access.PutVHost{VHost: d.VHost}))
	for _, c := range d.Access {
		t := access.Encode(c)
		if user, ok := t["user"].(string); ok {
			t["user_id"] = int64(d.Users[user])
		}
		entries = appendTable(entries, t)
	}
	for _, c := range d.Topology {
		entries = appendEntry(entries, c.AppendTo)
	}
	if d.First != 0 {
		record["first"], record["messages"], record["unlisted"] = int64(d.First), int64(d.Messages), int64(d.Unlisted)
	}
	if d.Transactions > 0 {
		record["transactions"] = int64(d.Transactions)
	}
	if d.HadKeys {
		record["had_keys"] = true
	}
	if len(entries) <= maxHostDefinition {
		record[schema.Definition] = string(entries)
	}
}

// DecodeHostDeletion returns nil unless a topology record deletes the virtual host with a name, and has its definitions.
func DecodeHostDeletion(payload []byte, name string) (*HostDeletion, error) {
	t, op, err := DecodeRecord(payload)
	entries, defined := t[schema.Definition].(string)
	if err != nil || op != schema.DeleteVHost || t["name"] != name || !defined {
		return nil, err
	}
	f := &schema.Fields{Table: t}
	d := &HostDeletion{
		First: segment.LSN(f.OptionalInt("first")), Messages: int(f.OptionalInt("messages")), Unlisted: int(f.OptionalInt("unlisted")),
		Users: make(map[string]uint64), Transactions: int(f.OptionalInt("transactions")), HadKeys: schema.Optional[bool](f, "had_keys"),
	}
	if err := EachChange([]byte(entries), d.decodeEntry); err != nil {
		return nil, err
	}
	return d, f.Err
}

func (d *HostDeletion) decodeEntry(entry []byte) error {
	t, op, err := DecodeRecord(entry)
	if err != nil {
		return err
	}
	if schema.Operations[op].Scope != schema.Broker {
		c, err := DecodeChange(t)
		d.Topology = append(d.Topology, &c)
		return err
	}
	c, err := access.Decode(t)
	if put, ok := c.(access.PutVHost); ok {
		d.VHost = put.VHost
		return nil
	}
	if user, ok := t["user"].(string); ok {
		id, _ := amqp.Int(t["user_id"])
		d.Users[user] = uint64(id)
	}
	d.Access = append(d.Access, c)
	return err
}
