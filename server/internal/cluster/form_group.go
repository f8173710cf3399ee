package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

// errUnseated ends a replica that has neither data nor a seat.
var errUnseated = errors.New("this node has no seat in the group")

// HasLeft reports whether an error of Start or Stop says that the group does without this replica, so that [Discard] may delete it.
func HasLeft(err error) bool { return errors.Is(err, errRemoved) || errors.Is(err, errUnseated) }

// formGroup is form for a group above 0. The node asks others only if it has a reason, because many groups may be waiting at once.
func (n *Node) formGroup(hasData bool) (*memberState, error) {
	for began := time.Now(); ; {
		n.mu.Lock()
		layout, announced := n.mu.layout, n.mu.announced
		n.mu.Unlock()
		place, pause := layout.Place(n.cfg.Group), time.Second
		p := plan{waiting: "the group has no leader that could admit this node"}
		switch {
		case place.Seats == nil:
			p.waiting = "the cluster has not placed this group yet"
		case !hasData && !slices.Contains(place.Seats, n.cfg.Name):
			return nil, errUnseated
		case hasData || announced != "" || place.Cluster == "" && place.Seats[0] == n.cfg.Name:
			if !hasData && announced != "" && !n.awaitTurn(n.ctx) {
				return nil, context.Cause(n.ctx)
			}
			own := n.greeting(forProbe)
			p = decideGroup(n.cfg.Name, &own, n.probeSome(n.others(!hasData), ""), layout)
			if time.Since(began) < 10*time.Second {
				pause = probePause
			}
		case place.Cluster != "":
			p.waiting += "; if most of its replicas are lost for good, see " + n.recoverCommand()
		}
		switch {
		case p.refusal != nil:
			return nil, p.refusal
		case p.join != "":
			return &memberState{Cluster: p.join, ID: newID(), Name: n.cfg.Name}, nil
		case p.found:
			s := &memberState{Cluster: newID().String(), ID: newID(), Name: n.cfg.Name, Term: baseTerm}
			s.Membership = membership{Members: []member{{s.ID, s.Name, true}}, Level: n.cfg.level, Unproven: !hasData && len(place.Seats) > 1}
			if n.claim(layout, s.Cluster) {
				n.logger.Info("founding a group", "cluster", s.Cluster, "with_data", hasData)
				return s, nil
			}
		case time.Since(began) > settleTime:
			n.setWaiting(p.waiting)
		}
		n.endTurn()
		select {
		case <-n.ctx.Done():
			return nil, context.Cause(n.ctx)
		case <-n.guided:
		case <-time.After(pause):
		}
	}
}

// claim makes the node answer as a member, unless the layout has changed: a later one may name another founder, who has asked already.
func (n *Node) claim(layout *Layout, cluster string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.mu.layout.Version() != layout.Index {
		return false
	}
	n.mu.cluster, n.mu.founded = cluster, true
	return true
}

// decideGroup applies the rules of decide to a group above 0. All nodes must have the same layout, so that they agree on the founder.
func decideGroup(name string, own *greeting, answers []answer, layout *Layout) plan {
	place := layout.Place(own.Group)
	own.Peers = place.Seats
	for i := range answers {
		a := &answers[i]
		a.Peers, a.Leads = own.Peers, a.Leads && (place.Cluster == "" || place.Cluster == a.Cluster)
		if a.err == nil && !a.Member && a.Layout != layout.Index {
			a.err = errors.New("it has another layout of groups")
		}
	}
	p := decide(name, own, answers)
	if p.found && (len(answers) < len(layout.Nodes)-1 || place.Cluster != "" && !own.HasData) {
		return plan{waiting: "the group has no leader that could admit this node"}
	}
	return p
}

// others returns the nodes to probe. With leaderOnly that is the announced leader, if there is one.
func (n *Node) others(leaderOnly bool) []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	switch {
	case n.cfg.Group == 0 || n.mu.layout == nil:
		return n.cfg.Peers.toProbe()
	case leaderOnly && n.mu.announced != "":
		return []string{n.mu.announced}
	case n.mu.layout.Leaving != "": // it may still be a member
		return append(slices.Clip(n.mu.layout.Nodes), n.mu.layout.Leaving)
	}
	return n.mu.layout.Nodes
}

// lacks reports whether a greeting's membership is later than the replica's, and does not have it.
func (r *replica) lacks(theirs *greeting) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	_, member := r.state.Membership.find(r.id)
	return member && theirs.Changed > r.state.Membership.index() && !slices.Contains(theirs.IDs, r.id)
}

// Decline answers for a group of which this node has neither a replica nor files, and closes the connection.
func (in *Incoming) Decline(ctx context.Context, layout *Layout) {
	in.answer(ctx, &greeting{Group: in.Group(), Layout: layout.Version()})
	in.conn.close()
}

// newsGroup is the group in the greeting of a connection for news.
const newsGroup = -1

// News is a connection on which one node tells another of the groups that it leads.
type News struct{ conn *conn }

// DialNews asks a peer for its news. The connection is closed when ctx ends.
func DialNews(ctx context.Context, cfg *Config, peer string) (*News, error) {
	raw, err := cfg.Dial(ctx, peer)
	if err != nil {
		return nil, err
	}
	news := &News{newConn(ctx, raw)}
	if err := news.Send(greeting{Group: newsGroup}); err != nil {
		news.Close()
		return nil, fmt.Errorf("no greeting: %w", err)
	}
	return news, nil
}

// News returns the connection if the peer asks for news, and otherwise nil. It is closed when ctx ends.
func (in *Incoming) News(ctx context.Context) *News {
	if in.Group() != newsGroup {
		return nil
	}
	return &News{newConn(ctx, in.conn.Conn)}
}

// Send writes a value as JSON.
func (n *News) Send(v any) error {
	defer time.AfterFunc(greetingTimeout, func() { n.conn.Close() }).Stop()
	return n.conn.writeJSON(v)
}

// Receive reads a value. It closes the connection if none arrives in time.
func (n *News) Receive(v any, timeout time.Duration) error {
	defer time.AfterFunc(timeout, func() { n.conn.Close() }).Stop()
	return n.conn.readJSON(v)
}

// Close closes the connection.
func (n *News) Close() { n.conn.close() }
