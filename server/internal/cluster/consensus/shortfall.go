package consensus

import pb "go.etcd.io/raft/v3/raftpb"

// shortfall is the state of a node whose log ends before the last entry that it had synced. The node may have acknowledged the lost entries. Its vote could
// elect a leader that lacks them, and the sound copy would be cut. So it does not lead, and votes as if it still had them. To raft this
// is a loss of messages, which is always safe.
//
// There is no time limit. The state ends when a leader has sent the entries, or one of a later term. If all voters show that they lack
// the entries too, the best of their logs takes the mark's place. So a cluster whose nodes all return never waits.
type shortfall struct {
	needed Position            // a candidate's log must reach this
	shown  map[uint64]Position // where the others' logs end, by their requests for votes
}

// CheckMark compares the log that was just read with its mark, which is the last entry that the node had synced.
func (g *Gate) CheckMark(mark Position) {
	if g.shortfall == nil && g.cfg.Host.Synced().Before(mark) {
		g.shortfall = &shortfall{needed: mark, shown: make(map[uint64]Position)}
		g.cfg.Logger.Error("this node has lost records that it had synced, and votes only for a node that has them; check its disk",
			"last_entry", g.cfg.Host.Synced().Index, "synced_entry", mark.Index)
	}
	g.ReviewShortfall()
}

// ReviewShortfall gives up the entries that no voter has, and ends the shortfall if the log has the rest. Call it after each sync.
func (g *Gate) ReviewShortfall() {
	s := g.shortfall
	if s == nil {
		return
	}
	best, allShown := g.cfg.Host.Synced(), true
	for _, m := range g.cfg.Host.Members() {
		if !m.Voter {
			continue
		}
		if last, ok := s.shown[m.ID]; !ok {
			allShown = false
		} else if best.Before(last) {
			best = last
		}
	}
	if allShown && best.Before(s.needed) {
		g.cfg.Logger.Error("no node has all the records that this node has lost; the cluster goes on, and confirmed messages may be missing",
			"last_entry", best.Index, "synced_entry", s.needed.Index)
		s.needed = best
	}
	if !g.cfg.Host.Synced().Before(s.needed) {
		g.shortfall = nil
	}
}

// risksLoss reports whether a message must be kept from raft, because it could elect a node that lacks the lost entries.
func (g *Gate) risksLoss(m *pb.Message) bool {
	s := g.shortfall
	if s == nil {
		return false
	}
	switch m.GetType() {
	case pb.MsgPreVote, pb.MsgVote:
		last := Position{m.GetLogTerm(), m.GetIndex()}
		s.shown[m.GetFrom()] = last
		g.ReviewShortfall()
		return last.Before(s.needed)
	case pb.MsgPreVoteResp: // the node still asks, so that the others learn where its log ends
		return !m.GetReject()
	case pb.MsgHeartbeat: // a leader changes the others' logs
		clear(s.shown)
		return false
	default:
		return m.GetType() == pb.MsgTimeoutNow
	}
}

// HasShortfall reports whether the log still lacks entries that it had synced.
func (g *Gate) HasShortfall() bool { return g.shortfall != nil }
