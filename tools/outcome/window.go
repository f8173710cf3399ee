package outcome

import (
	"math"
	"time"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/message/copies"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/history"
)

// maxCached bounds the consumers and parties that a window remembers while it reads.
const maxCached = 1 << 14

// window has all events of the messages in a range of blocks.
type window struct {
	log                 Log
	budget              int
	settles, publishers bool // what it keeps

	Coverage
	first, end int // block numbers; end is excluded
	full       bool
	blocks     []*block
	bytes      int
	starts     []start

	consumers map[segment.LSN]*Party
	parties   map[Party]*Party
}

// start is a start of the broker.
type start struct {
	history.Moment
	clean bool
}

// seek returns the block of a record, or nil if it has no events, and the record's position in it.
func (w *window) seek(lsn segment.LSN) (*block, uint16) {
	n := int(lsn / blockSize)
	if n < w.first { // the caller reads backwards: double the window, unless it is full
		back := w.end - w.first
		if w.full {
			back /= 2
		}
		w.load(max(n-back, 0), lsn)
	}
	if n >= w.end || lsn > w.Last {
		w.load(n, lsn)
	}
	if n -= w.first; n < len(w.blocks) {
		return w.blocks[n], uint16(lsn % blockSize)
	}
	return nil, 0
}

// load reads the log from a block on. wanted is the record that the caller has asked for.
func (w *window) load(first int, wanted segment.LSN) {
	w.first, w.end, w.full, w.blocks, w.bytes, w.starts = first, math.MaxInt, false, nil, 0, nil
	w.consumers, w.parties = make(map[segment.LSN]*Party), make(map[Party]*Party)
	w.Coverage = w.log.Read(max(segment.LSN(first)*blockSize, 1), w.apply)
	if w.Last < wanted { // the read has failed; do not repeat it for each message
		w.Last, w.DamagedTo = math.MaxInt64, math.MaxInt64
	}
	w.end, w.consumers, w.parties = min(w.end, int(w.Last/blockSize)+1), nil, nil
}

// apply notes a record. It ignores malformed ones, which the caller reports.
func (w *window) apply(r segment.Record, when time.Time, t *history.Topology) {
	w.Topology = t
	e := event{record: r.LSN(), time: when.UnixNano(), action: noted}
	switch kind := r.Kind(); {
	case kind == segment.KindPublishers && w.publishers:
		all, _ := r.Publishers()
		for _, p := range all {
			e.party = w.intern(Party{User: p.User, Connection: p.Connection, Address: p.Peer, Login: p.Login})
			for _, span := range p.Records {
				w.add(publisherLane, &e, span)
			}
		}
	case !w.settles:
	case kind == segment.KindSettle:
		w.applySettle(r, &e)
	case kind == segment.KindConsumer:
		w.noteConsumer(r.LSN(), r)
	case kind == segment.KindRestore:
		w.applyRestore(r, &e)
	case kind == segment.KindStart:
		fields, _ := amqp.RawTable(r.Payload()).Decode()
		w.starts = append(w.starts, start{history.Moment{LSN: r.LSN(), Time: when}, fields["clean"] == true})
	case kind == segment.KindPublish && r.Flags()&segment.FlagMoved != 0: // the settle of a move does not name its copy
		original := copies.OriginalOf(r)
		w.add(copyLane, &e, segment.Range{From: max(original, 1), To: original})
	}
}

func (w *window) applyRestore(r segment.Record, e *event) {
	restore, _ := r.Restore()
	e.action = restored
	run := segment.Range{From: 1}
	for m := range restore.Messages.All {
		if m.LSN != run.To+1 || m.Transient != e.transient {
			w.add(restore.Queue, e, run)
			run.From, e.transient = m.LSN, m.Transient
		}
		run.To = m.LSN
	}
	w.add(restore.Queue, e, run)
}

func (w *window) applySettle(r segment.Record, e *event) {
	s, err := r.Settle()
	if err != nil {
		return
	}
	described := false
	for span := range s.Ranges() {
		if int(span.To/blockSize) < w.first || int(span.From/blockSize) >= w.end {
			continue
		}
		if !described && !w.describe(r, &s, e) {
			return
		}
		described = true
		w.add(s.Queue, e, span)
	}
}

// deaths has the results for the marks of [segment.SettleDead].
var deaths = map[uint32]Result{1: Rejected, 2: Expired, 3: Dropped, 4: Rejected}

// describe fills in the event of a settle, and reports whether that matters to an outcome.
func (w *window) describe(r segment.Record, s *segment.Settle, e *event) bool {
	e.byConsumer = s.Consumer != 0
	switch s.Reason {
	case segment.SettleReturn, segment.SettleWait:
		e.counted, e.action = s.Mark&math.MaxUint16+s.Mark>>16, returned
		if s.Wait.Kind() == segment.WaitParked {
			e.counted, e.action, e.result = 0, parked, Parked
			break
		}
		if s.Reason == segment.SettleWait && s.Mark == 0 && !e.byConsumer {
			e.action = released
		}
		return true // nothing asks who returned it
	case segment.SettleDead:
		e.action, e.result = died, deaths[s.Mark]
	default:
		e.action, e.cause, e.successor = removed, s.Cause(), s.Successor
		e.result = w.resultOf(s)
		e.byConsumer = e.byConsumer || e.result == Acked // the commit of a prepared transaction names none
	}
	if s.Consumer != 0 {
		e.party = w.consumer(s.Consumer)
	}
	return e.cause != segment.RemovedToCold
}

// resultOf returns the result of a settle that removes its messages.
func (w *window) resultOf(s *segment.Settle) Result {
	switch cause := s.Cause(); {
	case cause == segment.RemovedAcked, cause == segment.RemovedAutoAcked:
		return Acked
	case cause == segment.RemovedMoved:
		return Moved
	case s.Reason == segment.SettleReject && cause != segment.RemovedUndeliverable:
		return Rejected
	case s.Reason == segment.SettleExpire:
		return Expired
	case s.Reason == segment.SettlePurge:
		return Purged
	case s.Reason == segment.SettleTransfer:
		return w.resultOfTransfer(s)
	}
	return Dropped
}

// resultOfTransfer reads from a dead letter why its original died.
func (w *window) resultOfTransfer(s *segment.Settle) Result {
	var reason string
	if q := w.Topology.Queue(s.Queue); q != nil && s.Successor != 0 {
		if letter := w.log.Record(s.Successor); letter != nil && letter.Flags()&segment.FlagDeadLettered != 0 {
			p, _ := letter.Publish() // an erased one has no header
			if header, err := amqp.ParseHeader(p.Header); err == nil {
				reason, _ = message.DeathIn(&header, q.Name)
			}
		}
	}
	switch reason {
	case "rejected", "delivery_limit":
		return Rejected
	case "expired":
		return Expired
	case "maxlen":
		return Dropped
	case "deleted":
		return Deleted
	}
	if s.Consumer != 0 {
		return Rejected
	}
	return Unknown
}

// consumer returns the consumer that a record names, or nil if the record is gone.
func (w *window) consumer(lsn segment.LSN) *Party {
	if p, ok := w.consumers[lsn]; ok {
		return p
	}
	return w.noteConsumer(lsn, w.log.Record(lsn))
}

// noteConsumer remembers a consumer's record, which is nil if it is gone.
func (w *window) noteConsumer(lsn segment.LSN, r segment.Record) (p *Party) {
	if r != nil && r.Kind() == segment.KindConsumer {
		field := func(name string) string {
			value, _, _ := amqp.RawTable(r.Payload()).Lookup(name)
			text, _ := value.Longstr()
			return string(text)
		}
		p = w.intern(Party{User: field("user"), Connection: field("connection"), Address: field("peer"), Tag: field("tag")})
	}
	if len(w.consumers) == maxCached {
		clear(w.consumers)
	}
	w.consumers[lsn] = p
	return p
}

func (w *window) intern(p Party) *Party {
	known := w.parties[p]
	if known == nil {
		if len(w.parties) == maxCached {
			clear(w.parties)
		}
		known = new(p)
		w.parties[p] = known
	}
	return known
}

// add adds a range of an event to its blocks, and gives up the last blocks if the window exceeds its budget.
func (w *window) add(queue segment.QueueID, e *event, r segment.Range) {
	r.From, r.To = max(r.From, segment.LSN(w.first)*blockSize), min(r.To, e.record)
	for n := int(r.From / blockSize); r.From <= r.To && n < w.end; n++ {
		for len(w.blocks) <= n-w.first {
			w.blocks = append(w.blocks, nil)
		}
		b := w.blocks[n-w.first]
		if b == nil {
			b = &block{lanes: make(map[segment.QueueID]*lane), parties: make(map[*Party]struct{})}
			w.blocks[n-w.first] = b
		}
		to, before := min(r.To, segment.LSN(n+1)*blockSize-1), b.bytes
		b.add(queue, e, uint16(r.From%blockSize), uint16(to%blockSize))
		r.From, w.bytes = to+1, w.bytes+b.bytes-before
	}
	for last := len(w.blocks) - 1; w.bytes > w.budget && last > 0; last-- {
		if b := w.blocks[last]; b != nil {
			w.bytes -= b.bytes
		}
		w.blocks[last] = nil
		w.blocks, w.end, w.full = w.blocks[:last], w.first+last, true
	}
}
