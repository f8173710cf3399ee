package load

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
)

var (
	errOverInWarmUp = errors.New("the run ended during the warm-up")
	errStalled      = errors.New("no progress")
)

// watch waits until all that is measured is published and delivered; it gives up when nothing moves. It
// starts measuring when the warm-up is over.
func (m *Measurement) watch(ctx context.Context, r *running) error {
	produced, delivered := r.produced, m.progress.measured.done
	if !r.consume || r.workload.StopReading {
		delivered = nil
	}
	// open says that it is not known yet how many deliveries are to come, or that an existing topology is still at work.
	open, existing := true, r.workload.Existing != nil && r.produce
	if existing {
		delivered = nil
	}
	warm, enough := m.timers(r)
	stall, stageEnd := m.newStall(), r.monitor.timeline.nextEnd(m.clock.now())
	tick, samples := time.Tick(time.Second), time.Tick(sampleEvery)
	var poll <-chan time.Time
	for open || delivered != nil || stageEnd != nil || poll != nil && r.workload.Prefill == 0 && m.disturbed(r) {
		var err error
		select {
		case <-ctx.Done():
			r.sampler.tick(m.clock.now(), !r.measuring)
			return context.Cause(ctx)
		case <-produced:
			if produced = nil; m.team != nil {
				m.team.tell(func(own *status) { own.Totals, own.Step = m.ownTotals(r), published })
			}
		case <-samples:
			err = m.sample(r)
		case <-stageEnd:
			err = m.sample(r)
			m.endStage(r)
			stageEnd = r.monitor.timeline.nextEnd(m.clock.now())
		case <-delivered:
			delivered = nil
		case <-poll:
			if m.ranDry(ctx, r) {
				delivered, poll = nil, nil
			}
		case <-enough:
			delivered = nil
		case <-warm:
			err = m.begin(r)
		case <-tick:
			if m.Ticks != nil { // else it is work for nobody, on a CPU that a broker may want
				r.sampler.tick(m.clock.now(), !r.measuring)
			}
			if !existing || !r.aimed {
				err = stall.check()
			}
		}
		if err == nil && !r.aimed && produced == nil && (m.team == nil || m.team.reached(published)) {
			r.aimed, open, poll = true, existing, m.poll()
			err = m.setGoals(ctx, r)
		}
		if err != nil {
			return err
		}
		if open && r.aimed && stageEnd == nil {
			r.quiet.reached, r.quiet.since = r.monitor.aftermath.isOver(m, r)
			open = !r.quiet.reached
		}
	}
	if r.monitor.timeline != nil {
		_ = m.sample(r) // the end of another instance no longer matters
	}
	r.sampler.tick(m.clock.now(), !r.measuring)
	if !r.measuring && !r.unmeasured {
		return errOverInWarmUp
	}
	return nil
}

// poll ticks when it is time to call ranDry, and never if the number of deliveries is certain.
func (m *Measurement) poll() <-chan time.Time {
	if !m.Workload.Reconnect && !m.Workload.lossy() && !m.Workload.mayDrop() {
		return nil
	}
	return time.Tick(quietPoll)
}

// timers tell when the warm-up is over, and when enough was consumed.
func (m *Measurement) timers(r *running) (warm, enough <-chan time.Time) {
	if !r.unmeasured && r.workload.WarmUp > 0 {
		warm = time.After(r.workload.WarmUp)
	}
	if r.workload.Mode == ModeConsume && r.workload.Duration > 0 {
		enough = time.After(r.workload.Duration)
	}
	return warm, enough
}

// setGoals says how many deliveries are to come, now that all is published.
func (m *Measurement) setGoals(ctx context.Context, r *running) error {
	switch r.workload.Mode {
	case modeApp:
		return nil // its goals are known from the start
	case ModeConsume:
		return m.aimAtWhatIsThere(ctx)
	}
	before := m.deliveries()
	for _, p := range m.producers {
		m.published.sent[p.number] += p.sent.Load()
		m.excused += p.excused.Load() // the producer's channel has closed, so the count is final
	}
	if m.team != nil {
		others := m.team.others()
		for producer, n := range others.Sent {
			m.published.sent[producer] += n
		}
		m.excused += others.Excused
	}
	all := m.deliveries()
	if r.consume && r.workload.Existing == nil {
		measured := all
		if r.workload.Prefill > 0 {
			measured = all - before
		}
		m.progress.aim(measured, all)
	}
	return nil
}

// deliveries returns how many deliveries the published messages must make.
func (m *Measurement) deliveries() uint64 {
	var all uint64
	for queue, n := range m.routing.expected(m.published.sent) {
		all += n * m.Workload.readers(queue)
	}
	return excess(all, m.excused*m.Workload.readers(0))
}

// aimAtWhatIsThere is for consuming alone: as much as was in the queues before it began, or as many
// messages as were asked for, or with a time limit whatever comes.
func (m *Measurement) aimAtWhatIsThere(ctx context.Context) error {
	w := &m.Workload
	goal := sum(m.there) * w.readers(0)
	if w.Messages > 0 {
		goal = uint64(w.Messages)
	}
	if w.Duration == 0 {
		m.progress.aim(goal, goal)
	}
	return ctx.Err()
}

// drain waits for what is delivered after the measurement.
func (m *Measurement) drain(ctx context.Context, r *running) error {
	if !r.consume || r.workload.StopReading || r.workload.Mode == ModeConsume || r.quiet.reached {
		return nil
	}
	stall := m.newStall()
	tick := time.Tick(sampleEvery)
	for done, poll := m.progress.all.done, m.poll(); done != nil || m.disturbed(r); {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-done:
			done = nil
		case <-poll:
			if m.ranDry(ctx, r) {
				return nil
			}
		case <-tick:
			if err := cmp.Or(m.sample(r), stall.check()); err != nil {
				return err
			}
		}
	}
	return nil
}

// wind ends the phase's goroutines, at once after a failure and otherwise in good order. If only deliveries are missing, the links
// get a moment to close in good order too, which shows that no message was still on its way.
func (m *Measurement) wind(r *running, failed error) (err error) {
	r.mu.Lock()
	r.winding.Store(true)
	links := m.links
	r.mu.Unlock()
	abort := func() {
		r.interrupt(failed)
		for _, l := range links {
			l.conn.HangUp()
		}
	}
	m.progress.aborted.Store(failed != nil || r.quiet.reached || r.workload.ConsumerTime > 0)
	_, elsewhere := errors.AsType[instanceFailed](failed)
	orderly := failed == nil || (elsewhere || errors.Is(failed, errStalled)) && chans.Closed(r.produced)
	if !orderly {
		abort()
	} else if failed != nil {
		defer time.AfterFunc(leaveTime, abort).Stop()
	}
	for _, l := range links {
		if !orderly || l.deaf {
			l.conn.HangUp()
		} else if windErr := l.protocol.wind(); windErr != nil {
			l.conn.HangUp()
			if failed == nil && !m.Workload.Reconnect {
				err = windErr
			}
		}
	}
	<-r.produced
	r.readers.Wait()
	if failed != nil { // how far it came, for the audit
		for _, p := range m.producers {
			m.published.sent[p.number] = max(m.published.sent[p.number], p.next())
		}
	}
	return err
}

// stall notices that nothing moves.
type stall struct {
	measurement *Measurement
	last        counters
	others      uint64 // the sum of the other instances' counters
	since       time.Duration
}

func (m *Measurement) newStall() stall { return stall{m, m.counters(), 0, m.clock.now()} }

// check returns an error when nothing has moved for too long.
func (s *stall) check() error {
	m := s.measurement
	now, at := m.counters(), m.clock.now()
	others, lull := uint64(0), false
	if m.team != nil {
		t := m.team.others()
		others = sum(t.Sent) + sum(t.Confirmed) + sum(t.Delivered)
	}
	if w, elapsed := &m.Workload, at-m.progress.start; w.Schedule != nil && elapsed < w.Duration {
		stage, _ := w.Schedule.at(elapsed)
		lull = stage.Rate == 0
	}
	if w := &m.Workload; w.Existing != nil && !w.produces() && w.Duration > 0 { // the user's services may have nothing to send
		lull = true
	}
	if now != s.last || others != s.others || lull || pausing(m.producers, at) {
		s.last, s.others, s.since = now, others, at
		return nil
	}
	idle := at - s.since
	if idle < m.Patience+m.Workload.app.ttl {
		return nil
	}
	return fmt.Errorf("%w for %v, with %d messages sent, %d confirmed and %s delivered",
		errStalled, idle.Round(time.Second), now.sent, now.confirmed, m.progress.all.of(now.delivered+uint64(m.progress.elsewhere.Load())))
}

// of formats a number of deliveries and the goal.
func (g *goal) of(n uint64) string {
	if at := g.at.Load(); at > 0 {
		return fmt.Sprintf("%d of %d", n, at-1)
	}
	return fmt.Sprint(n)
}
