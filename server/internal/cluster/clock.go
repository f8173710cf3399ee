package cluster

import (
	"slices"
	"time"
)

// clock is a reading of the cluster's time. Deadlines are in that time, so each leader continues its predecessor's, whatever its own
// machine's clock says.
type clock struct {
	ms        int64 // since 1970
	at        time.Time
	inherited bool // it comes from a leader's broker
}

func (c clock) now() int64 { return c.ms + time.Since(c.at).Milliseconds() }

// nowLocked returns the cluster's time if this node has heard it, and otherwise its own time of day.
func (r *replica) nowLocked() (ms int64, inherited bool) {
	if o := r.leading; o != nil && o.leader != nil {
		r.clock = clock{o.leader.Now(), time.Now(), true}
	}
	if r.clock.inherited {
		return r.clock.now(), true
	}
	return r.cfg.Wall().UnixMilli(), false
}

// startTimeLocked returns the time from which a new leader continues. After a restart of all nodes that is the median of their clocks, or
// the earlier of two: one wrong clock must not make messages expire.
func (r *replica) startTimeLocked() time.Time {
	own, inherited := r.nowLocked()
	readings := []int64{own}
	for _, p := range r.peers {
		switch {
		case inherited || p.clock.at.IsZero():
		case p.clock.inherited:
			return time.UnixMilli(p.clock.now())
		default:
			readings = append(readings, p.clock.now())
		}
	}
	slices.Sort(readings)
	return time.UnixMilli(readings[(len(readings)-1)/2])
}

func (r *replica) tickLength() time.Duration { return r.cfg.ElectionTimeout / electionTicks }

// tick is one of the hub's ticks.
type tick struct {
	number    int64
	afterSkip bool // the hub has slept through the tick before
}

// tickLocked advances raft's clock.
func (r *replica) tickLocked(t tick) {
	defer r.ticking.Store(false)
	advance := func() { r.driveLocked(input{}, func() { r.raft.Tick() }) }
	// A skipped tick must not count after a heartbeat that came later, or a follower could vote during its leader's lease.
	if t.afterSkip && r.beatAt.Before(r.hub.timeOf(t.number-1)) {
		advance()
	}
	r.beat = false
	advance()
	if r.beat && t.number%heartbeatTicks != 0 && len(r.cfg.Hub.all()) > 1 { // the next heartbeat comes early, with those of the other groups
		advance()
	}
	r.steady.Store(r.beat || r.lead != r.id && time.Since(r.beatAt) < (heartbeatTicks+1)*r.tickLength())
	if r.lead != 0 {
		r.ledAt = time.Now()
	} else if time.Since(r.ledAt) > 2*r.cfg.ElectionTimeout { // not at once: a few late heartbeats must not close the relayed clients
		r.node.setLeader("", r.term)
	}
	if o := r.leading; o != nil {
		o.renewLocked() // the voters may have changed
	}
	if t.number >= r.nextReport {
		every := int64((reportEvery + r.tickLength() - 1) / r.tickLength())
		r.nextReport = t.number - t.number%every + every
		r.reportLocked()
	}
}
