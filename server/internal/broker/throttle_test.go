package broker

import (
	"testing"
	"time"

	"github.com/millrace-mq/millrace/wal"
)

// A publisher that brings so many bytes every 10 ms, for so long, is then light, heavy, or neither.
func TestFlowTellsLightFromHeavyPublishers(t *testing.T) {
	t.Parallel()
	const second = 100 // batches
	type part struct{ batches, bytes int }
	for _, c := range []struct {
		name         string
		parts        []part
		held         int64 // ms of each second
		patient      bool  // it waits for each confirm
		light, heavy bool
	}{
		{name: "that has just begun", parts: []part{{1, 1000}}},
		{name: "little, for less than a second", parts: []part{{second, 1000}}},
		{name: "little, for more than a second", parts: []part{{second + 1, 1000}}, light: true},
		{name: "little, then nothing, then much", parts: []part{{2 * second, 1000}, {3 * second, 0}, {1, 1 << 20}}},
		{name: "little, and now much", parts: []part{{second + 1, 1000}, {1, lightRate}}},
		{name: "much at once", parts: []part{{1, heavyRate}}, heavy: true},
		{name: "much for two seconds", parts: []part{{2*second + 1, heavyRate/second + 1}}, heavy: true},
		{name: "much, now little", parts: []part{{second, heavyRate/second + 1}, {50, 1000}}, heavy: true},
		{name: "much, little for a second", parts: []part{{second, heavyRate/second + 1}, {second + 1, 1000}}, light: true},
		{name: "between the two", parts: []part{{3 * second, 3 * lightRate / second}}},
		{name: "as much, while it is held back half of the time", parts: []part{{3 * second, 5 * lightRate / second}}, held: 500, heavy: true},
		{name: "much, but waits for each confirm", parts: []part{{3 * second, heavyRate / 10}}, patient: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			var f flow
			now := int64(1_000_000)
			for _, p := range c.parts {
				for range p.batches {
					if p.bytes > 0 {
						f.count(p.bytes, c.patient, now, 0)
						f.paused = max(f.paused, c.held)
					}
					now += 10
				}
			}
			if f.light() != c.light || f.heavy() != c.heavy {
				t.Errorf("light %v, heavy %v: %+v", f.light(), f.heavy(), f)
			}
		})
	}
}

func TestReadsAreLimitedFromAWaitingPublishersFirstMessage(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		bytes          int
		lockstep, want bool
	}{{1000, true, true}, {1000, false, false}, {lightRate, true, false}} {
		var f flow
		f.count(c.bytes, c.lockstep, 1_000_000, 0)
		if got := f.beginsLight(); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

func TestOnlyHeavyPublishersYieldAndOnlyWhileALightOneIsAtWork(t *testing.T) {
	t.Parallel()
	b := &Broker{cfg: Config{HeavyRate: turnRate}, log: new(wal.Log)}
	vh := &VHost{broker: b}
	connect := func() *Connection {
		c := &Connection{vhost: vh, reader: &reader{}}
		c.Throttle.conn, c.Confirms.conn = c, c
		return c
	}
	light, heavy, equal := connect(), connect(), connect()
	now := int64(1_000_000)
	floods := func() { // for a second and more
		for range 101 {
			heavy.Throttle.classify(heavyRate/100+1, true, now, 0)
			equal.Throttle.classify(heavyRate/100+1, true, now, 0)
			now += 10
		}
	}
	yields := func(when string, heavily bool) {
		t.Helper()
		for name, c := range map[string]*Connection{"heavy": heavy, "another": equal} {
			if c.Throttle.ShouldPause(now) != heavily {
				t.Errorf("%s: %s yields: %v", when, name, !heavily)
			}
		}
		if light.Throttle.ShouldPause(now) {
			t.Errorf("%s: light yields", when)
		}
	}
	floods()
	yields("among themselves", false)
	light.Throttle.classify(100, true, now, 0)
	yields("beside one that is new", false)
	floods()
	light.Throttle.classify(100, true, now, 0)
	yields("beside a light one", true)
	b.cfg.HeavyRate = -1
	yields("where nobody is held back", false)
	b.cfg.HeavyRate = turnRate
	now += lightMemory
	yields("when it has stopped", false)
	floods()
	light.Throttle.classify(100, false, now, 0)
	light.Throttle.classify(heavyRate, false, now, 0)
	if light.Throttle.ShouldPause(now) {
		t.Error("it yields to what it was itself a moment ago")
	}
}

func TestHeavyPublishersShareARate(t *testing.T) {
	t.Parallel()
	const each = 64 << 10
	var turns turns
	now := time.Now()
	for i := range 10 {
		if wait, want := turns.take(each, now, 2*turnRate), time.Duration(i)*each*time.Second/(2*turnRate); wait != want {
			t.Errorf("turn %d comes after %v, not %v", i, wait, want)
		}
	}
	now = now.Add(time.Minute)
	if wait := turns.take(1<<30, now, 2*turnRate); wait != 0 {
		t.Errorf("a turn after nobody's comes after %v", wait)
	}
	if wait := turns.take(each, now, 2*turnRate); wait != longestTurn {
		t.Errorf("a turn after a very long one comes after %v", wait)
	}
}

// The disk takes 50 MiB a second, and pipelining connections share it. Each case counts those that yield to another connection.
func TestPublishersThatFillASlowDiskYieldToAMuchLighterOne(t *testing.T) {
	t.Parallel()
	const disk, tick = 50 << 20, 10 // ms
	for _, c := range []struct {
		name            string
		bulk            int
		slow            bool
		otherRate, want int
		otherEvery      int64 // ms
	}{
		{name: "eight", bulk: 8, slow: true, otherRate: 100 << 10, otherEvery: tick, want: 8},
		{name: "so many that each is light", bulk: 40, slow: true, otherRate: 100 << 10, otherEvery: tick, want: 40},
		{name: "for one that rarely publishes", bulk: 8, slow: true, otherRate: 1000, otherEvery: 700, want: 8},
		{name: "not while syncs are fast", bulk: 8, otherRate: 100 << 10, otherEvery: tick},
		{name: "not for one of their own kind", bulk: 40, slow: true, otherRate: disk / 80, otherEvery: tick},
	} {
		t.Run(c.name, func(t *testing.T) {
			vh := &VHost{broker: &Broker{cfg: Config{HeavyRate: turnRate}, log: new(wal.Log)}}
			conns := make([]*Connection, 1+c.bulk)
			for i := range conns {
				conn := &Connection{vhost: vh, reader: &reader{}}
				conn.Throttle.conn, conn.Confirms.conn, conns[i] = conn, conn, conn
			}
			other, now, slow := &conns[0].Throttle, int64(1_000_000), time.Duration(0)
			for end := now + 3*crowdMemory; now < end; now += tick {
				if now%c.otherEvery == 0 {
					other.classify(c.otherRate*int(c.otherEvery)/1000, true, now, slow)
				}
				yielding := 0
				for _, conn := range conns[1:] {
					if conn.Throttle.ShouldPause(now) {
						yielding++
						conn.Throttle.NotePause(tick / 2 * time.Millisecond)
					}
					conn.Throttle.classify(disk/c.bulk*tick/1000, true, now, slow)
				}
				if c.slow && yielding == 0 { // throttling makes the syncs fast
					slow += tick * time.Millisecond
				}
				if settled := now > end-2*crowdMemory-5*flowWindow; settled && yielding != c.want || other.ShouldPause(now) {
					t.Fatalf("%d ms before the end, %d yield; the other one does: %v", end-now, yielding, other.ShouldPause(now))
				}
			}
			if conns[1].Throttle.ShouldPause(now + 2*flowWindow) {
				t.Error("they yield to a publisher that has stopped")
			}
		})
	}
}
