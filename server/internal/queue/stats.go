package queue

import (
	"slices"
	"unique"

	"github.com/millrace-mq/millrace/segment"
)

// Stats is the part of a queue that counts its traffic for metrics and charts. Guarded by the state lock.
type Stats struct {
	q          *Queue  // only read
	totals     *Totals // of the queue's type
	counts     Counts
	removals   removals
	duplicates uint64 // dropped since the start
	sources    []Source
	samples    *Samples[queueSample] // for rates; nil until the queue has traffic
	change     *Change               // nil if nothing has happened since the last sample
	sampled    Depth                 // as of the last sample
}

func newStats(q *Queue) Stats { return Stats{q: q, totals: q.agenda.totalsOf(&q.Declaration)} }

// Stats returns the queue's counters.
func (q *Queue) Stats() *Stats { return &q.stats }

// Counts are a queue's traffic counters since the broker started. Guarded by the state lock.
type Counts struct {
	Published        uint64 // messages that entered
	Delivered        uint64 // to consumers, with ack
	DeliveredSettled uint64 // to consumers, without ack
	Got              uint64 // by basic.get, with ack
	GotSettled       uint64 // by basic.get, without ack
	GotNothing       uint64 // times that basic.get found the queue empty
	Redelivered      uint64 // deliveries and gets with the redelivered flag
	Acked            uint64
}

// Finished returns the messages that were acked, or needed no ack.
func (n *Counts) Finished() uint64 { return n.Acked + n.DeliveredSettled + n.GotSettled }

// Add adds the counts of o.
func (n *Counts) Add(o *Counts) {
	n.Published += o.Published
	n.Delivered += o.Delivered
	n.DeliveredSettled += o.DeliveredSettled
	n.Got += o.Got
	n.GotSettled += o.GotSettled
	n.GotNothing += o.GotNothing
	n.Redelivered += o.Redelivered
	n.Acked += o.Acked
}

// Since returns the increase from earlier counts.
func (n Counts) Since(earlier Counts) Counts {
	return Counts{
		n.Published - earlier.Published, n.Delivered - earlier.Delivered, n.DeliveredSettled - earlier.DeliveredSettled,
		n.Got - earlier.Got, n.GotSettled - earlier.GotSettled, n.GotNothing - earlier.GotNothing,
		n.Redelivered - earlier.Redelivered, n.Acked - earlier.Acked,
	}
}

// Samples keeps recent values of some counters, from which their rates follow. Each request is a sample, so no goroutine is needed. The
// zero value is ready for use.
type Samples[T any] struct{ last, before sample[T] }

type sample[T any] struct {
	at int64 // ms; 0 if there is none
	of T
}

// Times are in ms.
const (
	sampleEvery = 4500 // the least time between two samples that are kept
	minRateSpan = 1000 // a first rate is averaged over at least this long
	// While a queue changes, it gets a sample every five seconds. If it has had none for staleSample, it was idle.
	staleSample = 11_000
)

// Look records the current values. It returns those of one to two sampling intervals ago, or of the last call if that was longer ago, and
// the time since in ms. On the first call that time is 0.
func (s *Samples[T]) Look(now int64, of T) (earlier T, since int64) {
	base := s.last
	if s.before.at != 0 && now-s.last.at < sampleEvery {
		base = s.before
	}
	if s.last.at == 0 || now-s.last.at >= sampleEvery {
		s.before, s.last = s.last, sample[T]{now, of}
	}
	if base.at == 0 {
		return of, 0
	}
	return base.of, now - base.at
}

// Activity is a queue's traffic, in total and in the last Span milliseconds.
type Activity struct {
	Total, Lately Counts
	Grown         int   // the change in the number of messages, whatever its cause
	Span          int64 // 0 if no rate is known
}

// queueSample is a sample of a queue.
type queueSample struct {
	counts   Counts
	messages int
}

// Counts returns the queue's traffic counters. The state lock is held.
func (st *Stats) Counts() Counts { return st.counts }

// Activity returns the counts and takes a sample of them. The state lock is held.
func (st *Stats) Activity(now int64) Activity {
	a := Activity{Total: st.counts}
	if st.counts == (Counts{}) {
		return a // queues without traffic need no memory for samples
	}
	if st.samples == nil {
		st.samples = &Samples[queueSample]{}
	}
	current := queueSample{st.counts, st.q.Ready() + st.q.stream.ColdMessages() + st.q.Unsettled()}
	if s, c := st.samples, st.change; now-s.last.at > staleSample {
		switch {
		case c != nil && c.Since != 0: // traffic has just begun
			*s = Samples[queueSample]{last: sample[queueSample]{min(c.Since, now-minRateSpan), queueSample{c.Counts, c.Before.Ready + c.Before.Unsettled}}}
		case s.last.at != 0: // it ended at most one interval after the last sample
			*s = Samples[queueSample]{last: sample[queueSample]{s.last.at + sampleEvery, current}}
		}
	}
	earlier, span := st.samples.Look(now, current)
	a.Lately, a.Grown, a.Span = st.counts.Since(earlier.counts), current.messages-earlier.messages, span
	return a
}

// CountDuplicate counts a message that was dropped instead of entering the queue.
func (st *Stats) CountDuplicate() { st.duplicates++ }

// Deduplicated returns how many duplicates the queue has dropped since the broker started.
func (st *Stats) Deduplicated() uint64 { return st.duplicates }

// Removed counts the messages that have left, by cause.
type Removed [segment.RemovalCauses]uint64

// Add adds the counts of o.
func (r *Removed) Add(o *Removed) {
	for cause, n := range o {
		r[cause] += n
	}
}

// All yields the name and the count of each cause that a client's message can have. A cold message has not left its stream.
func (r *Removed) All(yield func(cause string, messages uint64) bool) {
	for cause := segment.RemovedAcked; cause < segment.RemovalCauses; cause++ {
		if cause != segment.RemovedToCold && !yield(cause.String(), r[cause]) {
			return
		}
	}
}

// removals is a compact Removed. Most queues see only acknowledgements, and a broker can have a million queues.
type removals struct {
	acked, autoAcked uint64
	others           *rareRemovals // nil until there is one
}

type rareRemovals struct {
	Removed
	overflowed uint64 // have died of a length limit; dead letters and parked messages too
}

func (r *removals) rare() *rareRemovals {
	if r.others == nil {
		r.others = new(rareRemovals)
	}
	return r.others
}

func (st *Stats) countRemoved(messages int, cause segment.RemovalCause) {
	// A delayed exchange's queue counts only the messages that it loses.
	if holds := st.q.rules.Holds; messages == 0 || holds != ForConsumers && (holds != ForLater || cause == segment.RemovedDeadLettered) {
		return
	}
	n, r := uint64(messages), &st.removals
	switch st.totals.Removed[cause] += n; cause {
	case segment.RemovedAcked:
		r.acked += n
	case segment.RemovedAutoAcked:
		r.autoAcked += n
	default:
		r.rare().Removed[cause] += n
	}
}

// Removed returns how many messages have left the queue since the broker started.
func (st *Stats) Removed() (all Removed) {
	r := &st.removals
	if r.others != nil {
		all = r.others.Removed
	}
	all[segment.RemovedAcked], all[segment.RemovedAutoAcked] = r.acked, r.autoAcked
	return all
}

// Displaced returns how many messages have died of a length limit, and how many newer values have replaced, since the broker started.
func (st *Stats) Displaced() (overflowed, replaced int) {
	if r := st.removals.others; r != nil {
		return int(r.overflowed), int(r.Removed[segment.RemovedReplaced])
	}
	return 0, 0
}

// Source counts the messages that clients have published to a queue through one exchange.
type Source struct {
	Exchange unique.Handle[string]
	Messages uint64
}

// maxSources limits how many exchanges a queue counts separately. Any further exchange replaces the last one.
const maxSources = 32

// CountFrom counts messages that were published through an exchange. The caller holds the state lock.
func (st *Stats) CountFrom(exchange unique.Handle[string], messages uint64) {
	for i := range st.sources {
		if s := &st.sources[i]; s.Exchange == exchange {
			s.Messages += messages
			return
		}
	}
	st.sources = append(st.sources[:min(len(st.sources), maxSources-1)], Source{exchange, messages})
}

// ForgetSources drops the counts of some exchanges. The caller holds the state lock.
func (st *Stats) ForgetSources(exchanges map[unique.Handle[string]]bool) {
	st.sources = slices.DeleteFunc(st.sources, func(s Source) bool { return exchanges[s.Exchange] })
}

// Sources returns the counts by exchange. The slice is valid while the caller holds the state lock.
func (st *Stats) Sources() []Source { return st.sources }
