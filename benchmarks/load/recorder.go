package load

import (
	"sync"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// recorder takes latencies of some connections. Their readers hold its lock while they handle what one
// read brought, so recording costs a lock for a read and not for a message.
type recorder struct {
	mu struct {
		sync.Mutex
		confirm, delivery *hdrhistogram.Histogram // since the last collect
	}
	from time.Duration // what was due before is not measured

	emptyConfirm, emptyDelivery *hdrhistogram.Histogram // take turns with those of mu; made by the first collect, whose caller has them
}

const (
	// maxLatency is what a latency is cut off at, in nanoseconds: 18 minutes.
	maxLatency = 1 << 40
	// latencyDigits is how exact a latency is: 0.1 %. Recording takes some 8 ns.
	latencyDigits = 3
	// maxRecorders bounds their memory: a quarter of a megabyte for each histogram.
	maxRecorders = 16
)

func newHistogram() *hdrhistogram.Histogram { return hdrhistogram.New(1, maxLatency, latencyDigits) }

func newRecorder(from time.Duration) *recorder {
	r := &recorder{from: from}
	r.mu.confirm, r.mu.delivery = newHistogram(), newHistogram()
	return r
}

// confirmLocked records how long a publish, due at a time, waited for its confirm.
func (r *recorder) confirmLocked(due, now time.Duration) { r.recordLocked(r.mu.confirm, due, now) }

// deliveryLocked records how long a message, due at a time, was on its way.
func (r *recorder) deliveryLocked(due, now time.Duration) { r.recordLocked(r.mu.delivery, due, now) }

func (r *recorder) recordLocked(h *hdrhistogram.Histogram, due, now time.Duration) {
	if due < r.from {
		return
	}
	// It cannot fail: the value is in the histogram's range.
	_ = h.RecordValue(min(max(int64(now-due), 0), maxLatency))
}

// collect adds what was recorded since the last time. The lock is held to exchange the histograms and not to go through
// them: that takes a millisecond, which would count as the broker's latency.
func (r *recorder) collect(confirm, delivery *hdrhistogram.Histogram) {
	if r.emptyConfirm == nil {
		r.emptyConfirm, r.emptyDelivery = newHistogram(), newHistogram()
	}
	r.mu.Lock()
	r.mu.confirm, r.emptyConfirm = r.emptyConfirm, r.mu.confirm
	r.mu.delivery, r.emptyDelivery = r.emptyDelivery, r.mu.delivery
	r.mu.Unlock()
	confirm.Merge(r.emptyConfirm)
	delivery.Merge(r.emptyDelivery)
	r.emptyConfirm.Reset()
	r.emptyDelivery.Reset()
}

// Tick is what happened in about a second.
type Tick struct {
	Phase  string
	At     time.Duration // since the phase began
	Span   time.Duration // since the last tick
	WarmUp bool          // it is not measured

	Declared  uint64
	Sent      uint64
	Confirmed uint64
	Delivered uint64
	Confirm   *Latency // nil when there is none
	EndToEnd  *Latency
}

// sampler makes the ticks of a phase. It is owned by the goroutine that watches.
type sampler struct {
	measurement       *Measurement
	phase             string
	start, last       time.Duration
	counters          counters
	confirm, delivery *hdrhistogram.Histogram // since the last tick; nil before the first latencies
}

// collect adds the latencies since the last call to those of the tick and of the phase.
func (s *sampler) collect() {
	m := s.measurement
	if len(m.recorders) == 0 {
		return
	}
	confirm, delivery := newHistogram(), newHistogram()
	for _, r := range m.recorders {
		r.collect(confirm, delivery)
	}
	m.confirm.Merge(confirm)
	m.delivery.Merge(delivery)
	if s.confirm != nil {
		confirm.Merge(s.confirm)
		delivery.Merge(s.delivery)
	}
	s.confirm, s.delivery = confirm, delivery
}

// tick collects the latencies since the last one and tells what happened.
func (s *sampler) tick(now time.Duration, warmUp bool) {
	m := s.measurement
	t := Tick{Phase: s.phase, At: now - s.start, Span: now - s.last, WarmUp: warmUp}
	counters := m.counters()
	t.Sent, t.Confirmed = counters.sent-s.counters.sent, counters.confirmed-s.counters.confirmed
	t.Delivered = counters.delivered - s.counters.delivered
	s.counters, s.last = counters, now
	s.collect()
	if s.confirm != nil {
		t.Confirm, t.EndToEnd, s.confirm, s.delivery = summarise(s.confirm), summarise(s.delivery), nil, nil
	}
	if m.Ticks != nil && t.Span > 0 {
		m.Ticks(t)
	}
}
