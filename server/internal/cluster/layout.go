package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"slices"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/server/internal/cluster/consensus"
)

// Layout says which nodes keep each group. It is part of group 0's membership, so it is committed, every node has it in its member file,
// and it is known without a leader. A cluster with one group has none. A layout that a node has returned must not be changed.
type Layout struct {
	// Index is that of the entry that has set the layout.
	Index uint64
	// Nodes has the sorted names of the nodes that may have seats. Leaving is a node that is being removed, and is not among them.
	Nodes   []string
	Leaving string
	Groups  []Place
	// Recovered has the new ids of the groups that were last founded again, newest first.
	Recovered []string
}

// ErrLeaving says that a node's removal is committed as [Layout.Leaving], but has not finished.
var ErrLeaving = errors.New("the node's replicas are still being copied")

// Place is one group's part of a layout.
type Place struct {
	// Seats has the nodes that should vote, with the preferred leader first.
	Seats []string
	// Cluster is the group's random id. It is empty until the group has formed, and always for group 0.
	Cluster string
}

// storedLayout has each name only once, so that the largest layout fits in the member file.
type storedLayout struct {
	Index     uint64   `json:"index,omitempty"`
	Nodes     []string `json:"nodes"`
	Leaving   string   `json:"leaving,omitempty"`
	Seats     [][]int  `json:"seats"`
	Clusters  []string `json:"clusters"`
	Recovered []string `json:"recovered,omitempty"`
}

// MarshalJSON implements json.Marshaler.
func (l *Layout) MarshalJSON() ([]byte, error) {
	stored := storedLayout{Index: l.Index, Nodes: l.Nodes, Leaving: l.Leaving, Recovered: l.Recovered}
	for _, p := range l.Groups {
		var seats []int
		for _, name := range p.Seats {
			seats = append(seats, slices.Index(l.Nodes, name))
		}
		stored.Seats, stored.Clusters = append(stored.Seats, seats), append(stored.Clusters, p.Cluster)
	}
	return json.Marshal(stored)
}

var errLayout = errors.New("malformed layout of groups")

// UnmarshalJSON implements json.Unmarshaler.
func (l *Layout) UnmarshalJSON(text []byte) error {
	var stored storedLayout
	if json.Unmarshal(text, &stored) != nil || len(stored.Seats) == 0 || len(stored.Seats) != len(stored.Clusters) {
		return errLayout
	}
	*l = Layout{Index: stored.Index, Nodes: stored.Nodes, Leaving: stored.Leaving, Recovered: stored.Recovered}
	for g, seats := range stored.Seats {
		if len(seats) == 0 || slices.Min(seats) < 0 || slices.Max(seats) >= len(l.Nodes) {
			return errLayout
		}
		p := Place{Cluster: stored.Clusters[g]}
		for _, i := range seats {
			p.Seats = append(p.Seats, l.Nodes[i])
		}
		l.Groups = append(l.Groups, p)
	}
	return nil
}

// Count returns the number of groups, which is 1 for nil.
func (l *Layout) Count() int {
	if l == nil {
		return 1
	}
	return len(l.Groups)
}

// Place returns a group's place, which is zero if the layout is nil or lacks the group.
func (l *Layout) Place(group int) Place {
	if l == nil || group >= len(l.Groups) {
		return Place{}
	}
	return l.Groups[group]
}

// SetCluster notes a group's id. If the group had another one, it was recovered.
func (l *Layout) SetCluster(group int, id string) {
	const kept = 15
	if before := l.Groups[group].Cluster; before != "" && before != id {
		l.Recovered = append([]string{id}, l.Recovered[:min(len(l.Recovered), kept)]...)
	}
	l.Groups[group].Cluster = id
}

// Lines returns the ids of a cluster's unbroken histories, newest first. The recovery of any group begins a new one, because that group may
// assign record numbers again.
func (l *Layout) Lines(cluster string) []string {
	if l == nil {
		return []string{cluster}
	}
	return append(slices.Clone(l.Recovered), cluster)
}

// Version returns Index, or 0 for nil.
func (l *Layout) Version() uint64 {
	if l == nil {
		return 0
	}
	return l.Index
}

// Layout returns the latest layout that the node knows, or nil.
func (n *Node) Layout() *Layout {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.mu.layout
}

// SetLayout replaces the layout whose index is next.Index. It must be called on the leader of group 0.
func (n *Node) SetLayout(next *Layout) error {
	o, err := n.leadership()
	if err != nil {
		return err
	}
	text, err := json.Marshal(next)
	if err == nil {
		err = json.Unmarshal(text, new(Layout))
	}
	if err != nil {
		return err
	}
	return o.change(func() (change, error) {
		if o.replica.state.Membership.Layout.Version() != next.Index {
			return change{}, refuse("the layout of groups has changed meanwhile; try again")
		}
		return change{Op: opLayout, layout: next}, nil
	})
}

// Guide tells a replica of a group above 0 the layout, and the leader that has announced itself, or "".
func (n *Node) Guide(layout *Layout, leader string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if layout != n.mu.layout || leader != n.mu.announced {
		n.mu.layout, n.mu.announced = layout, leader
		chans.Signal(n.guided)
	}
}

// noteLayout publishes the layout of group 0's membership.
func (n *Node) noteLayout(layout *Layout) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.cfg.Group == 0 && layout != nil {
		n.mu.layout = layout
	}
	n.cfg.Changed()
}

// seats returns the nodes that should vote in this group. It is nil if all should, or if the layout is not known yet.
func (n *Node) seats() []string { return n.Layout().Place(n.cfg.Group).Seats }

// Starts returns a value for each other member that changes when that member restarts. It is negative while the member is down or stopping.
func (n *Node) Starts() map[string]int64 {
	r, starts := n.replica(), make(map[string]int64)
	if r == nil {
		return starts
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, m := range r.state.Membership.Members {
		if p := r.peers[m.ID]; r.upLocked(p) && !p.report.Unfit {
			starts[m.Name] = p.report.Started
		} else if m.ID != r.id {
			starts[m.Name] = -1
		}
	}
	return starts
}

// favour lets the preferred leader call the first election after a start, before the others' timeouts end.
func (r *replica) favour() {
	wait := r.cfg.ElectionTimeout // before its restart this node may have renewed a lease
	for range 4 * consensus.ElectionTicks {
		if !chans.Sleep(r.ctx, wait) {
			return
		}
		r.mu.Lock()
		self, _ := r.state.Membership.find(r.id)
		seats := r.node.seats()
		due := r.leaderLocked() == 0 && r.ledAt.IsZero() && self.Voter && len(seats) > 0 && seats[0] == r.cfg.Name
		if due {
			r.raft.Campaign()
		}
		r.unlock()
		if !due {
			return
		}
		wait = r.tickLength()
	}
}

// awaitTurn waits until the node may get another first copy of a group, and notes that it does.
func (n *Node) awaitTurn(ctx context.Context) bool {
	if n.cfg.Joins == nil {
		return true
	}
	select {
	case n.cfg.Joins <- struct{}{}:
		n.hasTurn = true
	case <-ctx.Done():
	}
	return n.hasTurn
}

func (n *Node) endTurn() {
	if n.hasTurn {
		n.hasTurn = false
		<-n.cfg.Joins
	}
}
