package cluster

import (
	"time"

	"github.com/millrace-mq/millrace/server/internal/cluster/consensus"
)

func (r *replica) tickLength() time.Duration { return r.cfg.ElectionTimeout / consensus.ElectionTicks }

// tick is one of the hub's ticks.
type tick struct {
	number    int64
	afterSkip bool // the hub has slept through the tick before
}

// tickLocked advances raft's clock.
func (r *replica) tickLocked(t tick) {
	defer r.ticking.Store(false)
	if r.pauses.noteTick(consensus.HeartbeatTicks * r.tickLength()) {
		// A report judges the disk and the peers by how long they have not answered, and their answers have not been read yet.
		r.nextReport = t.number + r.reportTicks()
	}
	next := consensus.Tick{Now: r.pauses.tickedAt, OffBeat: t.number%consensus.HeartbeatTicks != 0 && len(r.cfg.Hub.all()) > 1}
	if t.afterSkip {
		next.Skipped = r.hub.timeOf(t.number - 1)
	}
	r.steady.Store(r.raft.Tick(next))
	if r.leaderLocked() != 0 {
		r.ledAt = r.pauses.tickedAt
	} else if time.Since(r.ledAt) > 2*r.cfg.ElectionTimeout { // not at once: a few late heartbeats must not close the relayed clients
		r.node.setLeader("", r.raft.Term())
	}
	if o := r.leading; o != nil {
		o.renewLocked() // the voters may have changed
		if r.steering.active() || t.number >= r.nextReport {
			o.steerTimeLocked()
		}
		if o.Leased() {
			r.readiness = readiness{leasedAt: r.pauses.tickedAt, caughtUpAt: r.pauses.tickedAt}
		}
	}
	if t.number >= r.nextReport {
		every := r.reportTicks()
		r.nextReport = t.number - t.number%every + every
		r.reportLocked()
	}
}

// reportTicks returns the number of ticks between two reports.
func (r *replica) reportTicks() int64 {
	return int64((reportEvery + r.tickLength() - 1) / r.tickLength())
}
