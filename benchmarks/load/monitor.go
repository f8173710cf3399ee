package load

import (
	"slices"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
)

// sampleEvery is the time between two looks at a running phase, and so the precision of a standstill and of a catch-up.
const sampleEvery = 200 * time.Millisecond

// totals say how far a run has come. Instances exchange them, so the fields are exported.
type totals struct {
	Sent, Confirmed []uint64 // by producer; without confirms the two are equal
	Delivered       []uint64 // by queue, without repeats
	Excused         uint64   // the deliveries that refused and unconfirmed messages would make
	Resting         bool     // a consumer is slow on purpose at the moment
}

// ownTotals returns the totals of this instance.
func (m *Measurement) ownTotals(r *running) totals {
	w := &m.Workload
	t := totals{Sent: make([]uint64, w.Producers), Delivered: make([]uint64, w.Queues), Resting: m.progress.resting.Load() > 0}
	if len(m.producers) == 0 && m.team == nil { // an earlier phase has published
		copy(t.Sent, m.published.sent)
		t.Excused = m.excused
	}
	t.Confirmed = slices.Clone(t.Sent)
	for _, p := range m.producers {
		t.Confirmed[p.number] = p.first + p.confirmed.Load()
		if t.Sent[p.number] = p.next(); p.window == 0 {
			t.Confirmed[p.number] = t.Sent[p.number]
		}
		t.Excused += p.excused.Load()
	}
	for queue := 0; queue < w.Queues && r.consume; queue++ {
		t.Delivered[queue] = m.tally.queues[queue].fresh.Load()
	}
	return t
}

func (t *totals) add(other totals) {
	for i, list := range [][]uint64{other.Sent, other.Confirmed, other.Delivered} {
		into := [][]uint64{t.Sent, t.Confirmed, t.Delivered}[i]
		for n := range min(len(list), len(into)) {
			into[n] += list[n]
		}
	}
	t.Excused, t.Resting = t.Excused+other.Excused, t.Resting || other.Resting
}

// owed returns how many deliveries each queue has yet to make.
func (m *Measurement) owed(t *totals) []uint64 {
	owed := m.routing.expected(t.Confirmed)
	if m.Workload.Mode == ModeConsume {
		copy(owed, m.there)
	}
	for queue, n := range owed {
		owed[queue] = excess(n*m.Workload.readers(queue), t.Delivered[queue])
	}
	return owed
}

// standstill notices that a count does not move although it should.
type standstill struct {
	count   uint64
	since   time.Duration
	samples int // in a row in which it should have moved
}

// observe takes a sample, and returns the standstill that has ended with it, if any.
func (s *standstill) observe(count uint64, waiting bool, now time.Duration) (ended Outage, ok bool) {
	if count != s.count {
		ended, ok = s.outage(now)
		s.count, s.samples, s.since = count, 0, now
	} else if waiting {
		s.samples++
	} else {
		s.samples, s.since = 0, now
	}
	return ended, ok
}

// outage counts samples too, so that a pause of the generator itself is not blamed on the broker.
func (s *standstill) outage(now time.Duration) (Outage, bool) {
	return Outage{At: s.since, Length: now - s.since}, s.samples >= int(longWait/sampleEvery)
}

const (
	causeNoConfirms   = "the broker sent no confirms"
	causeNoPublishes  = "the broker took no messages"
	causeNoDeliveries = "a queue did not deliver its confirmed messages"
)

// monitor samples a running phase, for its standstills and its timeline. The goroutine that watches owns it.
type monitor struct {
	publishing standstill
	delivering []standstill // by queue; nil if deliveries may pause without a fault
	timeline   *timeline    // nil unless it is wanted
	aftermath  aftermath
}

func (m *Measurement) newMonitor(r *running) (mon monitor) {
	w, idle := r.workload, standstill{since: r.timing.start}
	mon.publishing = idle
	if r.consume && !w.StopReading && !w.lossy() && !w.delays() && len(w.discarding()) == 0 && w.Existing == nil && w.Mode != modeApp {
		mon.delivering = slices.Repeat([]standstill{idle}, w.Queues)
	}
	if (m.Timeline || w.Schedule != nil) && !r.unmeasured {
		mon.timeline = &timeline{schedule: w.Schedule, start: r.timing.start}
	}
	return mon
}

// sample looks at the phase. Its error says that another instance has failed.
func (m *Measurement) sample(r *running) (err error) {
	w, mon, now := r.workload, &r.monitor, m.clock.now()
	if w.Mode == modeApp {
		return nil
	}
	t, own := m.ownTotals(r), m.counters()
	if m.team != nil {
		var others totals
		others, err = m.team.exchange(t)
		m.progress.addElsewhere(sum(others.Delivered))
		others.add(t) // the team keeps t
		t = others
	}
	if o, ok := mon.publishing.observe(own.published(w), m.awaitsBroker(r, now), now); ok {
		m.enterStandstill(o, w.publishingCause())
	}
	owed := sync.OnceValue(func() []uint64 { return m.owed(&t) }) // it may take long to compute, and a busy run does not need it
	for queue := range mon.delivering {
		s := &mon.delivering[queue]
		waiting := t.Delivered[queue] == s.count && !t.Resting && owed()[queue] > t.Excused*w.readers(queue)
		if o, ok := s.observe(t.Delivered[queue], waiting, now); ok {
			m.enterStandstill(o, causeNoDeliveries)
		}
	}
	if mon.timeline != nil {
		backlog := r.depth.ready.Load()
		if w.Existing == nil {
			backlog = excess(sum(owed()), t.Excused*w.readers(0))
		}
		mon.timeline.add(now, own.published(w), own.delivered, backlog)
	}
	return err
}

// awaitsBroker reports whether a producer waits for a confirm, or without confirms has a message to send.
func (m *Measurement) awaitsBroker(r *running, now time.Duration) bool {
	return !chans.Closed(r.produced) && slices.ContainsFunc(m.producers, func(p *producer) bool {
		sent := p.sent.Load()
		if p.window > 0 {
			return p.confirmed.Load() < sent
		}
		return p.pace.interval == 0 || sent < p.total && p.pace.due(sent) < now
	})
}

func (w *Workload) publishingCause() string {
	if w.Window > 0 {
		return causeNoConfirms
	}
	return causeNoPublishes
}

func (m *Measurement) enterStandstill(o Outage, cause string) {
	o.Cause = cause
	m.outages.add(o)
}

// enterOngoing reports the standstills that last to the end of a failed phase.
func (m *Measurement) enterOngoing(r *running) {
	enter := func(s *standstill, cause string) {
		if o, ok := s.outage(m.clock.now()); ok {
			o.Ongoing = true
			m.enterStandstill(o, cause)
		}
	}
	enter(&r.monitor.publishing, r.workload.publishingCause())
	for i := range r.monitor.delivering {
		enter(&r.monitor.delivering[i], causeNoDeliveries)
	}
}
