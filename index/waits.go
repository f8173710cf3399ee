package index

import (
	"math/bits"

	"github.com/millrace-mq/millrace/segment"
)

// An entry that waits is out of the queue's order, like one in flight, but no consumer has it. Checkpoints store each entry's
// [segment.Wait], and not its state: HoldWaiting derives the states after a restart, and Wake ends the waits whose time has passed.

// States is a set of the states that a live entry can be in.
type States uint8

// An entry is in exactly one of these states. All but StateReady count as in flight.
const (
	StateScheduled States = 1 << iota
	StateRetry
	StateRetryInGroup
	StateParked
	StateDue // its wait is over, and the caller will make it ready
	StateReady
	StateTaken

	heldStates = iota - 2 // how many states are neither ready nor taken

	StatesRetrying = StateRetry | StateRetryInGroup
	StatesWaiting  = StateScheduled | StatesRetrying | StateParked
	StatesAll      = StatesWaiting | StateDue | StateReady | StateTaken

	statesTimed = StateScheduled | StatesRetrying
)

// stateOf returns the state that a wait puts its entry in, or 0.
func stateOf(w segment.Wait) States {
	return States(1<<w.Kind()) >> 1 // the states are in the order of the kinds
}

// heldCounts counts the entries that wait or are due, by state.
type heldCounts struct {
	entries [heldStates]int
	bytes   [heldStates]int64
	wake    int64 // no wait ends before this time
}

func (h *heldCounts) count(in States) (entries int, bytes int64) {
	for i := range heldStates {
		if in&(1<<i) != 0 {
			entries, bytes = entries+h.entries[i], bytes+h.bytes[i]
		}
	}
	return entries, bytes
}

// heldSlots is the part of a page that says which entries wait or are due. It stays in memory with the bitmaps.
type heldSlots struct {
	heldCounts
	slots [heldStates]*[chunkSlots / 64]uint64 // nil = none
	// wakes has, for each word of the bitmaps, a time before which none of its waits ends. It spares Wake most slots if times are scattered.
	wakes [chunkSlots / 64]int64
	loads int // how often the chunk has been paged in
}

// word returns one word of the bitmap of the entries in some states.
func (h *heldSlots) word(w int, in States) (word uint64) {
	for i, slots := range h.slots {
		if slots != nil && in&(1<<i) != 0 {
			word |= slots[w]
		}
	}
	return word
}

// waits is the state of a queue that has had an entry with a wait.
type waits struct {
	heldCounts
	latestDue int64 // see LatestDue
	wokenAt   int64 // when Wake last began a search
	// notDeliveredAfter is when HoldWaiting was called. An entry that is scheduled for a later time was not delivered before.
	notDeliveredAfter int64
	search            *wakeSearch // nil unless Wake has more to do
	ready             waitedReady
}

func (q *Queue) makeWaits() *waits {
	if q.waits == nil {
		q.waits = &waits{heldCounts: heldCounts{wake: noDeadline}}
	}
	return q.waits
}

// Waiting returns the number and the sizes of the entries that wait or are due, as far as they are in the given states.
func (q *Queue) Waiting(in States) (entries int, bytes int64) {
	if q.waits == nil {
		return 0, 0
	}
	return q.waits.count(in)
}

// LatestDue returns a time at which all scheduled entries are due, or 0 if the queue has had none since it was last empty.
func (q *Queue) LatestDue() int64 {
	if q.waits == nil || q.live == 0 {
		return 0
	}
	return q.waits.latestDue
}

// storedLatestDue returns LatestDue for a checkpoint, in which 0 says that no entry has a wait.
func (q *Queue) storedLatestDue() uint64 {
	if q.waits == nil || q.live == 0 {
		return 0
	}
	return uint64(max(q.waits.latestDue, 1))
}

// SetWait replaces the wait of a live entry, and leaves its state as it is.
func (q *Queue) SetWait(p Position, w segment.Wait) {
	if c, slot := q.locate(p); c != nil && testBit(c.page.live, slot) {
		q.setWait(c, slot, w)
	}
}

// MergeWait calls SetWait for the live entries within [from, to] that have no newer wait.
func (q *Queue) MergeWait(from, to segment.LSN, w segment.Wait) {
	for i := q.firstReaching(from); i < len(q.chunks) && q.chunks[i].base <= to; i++ {
		c := q.chunks[i]
		if c.live == 0 || !q.touch(c) {
			continue
		}
		for slot := c.search(from); slot < int(c.n) && c.lsn(slot) <= to; slot++ {
			if testBit(c.page.live, slot) && w.Replaces(c.page.wait(slot)) {
				q.setWait(c, slot, w)
			}
		}
	}
}

// HasWait reports whether a live entry within [from, to] has the given wait.
func (q *Queue) HasWait(from, to segment.LSN, w segment.Wait) bool {
	for i := q.firstReaching(from); i < len(q.chunks) && q.chunks[i].base <= to; i++ {
		c := q.chunks[i]
		if c.live == 0 || !q.touch(c) {
			continue
		}
		for slot := c.search(from); slot < int(c.n) && c.lsn(slot) <= to; slot++ {
			if testBit(c.page.live, slot) && c.page.wait(slot) == w {
				return true
			}
		}
	}
	return false
}

// Postpone makes a woken entry wait again, until a later time. Its deadline moves by as much.
func (q *Queue) Postpone(woken Woken, until int64) {
	c, slot := q.locate(woken.Position)
	if c == nil || !testBit(c.page.live, slot) {
		return
	}
	w := woken.Wait
	if deadlines := c.page.deadlines(); deadlines != nil {
		q.extendDeadline(c, slot, deadlines[slot]+until-w.Until())
	}
	q.setWait(c, slot, w.Next(w.Kind(), until, w.Attempts()))
	q.hold(c, slot)
}

func (q *Queue) setWait(c *chunk, slot int, w segment.Wait) {
	optional := c.page.makeOptional()
	if optional.waits == nil {
		optional.waits = make([]segment.Wait, len(c.page.entries))
	}
	if w.Retried() && testBit(c.page.ready, slot) {
		q.discardReadySummary()
	}
	if w.Released() {
		q.extendDeadline(c, slot, 0)
	}
	optional.waits[slot], q.dirty = w, true
	c.changed(slot)
	if all := q.makeWaits(); w.Kind() == segment.WaitScheduled {
		all.latestDue = max(all.latestDue, w.Until())
	}
}

// Hold makes a ready or taken entry wait as its [segment.Wait] says.
func (q *Queue) Hold(p Position) {
	if c, slot := q.locate(p); c != nil && testBit(c.page.live, slot) {
		q.hold(c, slot)
	}
}

func (q *Queue) hold(c *chunk, slot int) {
	w := c.page.wait(slot)
	state := stateOf(w)
	if state == 0 {
		return
	}
	if testBit(c.page.ready, slot) {
		var e Entry
		q.take(&e, c, slot)
	}
	q.setState(c, slot, c.page.entries[slot].size, state)
	if held := c.page.optional.held; state&statesTimed != 0 {
		held.wake, held.wakes[slot>>6] = min(held.wake, w.Until()), min(held.wakes[slot>>6], w.Until())
		q.waits.wake = min(q.waits.wake, w.Until())
	}
}

// MakeDue puts a ready entry back into StateDue.
func (q *Queue) MakeDue(p Position) {
	if c, slot := q.locate(p); c != nil && testBit(c.page.ready, slot) {
		var e Entry
		q.take(&e, c, slot)
		q.setState(c, slot, e.Size, StateDue)
	}
}

// Unhold puts an entry that waits or is due into StateTaken.
func (q *Queue) Unhold(p Position) {
	if c, slot := q.locate(p); c != nil {
		q.unhold(c, slot)
	}
}

func (q *Queue) unhold(c *chunk, slot int) {
	if c.page.held() != nil {
		q.setState(c, slot, c.page.entries[slot].size, StateTaken)
	}
}

// setState changes the state of an entry that is not ready. The entries of its chunk may be paged out.
func (q *Queue) setState(c *chunk, slot int, size uint32, to States) {
	optional, all := c.page.makeOptional(), q.makeWaits()
	if optional.held == nil {
		optional.held = &heldSlots{heldCounts: heldCounts{wake: noDeadline}}
	}
	held, w, bit := optional.held, slot>>6, uint64(1)<<(slot&63)
	for i := range heldStates {
		change := 0
		switch was := held.slots[i] != nil && held.slots[i][w]&bit != 0; {
		case was == (to == 1<<i):
			continue
		case was:
			change = -1
		default:
			if change = 1; held.slots[i] == nil {
				held.slots[i] = new([chunkSlots / 64]uint64)
			}
		}
		held.slots[i][w] ^= bit
		held.entries[i] += change
		held.bytes[i] += int64(change) * int64(size)
		all.entries[i] += change
		all.bytes[i] += int64(change) * int64(size)
	}
}

// forgetHeld puts all entries of a chunk that wait or are due into StateTaken.
func (q *Queue) forgetHeld(c *chunk) {
	held := c.page.held()
	if held == nil {
		return
	}
	for i := range heldStates {
		q.waits.entries[i] -= held.entries[i]
		q.waits.bytes[i] -= held.bytes[i]
	}
	c.page.optional.held = nil
}

// UnholdAll makes the entries up to an LSN ready that wait or are due. It reads one page at most.
func (q *Queue) UnholdAll(upTo segment.LSN) {
	if n, _ := q.Waiting(StatesAll); n == 0 {
		return
	}
	for _, c := range q.chunks {
		held := c.page.held()
		if held == nil {
			continue
		}
		if c.last > upTo {
			for e, state := q.Seek(c.base, StatesWaiting|StateDue); state != 0 && e.LSN <= upTo; e, state = q.Seek(e.LSN+1, StatesWaiting|StateDue) {
				q.Unhold(e.Position)
				q.PutBack(e.Position)
			}
			break
		}
		for w := range c.page.ready {
			c.page.ready[w] |= held.word(w, StatesAll)
		}
		entries, bytes := held.count(StatesAll)
		c.ready, c.readyBytes = c.ready+uint16(entries), c.readyBytes+bytes
		q.ready, q.readyBytes = q.ready+entries, q.readyBytes+bytes
		q.forgetHeld(c)
		q.noteDeadline(c, 0, c.leastDeadline)
	}
	q.discardReadySummary()
	q.rewind()
}

// HoldWaiting calls Hold for every entry with a wait, and reports whether there may be one. Call it after Recover, with the current time.
// In a queue that has had a wait, it reads the chunks that are stored with bitmaps.
func (q *Queue) HoldWaiting(now int64) bool {
	if q.waits == nil {
		return false
	}
	for _, c := range q.chunks {
		if !c.loaded() && !c.hasBitmaps || !q.touch(c) || c.page.waits() == nil {
			continue
		}
		for w, rest := range c.page.live {
			for ; rest != 0; rest &= rest - 1 {
				q.hold(c, w<<6+bits.TrailingZeros64(rest))
			}
		}
	}
	q.waits.notDeliveredAfter = now
	return true
}

// neverDelivered reports whether a wait proves that its entry was not delivered before the last restart, whatever the horizon says.
func (q *Queue) neverDelivered(w segment.Wait) bool {
	return w.Kind() == segment.WaitScheduled && q.waits != nil && q.waits.notDeliveredAfter != 0 && w.Until() > q.waits.notDeliveredAfter
}
