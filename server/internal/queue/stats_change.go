package queue

import (
	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
)

// Depth is what a queue holds at one moment.
type Depth struct{ Ready, Unsettled, Consumers, Waiting int }

// Change is what has happened in a queue since its last sample. The queue opens one with its first event and puts it on the agenda, so
// a sampler does no work for idle queues. Guarded by the state lock until it is closed.
type Change struct {
	ID            segment.QueueID // 0 if the queue has been deleted, or the change is not a queue's
	Since         int64           // time of the first event in ms; 0 where nothing is dispatched
	Before, After Depth
	Counts        Counts // while the change is open, the queue's totals before it
	Purged        uint64 // messages
	Joined, Left  uint64 // consumers
	Policies      uint64 // how often a policy changed the queue's rules
	Starts        uint64 // of the broker

	queue *Queue // nil once closed
}

// changing returns the queue's open change. Call it before counting an event, and whenever the depth may change.
func (st *Stats) changing() *Change {
	if st.change == nil {
		st.openChange()
	}
	return st.change
}

func (st *Stats) openChange() {
	st.change = &Change{ID: st.q.ID, Before: st.sampled, Counts: st.counts, queue: st.q}
	if !st.q.deleted && st.q.rules.Holds == ForConsumers {
		st.q.agenda.addChange(st.change)
	}
}

func (a *Agenda) addChange(c *Change) {
	if a.changes = append(a.changes, c); len(a.changes) == 1 && a.OnChange != nil {
		a.OnChange()
	}
}

// stampChanges notes when the newly opened changes began.
func (a *Agenda) stampChanges(now int64) {
	for _, c := range a.changes[a.stamped:] {
		c.Since = now
	}
	a.stamped = len(a.changes)
}

// NoteStart notes a start of the broker.
func (a *Agenda) NoteStart() { a.addChange(&Change{Starts: 1}) }

// NotePolicy notes that a policy has changed the queue's rules.
func (st *Stats) NotePolicy() { st.changing().Policies++ }

// ReplayPurge calls apply, which applies the record of a purge, and notes how many messages that removes from the sampled depth.
func (st *Stats) ReplayPurge(apply func()) {
	before := st.durableDepth().Ready
	apply()
	st.changing().Purged += uint64(before - st.durableDepth().Ready)
}

// TakeChanges returns the changes that were opened since the last call. The caller must close each.
func (a *Agenda) TakeChanges() []*Change {
	a.stamped = 0
	return take(&a.changes)
}

// Close ends the change at the given time. The queue's next event opens another.
func (c *Change) Close(now int64) {
	q := c.queue
	if q == nil {
		return
	}
	if n := q.stats.counts.Since(c.Counts); q.stats.samples != nil || n.Published+n.Acked+n.DeliveredSettled+n.GotSettled > 1 {
		q.stats.Activity(now) // so that the next request has a rate; a single message is not worth the memory
	}
	c.close(q.stats.depth())
}

// CloseReplayed is Close for a replay or a follower. The log has no deliveries, so every message that left the queue other than by a purge
// counts as delivered and acknowledged. It does not say when transient messages leave either, so they count as leaving at once.
func (c *Change) CloseReplayed() {
	q := c.queue
	if q == nil {
		return
	}
	c.close(q.stats.durableDepth())
	if left := int64(c.Counts.Published-c.Purged) - int64(c.After.Ready-c.Before.Ready); left > 0 && !q.Stream {
		c.Counts.Delivered, c.Counts.Acked = uint64(left), uint64(left)
	}
}

func (c *Change) close(after Depth) {
	q := c.queue
	c.After, c.Counts, c.queue = after, q.stats.counts.Since(c.Counts), nil
	q.stats.sampled, q.stats.change = after, nil
}

// closeDeleted closes the change of a queue that is being deleted, so that the agenda does not keep the queue alive.
func (st *Stats) closeDeleted() {
	if st.change == nil && st.sampled == (Depth{}) {
		return
	}
	c := st.changing()
	c.ID, c.Left = 0, c.Left+uint64(st.q.consumers.len())
	c.close(Depth{})
}

// Unsampled returns what has happened since the last sample, as if the change were closed now.
func (st *Stats) Unsampled() Change {
	c := Change{ID: st.q.ID, Before: st.depth()}
	if st.change != nil {
		c = *st.change
		c.Counts, c.queue = st.counts.Since(c.Counts), nil
	}
	c.After = st.depth()
	return c
}

// BeginSampling makes the depth that was loaded from the index the basis of the first change, and returns it. The caller must discard the
// agenda's changes.
func (st *Stats) BeginSampling() Depth {
	if st.change = nil; st.q.rules.Holds == ForConsumers {
		st.sampled = st.durableDepth()
	}
	return st.sampled
}

// EndReplay opens a change if the queue has waiting messages. Replayed samples count them as ready, and the next sample corrects that.
func (st *Stats) EndReplay() {
	if st.q.waits.inUse() {
		st.changing()
	}
}

// restart clears the counts after a replay, which counts publishes but no deliveries or acks. An open change keeps its difference.
func (st *Stats) restart() {
	if c := st.change; c != nil {
		c.Counts = c.Counts.Since(st.counts)
	}
	st.counts = Counts{}
}

func (st *Stats) depth() Depth {
	waiting, _ := st.q.waits.count(index.StatesWaiting)
	return Depth{st.q.Ready() + st.q.stream.ColdMessages(), st.q.Unsettled(), st.q.consumers.len(), waiting}
}

// durableDepth is the depth that the queue would have after a restart.
func (st *Stats) durableDepth() (d Depth) {
	if st.q.Durable {
		d.Ready = st.q.stream.ColdMessages()
		for lane := range st.q.lanes.each {
			d.Ready += lane.Ready() + lane.InFlight() + lane.Bundled() - lane.Transient()
		}
	}
	return d
}
