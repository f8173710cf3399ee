package outcome

import (
	"cmp"
	"slices"
	"sort"

	"github.com/millrace-mq/millrace/segment"
)

// blockSize is how many record numbers a block covers. Positions within it fit a uint16.
const blockSize = 1 << 14

// The estimated memory of a block's parts, in bytes.
const (
	eventBytes = 56
	spanBytes  = 8
	laneBytes  = 128
	partyBytes = 128
)

// The lanes that belong to no queue. No queue has these ids.
const (
	publisherLane segment.QueueID = 0
	copyLane      segment.QueueID = 1<<64 - 1
)

// action is what an event does to a message.
type action uint8

const (
	removed  action = iota
	died            // it stays until it is dead-lettered
	returned        // for another attempt
	parked
	released
	restored
	noted // an event of a lane without a queue
)

// event is what one record says about the messages of its ranges.
type event struct {
	record    segment.LSN
	time      int64 // in ns
	successor segment.LSN
	party     *Party
	counted   uint32 // the returns so far, if the queue counts them

	action     action
	result     Result
	cause      segment.RemovalCause
	byConsumer bool
	transient  bool // as a restore says, whatever the message does
}

// block has the events of the messages in blockSize consecutive records.
type block struct {
	events   []event // in log order
	lanes    map[segment.QueueID]*lane
	restores []segment.QueueID // the lanes with a restore
	parties  map[*Party]struct{}
	bytes    int
}

// lane has the ranges of one queue in a block. They may overlap, and may cover other queues' messages.
type lane struct {
	spans  []span
	sorted bool

	// The sweep of covering.
	at     uint16
	next   int
	active []span // in log order
}

type span struct {
	from, to uint16
	event    uint32
}

// add adds a range of an event. Each event has one queue, and its ranges are added one after the other.
func (b *block) add(queue segment.QueueID, e *event, from, to uint16) {
	if n := len(b.events); n == 0 || b.events[n-1] != *e {
		before := cap(b.events)
		b.events = append(b.events, *e)
		b.bytes += (cap(b.events) - before) * eventBytes
		if _, known := b.parties[e.party]; !known && e.party != nil {
			b.parties[e.party] = struct{}{}
			b.bytes += partyBytes + len(e.party.User) + len(e.party.Connection) + len(e.party.Address) + len(e.party.Tag)
		}
	}
	l := b.lanes[queue]
	if l == nil {
		l = new(lane)
		b.lanes[queue], b.bytes = l, b.bytes+laneBytes
	}
	if e.action == restored && !slices.Contains(b.restores, queue) {
		b.restores = append(b.restores, queue)
	}
	before := cap(l.spans)
	l.spans = append(l.spans, span{from, to, uint32(len(b.events) - 1)})
	b.bytes += (cap(l.spans) - before) * spanBytes
}

// lane returns the lane of a queue, or nil. No range may be added afterwards. b may be nil.
func (b *block) lane(queue segment.QueueID) *lane {
	if b == nil {
		return nil
	}
	l := b.lanes[queue]
	if l != nil && !l.sorted {
		slices.SortFunc(l.spans, func(a, b span) int { return cmp.Compare(a.from, b.from) })
		l.sorted = true
	}
	return l
}

// covering returns the spans that contain a position, in log order. It is fastest for ascending positions. l may be nil.
func (l *lane) covering(at uint16) []span {
	if l == nil {
		return nil
	}
	if at < l.at {
		l.next, l.active = 0, l.active[:0]
	}
	l.at, l.active = at, slices.DeleteFunc(l.active, func(s span) bool { return s.to < at })
	kept := len(l.active)
	for ; l.next < len(l.spans) && l.spans[l.next].from <= at; l.next++ {
		if s := l.spans[l.next]; s.to >= at {
			l.active = append(l.active, s)
		}
	}
	if len(l.active) > max(kept, 1) {
		slices.SortFunc(l.active, func(a, b span) int { return cmp.Compare(a.event, b.event) })
	}
	return l.active
}

// publisher returns who published the record at a position, or nil. The ranges of publishers never overlap.
func (b *block) publisher(at uint16) *Party {
	l := b.lane(publisherLane)
	if l == nil {
		return nil
	}
	if i := sort.Search(len(l.spans), func(i int) bool { return l.spans[i].to >= at }); i < len(l.spans) && l.spans[i].from <= at {
		return b.events[l.spans[i].event].party
	}
	return nil
}
