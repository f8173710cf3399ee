package queue

import (
	"iter"
	"slices"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
)

// lanes is the part of a queue that stores its messages: one lane, in arrival order, for each priority seen (PRIO-01). The next delivery
// comes from the highest lane with a ready message.
//
// A lane is a level of the index. Level 0 is the default priority, so a queue without priorities has only that level.
type lanes struct {
	base lane       // level 0
	more *manyLanes // nil if base is the only lane
}

// readyStates are the states of the messages that count as ready.
const readyStates = index.StateReady | index.StateDue

type lane struct {
	*index.Queue
	horizon segment.LSN // see Horizon
	reached segment.LSN // the highest LSN handed out
	passing *passing    // nil if the horizon needs no gaps
	due     *dueLists   // nil if no scheduled message is due
}

// take takes an entry that is ready, waits or is due, as its state says.
func (l *lane) take(p index.Position, state index.States) {
	if state == index.StateReady {
		l.Take(p)
	} else {
		l.Unhold(p)
	}
}

// seek returns the oldest message from a record on that is in one of the given states, whatever its priority. Without one the lane is nil.
func (ls *lanes) seek(from segment.LSN, in index.States) (l *lane, e index.Entry, state index.States) {
	for other := range ls.each {
		if found, itsState := other.Seek(from, in); itsState != 0 && (l == nil || found.LSN < e.LSN) {
			l, e, state = other, found, itsState
		}
	}
	if l != nil && ls.more != nil && ls.err() != nil { // another lane may have an older one
		return nil, e, 0
	}
	return l, e, state
}

// scan yields the first messages that seek finds, up to limit, with their states.
func (ls *lanes) scan(from segment.LSN, in index.States, limit int) iter.Seq2[index.Entry, index.States] {
	return func(yield func(index.Entry, index.States) bool) {
		for range limit {
			l, e, state := ls.seek(from, in)
			if l == nil || !yield(e, state) {
				return
			}
			from = e.LSN + 1
		}
	}
}

// lookup returns a message of the queue. If the queue does not have it, the lane is nil and the state 0.
func (ls *lanes) lookup(lsn segment.LSN) (*lane, index.Entry, index.States) {
	for l := range ls.each {
		if e, state := l.Lookup(lsn); state != 0 {
			return l, e, state
		}
	}
	return nil, index.Entry{}, 0
}

// manyLanes are the lanes of a queue that has more than one, base among them.
type manyLanes struct {
	order   []*lane // highest priority first
	byLevel [256]*lane
}

// entry names a message of a queue that is in flight.
type entry struct {
	position  index.Position
	lsn       segment.LSN
	level     byte // of its lane
	transient bool
}

func (l *lane) entry(e *index.Entry) entry { return entry{e.Position, e.LSN, l.Level(), e.Transient} }

// of returns the lane of a level, nil if there is none yet.
func (ls *lanes) of(level byte) *lane {
	if level == 0 {
		return &ls.base
	}
	if ls.more == nil {
		return nil
	}
	return ls.more.byLevel[level]
}

// first returns the lane of the next message, nil if none is ready.
func (ls *lanes) first() *lane {
	if ls.more == nil {
		if ls.base.Ready() > 0 {
			return &ls.base
		}
		return nil
	}
	for _, lane := range ls.more.order {
		if lane.Ready() > 0 {
			return lane
		}
	}
	return nil
}

// each yields the lanes, the highest priority first.
func (ls *lanes) each(yield func(*lane) bool) {
	if ls.more == nil {
		yield(&ls.base)
		return
	}
	for _, lane := range ls.more.order {
		if !yield(lane) {
			return
		}
	}
}

func (ls *lanes) ready() int        { return sum(ls, (*index.Queue).Ready) }
func (ls *lanes) inFlight() int     { return sum(ls, (*index.Queue).InFlight) }
func (ls *lanes) live() int         { return ls.ready() + ls.inFlight() }
func (ls *lanes) readyBytes() int64 { return sum(ls, (*index.Queue).ReadyBytes) }

func sum[T int | int64](l *lanes, of func(*index.Queue) T) (n T) {
	if l.more == nil {
		return of(l.base.Queue)
	}
	for _, lane := range l.more.order {
		n += of(lane.Queue)
	}
	return n
}

// lastPushed returns the LSN of the newest message.
func (ls *lanes) lastPushed() (last segment.LSN) {
	for lane := range ls.each {
		last = max(last, lane.Last())
	}
	return last
}

// err is the first failed read of the index.
func (ls *lanes) err() error {
	for lane := range ls.each {
		if err := lane.Err(); err != nil {
			return err
		}
	}
	return nil
}

// nextDeadline returns a lower bound of the time at which the next ready message expires. It skips unreadable lanes.
func (ls *lanes) nextDeadline() (at int64, ok bool) {
	for lane := range ls.each {
		if due, has := lane.NextDeadline(); has && lane.Err() == nil && (!ok || due < at) {
			at, ok = due, true
		}
	}
	return at, ok
}

// quorumNormalPriority is the default priority in a quorum queue (PRIO-03).
const quorumNormalPriority = 4

// normalPriority returns the priority of messages that have none.
func (d *Declaration) normalPriority() byte {
	if d.Quorum {
		return quorumNormalPriority
	}
	return 0
}

// levelOf returns the level of a message's lane. A priority above highest counts as highest.
func levelOf(m *Message, lowest, highest, normal byte) byte {
	if highest == 0 || !m.Prioritized || lowest > 0 && min(m.Priority, highest) <= lowest {
		return 0
	}
	return min(m.Priority, highest) - normal
}

// lane returns the lane for a message, and creates it if necessary.
func (q *Queue) lane(m *Message) *lane {
	level := levelOf(m, q.rules.MinPriority, q.rules.MaxPriority, q.normalPriority())
	l := q.lanes.of(level)
	if l == nil {
		l = q.lanes.add(q.lanes.base.NewLevel(level), q.normalPriority())
		q.horizon.addNewLane(l)
	}
	return l
}

// AddLevel adds a priority level that was loaded from the index, with its own horizon. Call it before the queue serves.
func (q *Queue) AddLevel(entries *index.Queue) {
	q.horizon.addLoadedLane(q.lanes.add(entries, q.normalPriority()))
}

func (ls *lanes) add(entries *index.Queue, normal byte) *lane {
	l := &lane{Queue: entries}
	m := ls.more
	if m == nil {
		m = &manyLanes{order: []*lane{&ls.base}}
		m.byLevel[0] = &ls.base
		ls.more = m
	}
	m.byLevel[l.Level()] = l
	m.order = append(m.order, l)
	slices.SortFunc(m.order, func(a, b *lane) int { return int(b.Level()+normal) - int(a.Level()+normal) })
	return l
}

// Levels yields the queue's indexes, one for each priority that has been seen: for checkpoints.
func (q *Queue) Levels() iter.Seq[*index.Queue] {
	return func(yield func(*index.Queue) bool) {
		for lane := range q.lanes.each {
			if !yield(lane.Queue) {
				return
			}
		}
	}
}

// reached is the highest LSN handed out.
func (ls *lanes) reached() (reached segment.LSN) {
	for l := range ls.each {
		reached = max(reached, l.reached)
	}
	return reached
}

// Has reports whether a message is in the queue, ready or not.
func (q *Queue) Has(lsn segment.LSN) bool {
	for l := range q.lanes.each {
		if _, ok := l.Find(lsn); ok {
			return true
		}
	}
	return false
}
