package load

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
)

const (
	// heartbeat is the interval that links ask for with Reconnect.
	heartbeat = 2 * time.Second
	// silenceLimit is how long such a link may read nothing before it counts as broken.
	silenceLimit = 2 * heartbeat
	// longWait is the wait for a confirm that counts as an outage even though the connection holds.
	longWait = time.Second
)

var errSilent = fmt.Errorf("the broker was silent for %v", silenceLimit)

// serve runs a link and its producers until the phase ends. With Reconnect, it replaces the connection whenever that breaks.
func (m *Measurement) serve(ctx context.Context, r *running, index int, l *link) {
	ends := slices.Clone(l.ends)
	for {
		err := m.runLink(r, l)
		if err == nil {
			return
		}
		ends = slices.DeleteFunc(ends, end.finished)
		since := l.brokenSince(err)
		for _, e := range ends {
			e.writeOff()
		}
		if m.Workload.Reconnect && curable(err) && ctx.Err() == nil {
			if len(ends) == 0 {
				return
			}
			r.broken.Add(1)
			outage := Outage{At: since, Connections: 1, Cause: err.Error()}
			l, err = m.reconnect(ctx, r, index, l, ends)
			outage.Length, outage.Ongoing = m.clock.now()-since, err != nil
			m.outages.add(outage)
			r.broken.Add(-1)
		}
		if err != nil {
			r.abandon(ends, err)
			return
		}
	}
}

// abandon gives up the unfinished ends of a link, and ends the phase unless it is ending already.
func (r *running) abandon(ends []end, err error) {
	if !errors.Is(err, errLinkLost) {
		r.interrupt(err)
	}
	for _, e := range ends {
		if _, ok := e.(*producer); ok {
			r.producing.Done()
		}
	}
}

// runLink runs the reader and the senders of one connection, and returns why it broke.
func (m *Measurement) runLink(r *running, l *link) error {
	var senders sync.WaitGroup
	faults := make([]error, len(l.ends))
	for i, e := range l.ends {
		if p, ok := e.(*producer); ok {
			senders.Go(func() {
				faults[i] = p.run()
				if p.done = faults[i] == nil; p.done {
					r.producing.Done()
				}
			})
		}
	}
	if m.Workload.Reconnect {
		l.watchdog = time.AfterFunc(silenceLimit, l.conn.HangUp)
		defer l.watchdog.Stop()
		l.listen()
	}
	err := l.run()
	l.broke = m.clock.now()
	senders.Wait()
	if err != nil && l.watchdog != nil && l.broke-l.heard >= silenceLimit {
		return errSilent
	}
	for _, fault := range faults {
		if fault != nil && (err == nil || errors.Is(err, errLinkLost)) { // a sender that fails closes the connection
			err = fault
		}
	}
	return err
}

// listen restarts the watchdog. A read deadline would not do, because the reader can also be stuck in a write.
func (l *link) listen() {
	l.heard = l.clock.now()
	l.watchdog.Reset(silenceLimit)
}

// brokenSince returns when the clients of a broken link began to wait in vain.
func (l *link) brokenSince(err error) time.Duration {
	if errors.Is(err, errSilent) {
		return l.heard
	}
	return l.broke
}

// reconnect tries the nodes in turn until one of them serves the ends of a broken link.
func (m *Measurement) reconnect(ctx context.Context, r *running, index int, old *link, ends []end) (l *link, err error) {
	if old.resumed {
		chans.Sleep(ctx, retryPause) // or a broker that drops every new connection would get them at full speed
	}
	err = retry(ctx, m.Patience, func(try int) (err error) {
		if r.winding.Load() {
			return permanent{errLinkLost}
		}
		node := (old.node + 1 + try) % len(m.nodes)
		l, err = within(ctx, attemptTime, func(ctx context.Context) (*link, error) {
			l, err := m.dialLink(ctx, node, old.number, len(m.links))
			if err != nil {
				return nil, err
			}
			l.clock, l.recorder, l.number, l.node, l.resumed = old.clock, old.recorder, old.number, node, true
			return l, l.adopt(ends, &m.Workload)
		})
		return err
	})
	if queueIsGone(err) {
		return nil, fmt.Errorf("a queue did not survive the outage: %w", err)
	}
	if err != nil {
		return nil, fmt.Errorf("reconnect: %w", err)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.winding.Load() {
		l.conn.HangUp()
		return nil, errLinkLost
	}
	m.links[index], l.opened = l, m.clock.now()
	return l, nil
}

// adopt opens the ends of a broken link on this one, consumers first.
func (l *link) adopt(ends []end, w *Workload) (err error) {
	for _, e := range ends {
		if c, ok := e.(*consumer); ok && err == nil {
			err = c.attach(l, w)
		}
	}
	if err == nil {
		err = l.protocol.subscribe()
	}
	if err == nil {
		err = l.protocol.subscribed()
	}
	for _, e := range ends {
		if p, ok := e.(*producer); ok && err == nil {
			err = p.attach(l, w)
		}
	}
	return err
}

const (
	// quietTime is how long deliveries must have stopped before a disturbed run asks whether its queues are empty.
	quietTime = 500 * time.Millisecond
	// quietPoll is how often the run looks for that.
	quietPoll = 20 * time.Millisecond
)

// disturbed reports whether the number of deliveries no longer shows that all have arrived. After an outage, unconfirmed
// messages may or may not arrive, and others arrive twice.
func (m *Measurement) disturbed(r *running) bool {
	w := &m.Workload
	if (w.lossy() || w.mayDrop() && r.consume) && !chans.Closed(m.progress.all.done) {
		return true
	}
	if !w.Reconnect || !r.consume || w.Existing != nil && r.produce || w.StopReading || w.Mode == ModeConsume && (w.Messages > 0 || w.Duration > 0) {
		return false
	}
	return r.broken.Load() > 0 || m.outages.any() || m.excused > 0 || m.progress.repeats.Load()
}

// quiet notices the end of a disturbed phase. The goroutine that watches owns it.
type quiet struct {
	turns   uint64
	since   time.Duration // of the last delivery
	asked   time.Duration // when the broker was last asked
	reached bool
}

// ranDry reports whether a disturbed phase, in which all is published, will get no more deliveries.
func (m *Measurement) ranDry(ctx context.Context, r *running) bool {
	q := &r.quiet
	busy := func() bool {
		return m.progress.turns.Load()+uint64(m.progress.elsewhere.Load()) != q.turns || m.progress.working.Load() > 0 || r.broken.Load() > 0
	}
	now := m.clock.now()
	if busy() || q.since == 0 {
		q.turns, q.since = m.progress.turns.Load()+uint64(m.progress.elsewhere.Load()), now
		return false
	}
	wait := quietTime
	if !m.Workload.Reconnect {
		wait = min(dropTime, m.Patience/2)
	} else if !chans.Closed(m.progress.all.done) { // the missing messages may be behind a connection that has gone silent
		wait = min(silenceLimit+quietTime, m.Patience/2)
	}
	if now-q.since < wait || now-q.asked < quietTime || !m.disturbed(r) {
		return false
	}
	q.asked = now
	q.reached = m.queuesEmpty(ctx) && !busy()
	return q.reached
}
