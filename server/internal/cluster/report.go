package cluster

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/tracker"
)

// report is what each member tells the others regularly.
type report struct {
	Version  string            `json:"version"`
	Level    int               `json:"level"`
	DiskFree uint64            `json:"disk_free"`
	DiskFull bool              `json:"disk_full,omitempty"`
	Leaving  bool              `json:"leaving,omitempty"`
	Settings map[string]string `json:"settings,omitempty"`
	// Members is the leader's view. The others send none.
	Members []MemberStatus `json:"members,omitempty"`
}

// leaderView is the last report of a leader.
type leaderView struct {
	from    memberID
	at      time.Time
	members []MemberStatus
}

const (
	reportEvery = 500 * time.Millisecond
	// readyFor is how long a node stays ready without a leader, so that an election does not empty a load balancer.
	readyFor = 5 * time.Second
)

// measure keeps r.own up to date. It has a goroutine of its own, because a hung disk may block the question for its free space.
func (r *replica) measure() {
	for ok := true; ok; ok = sleep(r.ctx, time.Second) {
		own := report{Version: r.cfg.Version, Level: r.cfg.level, Settings: map[string]string{"cluster-peers": strings.Join(r.cfg.Peers, ",")}}
		maps.Copy(own.Settings, r.cfg.Settings())
		free, err := r.cfg.Follower.Disk.Free(r.node.folder.join(logDir))
		if err != nil { // a node without data has no log yet
			free, err = r.cfg.Follower.Disk.Free(r.node.folder.path)
		}
		own.DiskFree, own.DiskFull = free, err == nil && free < r.cfg.Follower.DiskFree
		r.mu.Lock()
		r.own = own
		r.mu.Unlock()
	}
}

// ownLocked returns this node's report, without the members.
func (r *replica) ownLocked() report {
	own := r.own
	own.DiskFull, own.Leaving = own.DiskFull || r.stalled, r.leaving
	return own
}

// reportLocked sends this node's report. A leader also acts on those that it has.
func (r *replica) reportLocked() {
	own := r.ownLocked()
	if o := r.leading; o != nil {
		o.pastCommits = [2]uint64{r.commit, o.pastCommits[0]}
		own.Members = o.membersLocked()
		o.noteRoomLocked()
		o.checkFitLocked()
		signal(o.wakeManager)
	}
	frame := jsonFrame(frameReport, &own)
	for _, m := range r.state.Membership.Members {
		if m.ID != r.id {
			r.peerLocked(m.ID, m.Name).send(frame)
		}
	}
}

func (r *replica) receiveReport(p *peer, got *report) {
	r.mu.Lock()
	defer r.mu.Unlock()
	p.heardAt, p.report = time.Now(), *got
	if got.Members != nil && p.id == r.lead {
		r.view = leaderView{p.id, p.heardAt, got.Members}
	}
}

// noteRoomLocked sums up the other voters' disks for the broker.
func (o *opening) noteRoomLocked() {
	r, room := o.replica, uint64(math.MaxUint64)
	hasRoom := func(m member) bool {
		p := r.peers[m.ID]
		if m.ID == r.id || !r.upLocked(p) || p.report.Level == 0 {
			return m.ID == r.id || r.upLocked(p)
		}
		room = min(room, p.report.DiskFree)
		return !p.report.DiskFull
	}
	anyFull := slices.ContainsFunc(r.state.Membership.Members, func(m member) bool { return r.upLocked(r.peers[m.ID]) && r.peers[m.ID].report.DiskFull })
	full := r.state.Membership.spare(hasRoom) < 0 && anyFull
	o.room.Store(room)
	if o.full.Swap(full) != full {
		r.notifyLeased = true
	}
}

func (r *replica) upLocked(p *peer) bool {
	return p != nil && p.connections > 0 && time.Since(p.heardAt) < 2*reportEvery+2*r.cfg.ElectionTimeout
}

// conditionsLocked returns the members' conditions as of now. A member has caught up if it has what was committed about a second ago.
func (o *opening) conditionsLocked() func(memberID) condition {
	r, all := o.replica, make(map[memberID]condition)
	if o == r.leading {
		r.raft.WithProgress(func(raw uint64, _ raft.ProgressType, progress tracker.Progress) {
			if p := r.peers[memberID(raw)]; r.upLocked(p) {
				caughtUp := progress.Match >= max(o.pastCommits[1], 1) && progress.State != tracker.StateSnapshot
				all[p.id] = condition{up: true, caughtUp: caughtUp, level: p.report.Level}
			}
		})
	}
	all[r.id] = condition{up: true, caughtUp: true, level: r.cfg.level}
	return func(id memberID) condition { return all[id] }
}

// membersLocked returns the leader's view of the members.
func (o *opening) membersLocked() []MemberStatus {
	r, of := o.replica, o.conditionsLocked()
	all := r.heardLocked()
	for i, m := range r.state.Membership.Members {
		all[i].CaughtUp = of(m.ID).caughtUp
		all[i].Receiving = o.senders[m.ID] != nil && o.senders[m.ID].copying != 0
		if p := r.peers[m.ID]; p != nil {
			all[i].Lag = uint64(r.written.Last - min(p.synced, r.written.Last))
			for name, value := range p.report.Settings {
				if own, ok := r.own.Settings[name]; ok && own != value {
					all[i].Differs = append(all[i].Differs, name)
				}
			}
			slices.Sort(all[i].Differs)
		}
	}
	return all
}

// heardLocked returns the members, in the order of the membership, as far as their own reports tell.
func (r *replica) heardLocked() (all []MemberStatus) {
	for _, m := range r.state.Membership.Members {
		s, told := MemberStatus{Name: m.Name, ID: m.ID.String(), Role: r.roleLocked(m.ID), Up: m.ID == r.id}, r.ownLocked()
		if m.ID != r.id {
			p := r.peers[m.ID]
			s.Up, told = r.upLocked(p), cmp.Or(p, new(peer)).report
		}
		s.Version, s.DiskFree, s.DiskFull = told.Version, told.DiskFree, told.DiskFull
		all = append(all, s)
	}
	return all
}

func (r *replica) roleLocked(id memberID) Role {
	switch m, ok := r.state.Membership.find(id); {
	case !ok:
		return RoleJoining
	case id == r.lead:
		return RoleLeader
	case m.Voter:
		return RoleFollower
	}
	return RoleLearner
}

// Status returns this node's view of the cluster.
func (n *Node) Status() Status {
	n.mu.Lock()
	s := Status{Cluster: n.mu.cluster, Node: n.cfg.Name, Role: RoleJoining, MayFail: -1, Waiting: n.mu.waiting, LeaderChanges: max(n.mu.leaders, 1) - 1}
	r := n.mu.replica
	n.mu.Unlock()
	if r == nil {
		s.MayStop = true // it takes no part
	} else {
		r.mu.Lock()
		r.describeLocked(&s)
		r.mu.Unlock()
	}
	for _, name := range n.cfg.Peers {
		if !slices.ContainsFunc(s.Members, func(m MemberStatus) bool { return m.Name == name }) {
			s.Members = append(s.Members, MemberStatus{Name: name, Role: RoleJoining, Up: name == n.cfg.Name})
		}
	}
	slices.SortStableFunc(s.Members, func(a, b MemberStatus) int { return cmp.Compare(a.Name, b.Name) })
	return s
}

func (r *replica) describeLocked(s *Status) {
	s.Role, s.Leader, s.Term = r.roleLocked(r.id), r.nameLocked(r.lead), r.term
	s.Committed, s.FeatureLevel = r.safe.Load(), r.state.Membership.Level
	switch {
	case r.leading != nil:
		s.Members = r.leading.membersLocked()
	case r.lead != 0 && r.view.from == r.lead:
		s.Members = slices.Clone(r.view.members)
		for i := range s.Members { // this node may have seen a connection close since
			m := &s.Members[i]
			for _, p := range r.peers {
				if p.id.String() == m.ID && p.connections == 0 && !p.heardAt.IsZero() {
					m.Up, m.CaughtUp = false, false
				}
			}
		}
	default:
		s.Members = r.heardLocked()
	}
	voters, good, others := 0, 0, 0
	for _, m := range s.Members {
		self := m.ID == r.id.String()
		if self && (r.leading != nil || r.view.from == r.lead) && r.lead != 0 {
			r.caughtUp = m.CaughtUp && m.Role != RoleLearner && (r.leading == nil || r.leading.leader != nil || r.caughtUp)
		}
		if m.Role == RoleLeader || m.Role == RoleFollower {
			voters++
			good += int(flag(m.CaughtUp, 1))
			others += int(flag(m.CaughtUp && !self, 1))
		}
	}
	if r.lead != 0 {
		s.MayFail = max(good-(voters/2+1), 0)
	}
	s.MayStop = others > voters/2 || s.Role == RoleLearner || s.Role == RoleJoining
	switch {
	case r.lead == 0 && time.Since(r.ledAt) > readyFor:
		s.Waiting = cmp.Or(s.Waiting, "there is no leader")
	case r.state.Origin == 0:
		s.Waiting = cmp.Or(s.Waiting, "a copy of the leader's data folder is on its way")
	case r.state.Membership.Unproven:
		s.Waiting = "the other nodes of the new cluster are joining"
	case !r.caughtUp:
		s.Waiting = "this node is catching up"
	default:
		s.Ready, s.Waiting = true, ""
	}
}
