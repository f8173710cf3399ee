package outcome

import (
	"cmp"
	"slices"
	"sort"
	"time"

	"github.com/millrace-mq/millrace/internal/message/copies"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/history"
)

// Log is what a [Ledger] reads.
type Log interface {
	// Read visits the records from one to the end of the log, with their times and the topology as of each.
	// It may pass over all messages but moved copies.
	Read(from segment.LSN, visit func(segment.Record, time.Time, *history.Topology)) Coverage
	// Record returns a record, or nil if it is gone. The result is valid until the next call.
	Record(segment.LSN) segment.Record
}

// Coverage describes a finished [Log.Read].
type Coverage struct {
	Topology     *history.Topology // after the last record
	Last         segment.LSN
	CompleteFrom segment.LSN // compaction may have dropped earlier records
	DamagedTo    segment.LSN // any earlier record may have been skipped; 0 if none was
}

// Options configure a [Ledger].
type Options struct {
	Publishers bool // find [Outcome.Publisher]
	// Budget bounds the bytes of a window. The publishers of originals may take another third. 0 is the default.
	Budget int
}

const (
	defaultBudget = 32 << 20
	// maxCopies limits how far a chain of dead letters and moves is followed back.
	maxCopies = 1000
)

// Message is a publish, or one message of a bundle.
type Message struct {
	Record segment.Record
	Time   time.Time
	// Queues are those of its route, and Former those that compaction has marked as left: see [segment.Received].
	Queues, Former []segment.QueueID
}

// Ledger answers for the outcomes of a log's messages. It reads nothing until it is asked. It is not safe for concurrent use.
type Ledger struct {
	window
	originals window // a copy may be much newer than its original
	outcomes  []Outcome
}

// NewLedger returns the ledger of a log.
func NewLedger(log Log, o Options) *Ledger {
	budget := cmp.Or(o.Budget, defaultBudget)
	return &Ledger{
		window:    window{log: log, budget: budget, settles: true, publishers: o.Publishers},
		originals: window{log: log, budget: budget / 3, publishers: true},
	}
}

// Of returns the outcomes of a message: first those of its route, and then those of the queues that it was restored to. The broker's
// own hidden queues have none, except those of delayed exchanges. The result is valid until the next call.
func (l *Ledger) Of(m Message) []Outcome {
	b, at := l.seek(m.Record.LSN())
	l.outcomes = l.outcomes[:0]
	for _, id := range m.Queues {
		l.follow(&m, id, id, b, at)
	}
	for _, id := range m.Former {
		l.follow(&m, id, id.Former(), b, at)
	}
	if b != nil {
		for _, id := range b.restores {
			if !slices.Contains(m.Queues, id) && !slices.Contains(m.Former, id) {
				l.follow(&m, id, 0, b, at)
			}
		}
	}
	if l.publishers && len(l.outcomes) > 0 {
		publisher := l.publisherOf(m.Record)
		for i := range l.outcomes {
			l.outcomes[i].Publisher = publisher
		}
	}
	return l.outcomes
}

// follow appends the outcome in one queue, if the message has ever been there. routed is how its route names the queue, or 0.
func (l *Ledger) follow(m *Message, id, routed segment.QueueID, b *block, at uint16) {
	q := l.Topology.Queue(id)
	if q != nil && q.Keeps != "" && !q.HoldsDelayed() {
		return
	}
	l.outcomes = append(l.outcomes, Outcome{QueueID: id, Queue: q, Published: m.Time})
	s := stay{Outcome: &l.outcomes[len(l.outcomes)-1], ledger: l, message: m.Record, named: routed}
	if routed != 0 {
		s.entered = m.Record.LSN()
	}
	for _, span := range b.lane(id).covering(at) {
		s.apply(&b.events[span.event])
	}
	s.finish()
	switch {
	case routed == 0 && s.Restores == 0:
		l.outcomes = l.outcomes[:len(l.outcomes)-1]
	case q != nil && q.HoldsDelayed() && s.Cause == segment.RemovedDeadLettered:
		s.Result = Moved
	case q != nil && q.HoldsDelayed() && s.Result == Rejected: // the log has no other reason for one that cannot go on
		s.Result = Dropped
	case s.Result == Moved:
		for _, span := range b.lane(copyLane).covering(at) {
			if made := b.events[span.event].record; made < s.At.LSN {
				s.Successor = made
			}
		}
	}
}

// publisherOf returns who published a message or, if the broker has copied it, its original. Of the copies, only a moved one can have a
// publisher of its own: the user who has edited it. Other copies may lie within the range of the publisher that caused them.
func (l *Ledger) publisherOf(r segment.Record) *Party {
	w := &l.window
	for range maxCopies {
		lsn, original := r.LSN(), copies.OriginalOf(r)
		if original == 0 || r.Flags()&(segment.FlagDeadLettered|segment.FlagForwarded) == 0 || r.Flags()&segment.FlagMoved != 0 {
			if b, at := w.seek(lsn); b.publisher(at) != nil || original == 0 {
				return b.publisher(at)
			}
		}
		if r = l.log.Record(original); r == nil {
			break
		}
		if w = &l.window; int(original/blockSize) < w.first {
			w = &l.originals
		}
	}
	return nil
}

// stay applies the events of one message and queue to its outcome.
type stay struct {
	*Outcome
	ledger  *Ledger
	message segment.Record
	named   segment.QueueID // as in [history.Stay]
	entered segment.LSN     // the record that put it into the queue; 0 while it is not there
	restore *event          // the last one, or nil
}

func (s *stay) apply(e *event) {
	s.restartBefore(e.record)
	if e.action == restored {
		if s.entered == 0 || s.named.IsFormer() { // the settle of a former queue may be gone
			s.takeBack()
			s.entered, s.named, s.Restores = e.record, s.QueueID, s.Restores+1
			s.restore = e
		}
		return
	}
	if s.entered == 0 {
		if s.Result == Acked && s.Consumer == nil && e.result == Acked { // MQTT's QoS 2 logs an ack twice, and only the second names the consumer
			s.Consumer = e.party
		}
		if e.action == returned && s.At.LSN != 0 && !s.ledger.startedBetween(s.At.LSN, e.record) { // a dead letter, a move or a commit has overtaken the journal
			s.Returns = max(s.Returns+1, int(e.counted))
		}
		return
	}
	switch e.action {
	case returned:
		s.Returns = max(s.Returns+1, int(e.counted))
		fallthrough
	case released:
		s.takeBack()
	case parked, died, removed:
		before := s.Ending
		if before.Result == Parked {
			s.takeBack()
		}
		s.Ending = Ending{
			Result: e.result, Cause: e.cause, ByConsumer: e.byConsumer, Consumer: e.party, Successor: e.successor,
			At: history.Moment{LSN: e.record, Time: time.Unix(0, e.time)},
		}
		if before.Result != Parked && before.Result != Unknown && (e.action == parked || e.cause == segment.RemovedDeadLettered) {
			s.keepDeath(before)
		}
		if e.action == removed {
			s.entered = 0
		}
	}
}

// keepDeath completes an ending from the death before it. After a restart, only that names the consumer.
func (s *stay) keepDeath(death Ending) {
	s.Result = cmp.Or(s.Result, death.Result)
	if !s.ByConsumer {
		s.ByConsumer, s.Consumer = death.ByConsumer, death.Consumer
	}
}

// takeBack moves the ending, if there is one, to the earlier ones.
func (s *stay) takeBack() {
	if s.At.LSN != 0 {
		s.Earlier = append(s.Earlier, s.Ending)
	}
	s.Ending = Ending{}
}

// restartBefore ends the stay if a start before a record has removed the message. A later range may span it all the same.
func (s *stay) restartBefore(lsn segment.LSN) {
	l := s.ledger
	if n := len(l.starts); s.entered == 0 || n == 0 || l.starts[n-1].LSN < s.entered {
		return
	}
	next := l.starts[sort.Search(len(l.starts), func(i int) bool { return l.starts[i].LSN > s.entered })]
	if next.LSN > lsn || s.Queue != nil && !s.Queue.Exists() && s.Queue.Deleted.LSN < next.LSN || s.outlastsRestart() {
		return
	}
	// A crash loses the last acks, and nothing delivers such a message again.
	known := next.clean && s.knowsEnd()
	s.takeBack()
	if s.entered = 0; known {
		s.Ending = Ending{Result: Lost, At: next.Moment}
	}
}

// startedBetween reports whether the broker has started in a range of records.
func (l *Ledger) startedBetween(from, to segment.LSN) bool {
	i := sort.Search(len(l.starts), func(i int) bool { return l.starts[i].LSN >= from })
	return i < len(l.starts) && l.starts[i].LSN < to
}

func (s *stay) outlastsRestart() bool {
	if q := s.Queue; q != nil && !q.Durable && q.Keeps == "" {
		return false
	}
	return s.ledger.Topology.KeepsTransient(s.QueueID, s.message.LSN()) || !s.isTransient()
}

// finish settles a stay that no record has ended. The last settles of a queue may follow its deletion, so that counts only now.
func (s *stay) finish() {
	s.restartBefore(s.ledger.Last)
	switch q := s.Queue; {
	case s.entered == 0:
	case q == nil || !s.knowsEnd():
		s.takeBack()
	case !q.Exists():
		s.takeBack()
		s.Ending = Ending{Result: Deleted, Cause: segment.RemovedWithQueue, At: q.Deleted}
	case s.Result != Unknown: // parked, or about to be dead-lettered
	case q.Stream:
		s.Result = Stored
	default:
		s.Result = Queued
	}
}

// knowsEnd reports whether the log would have the settle of the message, if there was one.
func (s *stay) knowsEnd() bool {
	l := s.ledger
	asked := history.Stay{Queue: s.named, Message: s.message.LSN(), Entered: s.entered, Compacted: s.entered < l.CompleteFrom, Transient: true}
	if s.entered <= l.DamagedTo {
		return false
	}
	if l.Topology.KnowsEnd(asked) { // the usual case, which needs no header
		return true
	}
	asked.Transient = s.isTransient()
	return l.Topology.KnowsEnd(asked)
}

func (s *stay) isTransient() bool {
	if s.restore != nil {
		return s.restore.transient
	}
	return history.IsTransient(s.message)
}
