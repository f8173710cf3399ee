package cluster

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"time"

	"go.etcd.io/raft/v3/tracker"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/cluster/follower"
	"github.com/millrace-mq/millrace/server/internal/group"
)

// report is what each member tells the others regularly.
type report struct {
	Version  string            `json:"version"`
	Level    int               `json:"level"`
	DiskFree uint64            `json:"disk_free"`
	DiskFull bool              `json:"disk_full,omitempty"`
	LogBytes int64             `json:"log_bytes,omitempty"` // when DiskFree was measured
	Unfit    bool              `json:"unfit,omitempty"`     // to lead, because it is stopping or damaged
	Stopping bool              `json:"stopping,omitempty"`
	Settings map[string]string `json:"settings,omitempty"`
	// Started is when the replica started, in ms since 1970 by its machine's clock.
	Started int64 `json:"started,omitempty"`
	// Unreachable says why the sender cannot connect to some members.
	Unreachable map[memberID]string `json:"unreachable,omitempty"`
	// Up has the members that are up for the sender.
	Up []memberID `json:"up,omitempty"`
	// RelayFaults is the sender's [Config.RelayFaults].
	RelayFaults map[string]string `json:"relay_faults,omitempty"`
	// Busy says that the sender is receiving or storing entries.
	Busy    bool          `json:"busy,omitempty"`
	Penalty penalty       `json:"penalty,omitempty"`
	Erasing group.Erasing `json:"erasing,omitzero"`
	// Members is the leader's view. The others send none.
	Members []api.MemberStatus `json:"members,omitempty"`
	// SendsFrom is the first record that the leader's followers or its continuous backup still need. The others send none.
	SendsFrom segment.LSN `json:"sends_from,omitempty"`
}

// leaderView is the last report of a leader.
type leaderView struct {
	from      memberID
	members   []api.MemberStatus
	sendsFrom segment.LSN
}

const (
	reportEvery  = 500 * time.Millisecond
	measureEvery = time.Second
	// settleTime is how long the nodes may take to connect to one that has started.
	settleTime = 3 * time.Second
)

// measure keeps r.own up to date. It has a goroutine of its own, because a hung disk may block the question for its free space.
func (r *replica) measure() {
	for ok := true; ok; ok = r.rest(measureEvery) {
		settings := r.cfg.Hub.readSettings(r.cfg)
		own := report{Version: r.cfg.Version, Level: r.cfg.level, Settings: *settings}
		free, err := r.cfg.Follower.Disk.Free(r.node.folder.join(logDir))
		if err != nil { // a node without data has no log yet
			free, err = r.cfg.Follower.Disk.Free(r.node.folder.path)
		}
		own.DiskFree, own.DiskFull = free, err == nil && free < r.cfg.DiskFree()
		keep := r.keepFree()
		r.mu.Lock()
		if o := r.opening; o != nil && o.log != nil {
			own.LogBytes = o.log.TotalsFrom(0).Bytes
		}
		r.own, r.settings = own, settings
		if o := r.opening; o != nil && o.follower != nil {
			o.log.SetKeepFree(keep) // the limit may have been reloaded
		}
		r.mu.Unlock()
		r.node.useFollower((*follower.Follower).CheckPressure)
	}
}

// ownLocked returns this node's report, without the members.
func (r *replica) ownLocked() report {
	own := r.own
	own.Started, own.Erasing = r.started.UnixMilli(), r.erasingLocked()
	own.Stopping = r.leaving || r.node.stopping.Load()
	own.DiskFull, own.Unfit = own.DiskFull || r.stalled, own.Stopping || r.damage != nil
	if r.cfg.RelayFaults != nil {
		own.RelayFaults = r.cfg.RelayFaults()
	}
	return own
}

// reportLocked sends this node's report. A leader also acts on those that it has.
func (r *replica) reportLocked() {
	r.repairLocked()
	r.dropIncomingLocked()
	own := r.ownLocked()
	own.Unreachable, own.Busy = r.notePeersLocked(), r.busyLocked()
	for _, m := range r.state.Membership.Members {
		if r.upLocked(r.peers[m.ID]) {
			own.Up = append(own.Up, m.ID)
		}
	}
	if o := r.leading; o != nil {
		o.pastCommits = [2]uint64{r.raft.Commit(), o.pastCommits[0]}
		o.noteProgressLocked()
		own.Members, own.SendsFrom = o.membersLocked(), o.sendsFromLocked()
		o.noteRoomLocked()
		o.checkFitLocked()
		o.checkServesLocked()
		chans.Signal(o.wakeManager)
	}
	own.Penalty = penaltyFor(r.gaveWayAt) // the checks above may have raised it
	r.sendReportLocked(&own)
}

// sendReportLocked sends a report to all members. The settings are most of it, so a peer that has them gets the rest on the trunk.
func (r *replica) sendReportLocked(own *report) {
	var whole, brief []byte
	for _, m := range r.state.Membership.Members {
		if m.ID == r.id {
			continue
		}
		p := r.peerLocked(m.ID, m.Name)
		now := told{p.sharing.Load(), r.settings}
		if p.told == now && r.sharesLocked(p) {
			if brief == nil {
				rest := *own
				rest.Settings = nil
				brief, _ = json.Marshal(&rest) // a plain struct
			}
			if r.shareLocked(p, frameReport, brief) {
				continue
			}
		}
		if whole == nil {
			whole = jsonFrame(frameReport, own)
		}
		if p.send(whole) {
			p.told = now
		}
	}
}

// notePeersLocked logs the members that have come up or gone down, and returns why some cannot be reached.
func (r *replica) notePeersLocked() (unreachable map[memberID]string) {
	unreachable = make(map[memberID]string)
	for id, p := range r.peers {
		if p.unreachable != nil {
			unreachable[id] = p.unreachable.Error()
		}
		up := r.upLocked(p)
		if up == p.up && (!p.since.IsZero() || time.Since(r.started) < settleTime) {
			continue
		}
		if p.up, p.since = up, time.Now(); r.cfg.Group > 0 { // group 0 has all nodes, and logs them
			continue
		}
		if up {
			r.logger.Info("a node is up", "node", p.name)
		} else {
			r.logger.Warn("a node is down", "node", p.name, "why", cmp.Or(unreachable[id], "nothing arrives from it"))
		}
	}
	return unreachable
}

// whyUnreachableLocked explains why a node that runs cannot be reached by the leader or by another member, or returns "". An election may
// need every connection between the voters.
func (r *replica) whyUnreachableLocked(p *peer) string {
	if p.unreachable != nil && p.connections > 0 {
		return fmt.Sprintf("%s cannot connect to it: %v", r.cfg.Name, p.unreachable)
	}
	for _, m := range r.state.Membership.Members {
		if other := r.peers[m.ID]; p.up && time.Since(p.since) > settleTime && r.upLocked(other) && other.report.Unreachable[p.id] != "" {
			return fmt.Sprintf("%s cannot connect to it: %s", m.Name, other.report.Unreachable[p.id])
		}
	}
	return ""
}

func (r *replica) receiveReportLocked(p *peer, got *report) {
	p.heardAt, p.report = time.Now(), *got
	if got.Members != nil && p.id == r.leaderLocked() {
		r.view = leaderView{p.id, got.Members, got.SendsFrom}
		r.caughtUp = slices.ContainsFunc(got.Members, func(m api.MemberStatus) bool { return m.ID == r.id.String() && m.Votes() && m.CaughtUp })
		if r.caughtUp {
			r.readiness.caughtUpAt = p.heardAt
		}
		if r.damage != nil && spareVoters(r.viewLocked(), r.id.String()) >= 0 {
			r.cancel(&damageError{error: r.damage, usable: true})
		}
	}
}

// noteRoomLocked sums up the other voters' disks for the broker.
func (o *opening) noteRoomLocked() {
	r, disks := o.replica, group.Disks{}
	hasRoom := func(m member) bool {
		p := r.peers[m.ID]
		if m.ID == r.id || !r.upLocked(p) || p.report.Level == 0 {
			return m.ID == r.id || r.upLocked(p)
		}
		return !p.report.DiskFull
	}
	for _, m := range r.state.Membership.Members {
		switch p := r.peers[m.ID]; {
		case !m.Voter || m.ID == r.id:
		case !r.upLocked(p):
			disks.Down++
		case p.report.Level == 0: // it has not measured its disk yet
			disks.Up = append(disks.Up, group.Disk{Node: m.Name, Free: math.MaxUint64})
		default:
			disks.Up = append(disks.Up, group.Disk{Node: m.Name, Free: p.report.DiskFree, Log: p.report.LogBytes})
		}
	}
	anyFull := slices.ContainsFunc(r.state.Membership.Members, func(m member) bool { return r.upLocked(r.peers[m.ID]) && r.peers[m.ID].report.DiskFull })
	full := r.state.Membership.spare(hasRoom) < 0 && anyFull
	o.disks.Store(&disks)
	if o.full.Swap(full) != full {
		r.notifyLeased = true
	}
}

func (r *replica) upLocked(p *peer) bool {
	return p != nil && p.connections > 0 && p.unreachable == nil && time.Since(p.heardAt) < 2*reportEvery+2*r.cfg.ElectionTimeout
}

// conditionsLocked returns the members' conditions as of now. A member has caught up if it has what was committed about a second ago.
func (o *opening) conditionsLocked() func(memberID) condition {
	r, all := o.replica, make(map[memberID]condition)
	if o == r.leading {
		for raw, progress := range r.raft.Progress {
			if p := r.peers[memberID(raw)]; r.upLocked(p) {
				caughtUp := progress.Match >= max(o.pastCommits[1], 1) && progress.State != tracker.StateSnapshot
				all[p.id] = condition{up: true, caughtUp: caughtUp, level: p.report.Level}
			}
		}
	}
	all[r.id] = condition{up: true, caughtUp: true, level: r.cfg.level}
	return func(id memberID) condition { return all[id] }
}

// membersLocked returns the leader's view of the members.
func (o *opening) membersLocked() []api.MemberStatus {
	r, of := o.replica, o.conditionsLocked()
	all := r.heardLocked()
	for i, m := range r.state.Membership.Members {
		all[i].CaughtUp = of(m.ID).caughtUp
		if all[i].Receiving = o.sendsCopyLocked(m.ID); all[i].Receiving {
			all[i].BytesLeft = o.senders[m.ID].unsent.Load()
		}
		if m.ID == r.id {
			all[i].Stalled = o.whyStalledLocked()
		}
		if p := r.peers[m.ID]; p != nil {
			all[i].Unreachable = r.whyUnreachableLocked(p)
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
func (r *replica) heardLocked() (all []api.MemberStatus) {
	for _, m := range r.state.Membership.Members {
		s, told := api.MemberStatus{Name: m.Name, ID: m.ID.String(), Role: r.roleLocked(m.ID), Up: m.ID == r.id}, r.ownLocked()
		if m.ID != r.id {
			p := r.peers[m.ID]
			s.Up, told = r.upLocked(p), cmp.Or(p, new(peer)).report
		}
		s.Version, s.DiskFree, s.DiskFull = told.Version, told.DiskFree, told.DiskFull
		if s.Up {
			s.Stopping = told.Stopping
			s.RelayFault = r.relayFaultLocked(told.RelayFaults)
		}
		all = append(all, s)
	}
	return all
}

// relayFaultLocked describes the first of a node's relay faults. It skips members that are down, since that is the cause.
func (r *replica) relayFaultLocked(faults map[string]string) string {
	for _, m := range r.state.Membership.Members {
		if why := faults[m.Name]; why != "" && (m.ID == r.id || r.upLocked(r.peers[m.ID])) {
			return fmt.Sprintf("cannot relay clients to %s: %s", m.Name, why)
		}
	}
	return ""
}

func (r *replica) roleLocked(id memberID) api.Role {
	switch m, ok := r.state.Membership.find(id); {
	case !ok:
		return api.RoleJoining
	case id == r.leaderLocked():
		return api.RoleLeader
	case m.Voter:
		return api.RoleFollower
	}
	return api.RoleLearner
}
