package cluster

import pb "go.etcd.io/raft/v3/raftpb"

// shortfall is the state of a node whose log ends before its [syncMark]. The node may have acknowledged the lost entries. Its vote could
// elect a leader that lacks them, and the sound copy would be cut. So it does not lead, and votes as if it still had them. To raft this
// is a loss of messages, which is always safe.
//
// There is no time limit. The state ends when a leader has sent the entries, or one of a later term. If all voters show that they lack
// the entries too, the best of their logs takes the mark's place. So a cluster whose nodes all return never waits.
type shortfall struct {
	needed position              // a candidate's log must reach this
	shown  map[memberID]position // where the others' logs end, by their requests for votes
}

// checkMarkLocked compares the log that was just read with its mark.
func (r *replica) checkMarkLocked(mark position) {
	if r.shortfall == nil && positionOf(r.synced).before(mark) {
		r.shortfall = &shortfall{needed: mark, shown: make(map[memberID]position)}
		r.logger.Error("this node has lost records that it had synced, and votes only for a node that has them; check its disk",
			"last_entry", r.synced.Index, "synced_entry", mark.Index)
	}
	r.reviewShortfallLocked()
}

// reviewShortfallLocked gives up the entries that no voter has, and ends the shortfall if the log has the rest.
func (r *replica) reviewShortfallLocked() {
	s := r.shortfall
	if s == nil {
		return
	}
	best, allShown := positionOf(r.synced), true
	for _, m := range r.state.Membership.Members {
		if !m.Voter || m.ID == r.id {
			continue
		}
		if last, ok := s.shown[m.ID]; !ok {
			allShown = false
		} else if best.before(last) {
			best = last
		}
	}
	if allShown && best.before(s.needed) {
		r.logger.Error("no node has all the records that this node has lost; the cluster goes on, and confirmed messages may be missing",
			"last_entry", best.Index, "synced_entry", s.needed.Index)
		s.needed = best
	}
	if !positionOf(r.synced).before(s.needed) {
		r.shortfall = nil
	}
}

// risksLossLocked reports whether a message must be kept from raft, because it could elect a node that lacks the lost entries.
func (r *replica) risksLossLocked(m *pb.Message) bool {
	s := r.shortfall
	if s == nil {
		return false
	}
	switch m.GetType() {
	case pb.MsgPreVote, pb.MsgVote:
		last := position{m.GetLogTerm(), m.GetIndex()}
		s.shown[memberID(m.GetFrom())] = last
		r.reviewShortfallLocked()
		return last.before(s.needed)
	case pb.MsgPreVoteResp: // the node still asks, so that the others learn where its log ends
		return !m.GetReject()
	case pb.MsgHeartbeat: // a leader changes the others' logs
		clear(s.shown)
		return false
	default:
		return m.GetType() == pb.MsgTimeoutNow
	}
}

// explainShortfallLocked returns what to add to the reasons why there is no leader.
func (r *replica) explainShortfallLocked() string {
	if r.shortfall == nil {
		return ""
	}
	return "; this node has lost records that it had synced, and waits for a node that has them; if that node is gone for good, see " +
		r.node.recoverCommand()
}

// lowerMark must be called before a cut or a copy makes the log end at an entry, or a crash would make that look like a loss. During a
// shortfall the mark stays, since the leader may fail before it has sent the lost entries.
func (r *replica) lowerMark(to position) {
	r.mu.Lock()
	complete := r.shortfall == nil
	r.mu.Unlock()
	if complete {
		r.mark.lower(to)
	}
}
