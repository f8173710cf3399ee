package consensus

import "time"

// Raft's clock. An election begins after one to two election timeouts without a heartbeat.
const (
	ElectionTicks  = 6
	HeartbeatTicks = 2
)

// Tick is one tick of the clock that all replicas of a process share.
type Tick struct {
	Now time.Time
	// Skipped is the time of the tick before, if the process has slept through it.
	Skipped time.Time
	// OffBeat is set if other groups send their heartbeats at the next tick, and not at this one.
	OffBeat bool
}

// Tick advances raft's clock, and reports whether neither a heartbeat nor an election is due at the next tick.
func (g *Gate) Tick(t Tick) (steady bool) {
	g.now = t.Now
	g.excuseFollowers()
	waits := g.awaitsVotes() || g.AwaitsLeader(t.Now)
	advance := func() {
		if !waits {
			g.drive(func() { g.raft.Tick() })
		}
	}
	// A skipped tick must not count after a heartbeat that came later, or a follower could vote during its leader's lease.
	if g.beatAt.Before(t.Skipped) {
		advance()
	}
	g.beat = false
	advance()
	if g.beat && t.OffBeat { // the next heartbeat comes early
		advance()
	}
	return g.beat || g.lead != g.cfg.ID && t.Now.Sub(g.beatAt) < (HeartbeatTicks+1)*(g.cfg.ElectionTimeout/ElectionTicks)
}
