package state

import (
	"fmt"
	"math"
	"runtime"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// The topology counts towards [Memory.Objects]. A leader calls CheckGrowth before it appends a change, and applying the record charges
// the account. A replay therefore never refuses, and arrives at the same figure.

const (
	queueBytes  = 1200 // an empty queue with its index and its place in the router
	offsetBytes = 50   // a stored offset of a stream, without its consumer tag

	// dataCopies is how many encoded copies of an object are charged: one in the topology snapshot and one in a checkpoint.
	dataCopies = 2

	// maxObjectData limits the names, key and arguments of one object, which are encoded while all virtual hosts wait to append. It is
	// the default size of an AMQP frame, and does not apply to a virtual host without a memory limit.
	maxObjectData = 128 << 10
)

// cost returns the bytes that an account pays for a footprint.
func cost(f router.Footprint) int64 { return f.Heap + dataCopies*f.Data }

// charge records that objects have changed from one footprint to another.
func (m *Memory) charge(from, to router.Footprint) {
	if from != to {
		m.Objects.Add(cost(to.Minus(from)))
	}
}

// chargeRouter records the changes of exchanges and bindings since the router had the given footprint.
func (h *Host) chargeRouter(before router.Footprint) {
	h.Memory.charge(before, RouterOf(h).Footprint())
}

// CheckGrowth refuses changes that need more memory than the virtual host has left. The caller holds the topology lock. Refusals are
// *refusal.Error.
func (h *Host) CheckGrowth(changes ...*Change) error {
	var declared, holding int64
	for _, c := range changes {
		var f router.Footprint
		switch c.Op {
		case schema.DeclareExchange:
			f = c.Exchange.Footprint()
		case schema.DeclareQueue:
			f = queueFootprint(&c.Queue)
		case schema.Bind:
			f = RouterOf(h).BindFootprint(&c.Binding)
		case schema.PutPolicy:
			if err := c.Policy.CheckPatternSize(); err != nil {
				return err
			}
			f = c.Policy.Footprint()
			declared -= cost(h.Topology.Policies.Footprint(c.Policy.Name, c.Policy.Operator))
		case schema.NoteStream:
			declared += cost(offsetsFootprint(c.Stream))
		case schema.DeclareHolding:
			holding += cost(holdingFootprint(HoldingKey{c.Queue.Name, c.holds}))
		case schema.DeleteExchange, schema.DeleteQueue, schema.Unbind, schema.DeletePolicy,
			schema.PauseQueue, schema.ResumeQueue, schema.PurgeQueue, schema.RestoreQueue, schema.ReleaseWaiting, schema.CancelWaiting, schema.NoteRemoval:
		default:
			return fmt.Errorf("operation %q has no estimate of its memory", c.Op)
		}
		if f.Data > maxObjectData && h.Memory.limited() {
			return refusal.AtLimit(refusal.Precondition, "names and arguments of %d bytes exceed the maximum size of an object (%d bytes)", f.Data, maxObjectData)
		}
		declared += cost(f)
	}
	if declared <= 0 {
		return nil // an existing exchange must get its holding queue, or it would lose messages
	}
	return h.Memory.Objects.Check(declared + holding)
}

// limited reports whether the objects of the virtual host have a memory limit.
func (m *Memory) limited() bool {
	_, limit := m.Objects.Usage()
	return limit < math.MaxInt64
}

// CheckStoredOffset refuses a consumer tag that a stream has no offset for, if the virtual host has no memory left for one. Errors are
// *refusal.Error.
func (m *Memory) CheckStoredOffset(stream *queue.Queue, tag string) error {
	if _, ok := stream.AsStream().State().Places[tag]; ok {
		return nil
	}
	return m.Objects.Check(cost(offsetFootprint(tag)))
}

func queueFootprint(d *queue.Declaration) router.Footprint {
	name := int64(len(d.Name))
	return router.Footprint{Heap: queueBytes + name, Data: name + int64(len(d.User))}.Plus(router.TableFootprint(d.Arguments))
}

// holdingFootprint is zero for the queues of client state and of keys, which belong to the virtual host like a predeclared exchange.
func holdingFootprint(key HoldingKey) router.Footprint {
	if key == clientStateKey || key == keysKey {
		return router.Footprint{}
	}
	return queueFootprint(&queue.Declaration{Name: key.Exchange})
}

func offsetFootprint(tag string) router.Footprint {
	return router.Footprint{Heap: offsetBytes + int64(len(tag)), Data: 10 + int64(len(tag))}
}

func offsetsFootprint(s *queue.StreamState) (f router.Footprint) {
	for tag := range s.Places {
		f = f.Plus(offsetFootprint(tag))
	}
	for name := range s.Stored {
		f = f.Plus(offsetFootprint(name))
	}
	return f.Plus(sequencesFootprint(s.Sequences))
}

func sequencesFootprint(s queue.Sequences) router.Footprint {
	one, count, names := offsetFootprint(""), int64(s.Len()), int64(s.NameBytes())
	return router.Footprint{Heap: count*one.Heap + names, Data: count*one.Data + names}
}

// chargeOffsets records the effect that a change is about to have on a stream's stored offsets and sequences.
func (m *Memory) chargeOffsets(stream *queue.Queue, change *queue.StreamState) {
	before := stream.AsStream().State()
	if change.Whole || len(change.Unstored) > 0 || change.Sequences.From() != 0 {
		m.charge(offsetsFootprint(before), offsetsFootprint(before.With(change)))
		return
	}
	var removed, added router.Footprint
	for one := range change.Sequences.Since(0) {
		if _, known := before.Sequence(one.Reference); !known && one.Record >= before.Sequences.From() {
			added = added.Plus(offsetFootprint(one.Reference))
		}
	}
	for name := range change.Stored {
		if _, ok := before.Stored[name]; !ok {
			added = added.Plus(offsetFootprint(name))
		}
	}
	for tag, offset := range change.Places {
		if _, ok := before.Places[tag]; ok {
			removed = removed.Plus(offsetFootprint(tag))
		}
		if offset != queue.ForgottenPlace {
			added = added.Plus(offsetFootprint(tag))
		}
	}
	m.charge(removed, added)
}

// releaseQueue gives back what a deleted queue was charged.
func (m *Memory) releaseQueue(q *queue.Queue) {
	f := queueFootprint(&q.Declaration)
	if q.Stream {
		f = f.Plus(offsetsFootprint(q.AsStream().State()))
	}
	m.charge(f, router.Footprint{})
}

// chargeWhileHeld counts a queue that is being deleted until it has been collected, if unacked deliveries may keep it in memory. Counting
// those deliveries instead would cost every ack. The state lock is held.
func (h *Host) chargeWhileHeld(q *queue.Queue) {
	if h.of.Replaying() || !q.MayBeHeld() {
		return
	}
	bytes := queueFootprint(&q.Declaration).Heap
	for level := range q.Levels() {
		bytes += level.Memory()
	}
	account := h.Memory.Objects
	account.Add(bytes)
	runtime.AddCleanup(q, account.Add, -bytes)
}
