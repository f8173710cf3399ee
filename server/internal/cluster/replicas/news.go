package replicas

import (
	"cmp"
	"reflect"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/server/internal/cluster"
	"github.com/millrace-mq/millrace/server/internal/cluster/consensus"
)

// bulletin is the state that a node broadcasts. It is sent when it changes, and is valid until its connection breaks or times out.
type bulletin struct {
	Cluster string `json:"cluster"` // group 0's id
	// Asks is the node's Config.Groups, and Holds its Set.holds.
	Asks  int                  `json:"asks"`
	Holds int                  `json:"holds"`
	Leads map[int]announcement `json:"leads,omitempty"`
	// Keeps has the groups above 0 of which the node has a copy.
	Keeps []int `json:"keeps,omitempty"`
	// Misses has the groups whose leaders the node has not known for a while. StandsIn answers that: the node is ready and knows all leaders.
	Misses   []int `json:"misses,omitempty"`
	StandsIn bool  `json:"stands_in,omitempty"`
	// Addresses are the node's Config.Addresses.
	Addresses map[string]string `json:"addresses,omitempty"`
}

// isNewsAfter reports whether two bulletins differ in more than the progress of logs. Either may be nil.
func (b *bulletin) isNewsAfter(earlier *bulletin) bool {
	return b == nil || earlier == nil || !reflect.DeepEqual(b.withoutProgress(), earlier.withoutProgress())
}

func (b *bulletin) withoutProgress() bulletin {
	rest := *b
	rest.Leads = make(map[int]announcement, len(b.Leads))
	for group, a := range b.Leads {
		a.Committed, a.Members = 0, slices.Clone(a.Members)
		for i := range a.Members {
			a.Members[i].Lag, a.Members[i].BytesLeft = 0, 0
		}
		rest.Leads[group] = a
	}
	return rest
}

// announcement is a leader's view of a group above 0.
type announcement struct {
	api.GroupStatus
	Cluster string `json:"cluster"`
	Formed  bool   `json:"formed"`
}

const (
	// heartbeatInterval is the time between two heartbeats, and between two checks of the groups that a node leads.
	heartbeatInterval = time.Second
	// bulletinTimeout is how long a bulletin stays valid without a heartbeat.
	bulletinTimeout = heartbeatInterval + consensus.SilenceTimeout
)

// run is the set's goroutine. It does nothing before there is a sign of several groups.
func (s *Set) run() {
	for s.first.Layout() == nil && max(s.cfg.Groups, s.holds) == 1 && !s.wasAsked() {
		if !chans.Await(s.ctx, s.wake) {
			return
		}
	}
	s.workers.Go(s.steward)
	ticker := time.NewTicker(heartbeatInterval)
	defer ticker.Stop()
	for ticked := true; ; {
		peers, changed := s.cfg.Node.Peers.Watch()
		s.listenTo(peers)
		s.refresh(ticked)
		ticked = false
		select {
		case <-changed:
		case <-s.wake:
		case <-ticker.C:
			ticked = true
		case <-s.ctx.Done():
			return
		}
	}
}

// listenTo starts to receive the bulletins of the peers that are new.
func (s *Set) listenTo(peers []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, peer := range peers {
		if peer == s.cfg.Node.Name || s.mu.redial[peer] != nil {
			continue
		}
		redial := make(chan struct{}, 1)
		s.mu.redial[peer] = redial
		s.workers.Go(func() {
			s.receiveBulletins(peer, redial)
			s.mu.Lock()
			defer s.mu.Unlock()
			delete(s.mu.redial, peer)
		})
	}
}

func (s *Set) wasAsked() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.asked
}

// refresh starts the replicas that the layout asks for, finds the leaders, and revises this node's bulletin. Mere progress waits for a
// tick: under load it changes all the time, and each bulletin would provoke one from every other node.
func (s *Set) refresh(ticked bool) {
	own := &bulletin{Cluster: s.first.ClusterID(), Asks: s.cfg.Groups, Holds: s.holds, Leads: make(map[int]announcement), StandsIn: s.standsIn()}
	s.mu.Lock()
	defer s.mu.Unlock()
	layout := s.first.Layout()
	if layout.Count() > s.mu.layout.Count() {
		s.mu.grown = time.Now()
	}
	s.mu.layout = layout
	s.mu.stability.observe(s.first.Starts(), time.Now())
	for group := range s.mu.groups {
		g, place := &s.mu.groups[group], s.mu.layout.Place(group)
		if group > 0 && slices.Contains(place.Seats, s.cfg.Node.Name) {
			s.hostLocked(group)
		}
		if group > 0 && g.node != nil && g.node.ClusterID() != "" {
			own.Keeps = append(own.Keeps, group)
		}
		if g.node != nil && place.Seats != nil {
			g.backoff.observe(place.Seats[0], g.node.Standing().Leader, s.cfg.RebalanceAfter, time.Now())
		}
		if g.node == nil || g.node.Standing().Leader != s.cfg.Node.Name {
			g.healthySince = time.Time{}
			continue
		}
		status := g.node.Status()
		s.rebalanceLocked(group, &status)
		if group > 0 && status.Role == api.RoleLeader {
			a := announcement{GroupStatus: summary(group, &status), Cluster: status.Cluster, Formed: status.Ready}
			for i := range a.Members {
				a.Members[i].DiskFree = 0 // it changes all the time, and group 0 reports it
			}
			own.Leads[group] = a
		}
	}
	own.Misses, own.Addresses = s.noteMissedLocked(), s.cfg.Addresses
	if !reflect.DeepEqual(own, s.mu.own) && (ticked || own.isNewsAfter(s.mu.own)) {
		close(s.mu.revised)
		s.mu.own, s.mu.revised = own, make(chan struct{})
	}
	for group := 1; group < len(s.mu.groups); group++ {
		s.findLeaderLocked(group)
		if node := s.mu.groups[group].node; node != nil {
			a, _ := s.announcedLocked(group)
			node.Guide(s.mu.layout, a.Leader)
		}
	}
	close(s.mu.refreshed)
	s.mu.refreshed = make(chan struct{})
	chans.Signal(s.wakeSteward)
}

// rebalanceLocked returns the leadership of a group that this node leads to the preferred node, when that is due.
func (s *Set) rebalanceLocked(group int, status *api.ClusterStatus) {
	g, seats := &s.mu.groups[group], s.mu.layout.Place(group).Seats
	if seats == nil || !slices.ContainsFunc(status.Members, func(m api.MemberStatus) bool {
		return m.Name == seats[0] && m.Role == api.RoleFollower && m.CaughtUp && !m.DiskFull && m.Unreachable == ""
	}) {
		g.healthySince = time.Time{}
		return
	}
	g.healthySince = cmp.Or(g.healthySince, time.Now())
	after := s.cfg.RebalanceAfter
	due := after > 0 && g.backoff.allows(time.Since(g.healthySince), after) && s.mu.stability.isStable(after, time.Now())
	if (due || g.node.Standing().Founded) && g.node.Yield(seats[0], due && time.Since(g.healthySince)/after >= faultWait) {
		g.healthySince = time.Time{}
	}
}

// AddressesOf returns the [Config.Addresses] of a node. ok is false unless the node is heard from.
func (s *Set) AddressesOf(node string) (addresses map[string]string, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if b := s.mu.heard[node]; b != nil {
		return b.Addresses, true
	}
	return s.cfg.Addresses, node == s.cfg.Node.Name
}

// Running returns the sorted names of this node and of the others in its cluster that are heard from. With one group, no others are.
func (s *Set) Running() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	names := []string{s.cfg.Node.Name}
	for name, b := range s.mu.heard {
		if b.Cluster == s.mu.own.Cluster {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// bulletinsLocked yields this node's bulletin, and those of the other nodes of its cluster.
func (s *Set) bulletinsLocked(yield func(*bulletin) bool) {
	if !yield(s.mu.own) {
		return
	}
	for _, b := range s.mu.heard {
		if b.Cluster == s.mu.own.Cluster && !yield(b) {
			return
		}
	}
}

// announcedLocked returns the announcement with the latest term. One with another id than the layout's comes from a recovery, and counts
// only if there is no other.
func (s *Set) announcedLocked(group int) (best announcement, ok bool) {
	id := s.mu.layout.Place(group).Cluster
	for b := range s.bulletinsLocked {
		a, leads := b.Leads[group]
		if leads && (!ok || a.Cluster == best.Cluster && a.Term > best.Term || a.Cluster == id && best.Cluster != id) {
			best, ok = a, true
		}
	}
	return best, ok
}

// findLeaderLocked updates the leader of a group above 0, from this node's replica or from an announcement of a later term.
func (s *Set) findLeaderLocked(group int) {
	g := &s.mu.groups[group]
	a, _ := s.announcedLocked(group)
	if a.Leader == s.cfg.Node.Name { // the local replica is more up to date
		a = announcement{}
	}
	if g.node != nil {
		if own := g.node.Standing(); own.Leader != "" && own.Term >= a.Term {
			a.Leader, a.Term = own.Leader, own.Term
		}
	}
	if a.Leader != g.leader || a.Term != g.term {
		close(g.changed)
		g.leader, g.term, g.changed, g.known = a.Leader, a.Term, make(chan struct{}), true
	}
}

// sendBulletins sends this node's bulletins to a peer. A null is a heartbeat: the last bulletin is still valid.
func (s *Set) sendBulletins(peer string, news *cluster.News) {
	defer news.Close()
	s.mu.Lock()
	s.mu.asked = true
	redial := s.mu.redial[peer]
	s.mu.Unlock()
	chans.Signal(s.wake)
	chans.Signal(redial) // it may just have started
	for sent := (*bulletin)(nil); ; {
		s.mu.Lock()
		own, revised := s.mu.own, s.mu.revised
		s.mu.Unlock()
		next := own
		if own == sent || own.Asks == 0 {
			next = nil
		}
		if sent = own; news.Send(next) != nil {
			return
		}
		select {
		case <-revised:
		case <-time.After(heartbeatInterval - time.Since(s.started)%heartbeatInterval): // with the set's other timers
		case <-s.ctx.Done():
			return
		}
	}
}

// receiveBulletins reads a peer's bulletins, and dials again for as long as the peer is in the roster.
func (s *Set) receiveBulletins(peer string, redial <-chan struct{}) {
	note := func(b *bulletin) {
		s.mu.Lock()
		defer s.mu.Unlock()
		if b.isNewsAfter(s.mu.heard[peer]) {
			chans.Signal(s.wake)
		}
		if s.mu.heard[peer] = b; b == nil {
			delete(s.mu.heard, peer)
		}
	}
	for slices.Contains(s.cfg.Node.Peers.Names(), peer) {
		if news, err := cluster.DialNews(s.ctx, &s.cfg.Node, peer); err == nil {
			for b := (*bulletin)(nil); news.Receive(&b, bulletinTimeout) == nil; b = nil {
				if b != nil {
					note(b)
				}
			}
			news.Close()
			note(nil)
		}
		select {
		case <-redial:
		case <-time.After(heartbeatInterval):
		case <-s.ctx.Done():
			return
		}
	}
}
