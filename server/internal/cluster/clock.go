package cluster

import (
	"slices"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"
)

// clock is a reading of the cluster's time. Deadlines are in that time, so each leader continues its predecessor's, whatever its own
// machine's clock says. It then steers that time towards the clocks of the majority: see steering.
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
	r.steering = steering{}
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
	r.steering.provisional = !inherited
	slices.Sort(readings)
	return time.UnixMilli(readings[(len(readings)-1)/2])
}

// heartbeatTime works out when the leader has sent its last heartbeat, by this node's monotonic clock. The arrival may be much later, for
// example after a pause of this process, and would set the cluster's time back by that much.
type heartbeatTime struct {
	term  uint64
	stamp time.Duration
	sent  time.Time
}

func (h *heartbeatTime) note(term uint64, stamp time.Duration, arrived time.Time) (sent time.Time) {
	between := stamp - h.stamp
	sent = h.sent.Add(between + between.Abs()/16) // the leader's monotonic clock may be slower
	if term != h.term || arrived.Before(sent) {
		sent = arrived
	}
	*h = heartbeatTime{term, stamp, sent}
	return sent
}

// timeForLocked returns the time for the envelope of a message. A leader that has sent the cluster's time gets the time of day in return.
func (r *replica) timeForLocked(p *peer, m *pb.Message) (ms int64, inherited bool) {
	if m.GetType() == pb.MsgHeartbeatResp && p.clock.inherited {
		return r.cfg.Wall().UnixMilli(), false
	}
	return r.nowLocked()
}

// noteWallLocked takes a follower's time of day from its answer to a heartbeat.
func (r *replica) noteWallLocked(p *peer, env envelope) {
	if roundTrip := p.heardAt.Sub(r.started) - env.stamp; !env.inherited && roundTrip < r.cfg.ElectionTimeout {
		p.wall = clock{ms: env.now, at: p.heardAt.Add(-roundTrip / 2)}
	}
}
