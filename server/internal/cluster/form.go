package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
)

// answer is a peer's reply to a probe.
type answer struct {
	name string
	greeting
	err error
}

// plan is what a node that is not a member does next. If it neither founds nor joins nor refuses, it waits.
type plan struct {
	found   bool
	join    string // the cluster's id
	refusal error
	waiting string
}

// decide applies the rules for forming a cluster. No timeout ever founds one, because that is how one cluster becomes two.
func decide(name string, own *greeting, answers []answer) plan {
	var members, withData, obstacles []string
	var leader *answer
	if own.HasData {
		withData = []string{name}
	}
	for i, a := range answers {
		switch {
		case a.err != nil:
			obstacles = append(obstacles, fmt.Sprintf("%s does not answer (%v)", a.name, a.err))
			continue
		case a.Member:
			members = append(members, a.name)
		case a.HasData:
			withData = append(withData, a.name)
		}
		if !slices.Equal(a.Peers, own.Peers) {
			obstacles = append(obstacles, fmt.Sprintf("the peer lists differ: %s has %s, and this node has %s",
				a.name, strings.Join(a.Peers, ","), strings.Join(own.Peers, ",")))
		}
		if a.Leads && listsAgree(a.Peers, own.Peers) {
			leader = &answers[i]
		}
	}
	slices.Sort(withData)
	switch {
	case len(members) > 0 && own.HasData:
		return plan{refusal: fmt.Errorf("the data folder has data of its own, and %s already belongs to a cluster; nothing was changed. "+
			"To join that cluster, start this node with an empty folder", members[0])}
	case leader != nil && leader.Level > own.Level:
		return plan{refusal: errLevel(leader.Level, own.Level)}
	case leader != nil:
		return plan{join: leader.Cluster}
	case len(members) > 0:
		return plan{waiting: strings.Join(append([]string{"no leader of the cluster of " + members[0] + " admits this node yet"}, obstacles...), "; ")}
	case len(withData) > 1 && own.HasData:
		return plan{refusal: errTwoFolders(withData)}
	case len(withData) > 1:
		return plan{waiting: errTwoFolders(withData).Error()}
	case len(obstacles) > 0:
		return plan{waiting: "a new cluster needs all of its peers: " + strings.Join(obstacles, "; ")}
	}
	founder := append(withData, own.Peers[0])[0]
	return plan{found: founder == name, waiting: founder + " is about to found the cluster"}
}

func errTwoFolders(names []string) error {
	return fmt.Errorf("the data folders of %s both have data, and only one can begin a cluster; nothing was changed. "+
		"Start the others with empty folders", strings.Join(names, " and "))
}

func errLevel(level, known int) error {
	return fmt.Errorf("the cluster has feature level %d, and this version knows only %d; upgrade this node", level, known)
}

// probePause is the time between two rounds of probes.
const probePause = 200 * time.Millisecond

// form waits until this node may found a cluster or ask to join one, and returns the state that it begins with.
func (n *Node) form() (*memberState, error) {
	hasData, err := n.folder.hasData()
	if err != nil {
		return nil, err
	}
	n.mu.Lock()
	n.mu.hasData = hasData
	n.mu.Unlock()
	if n.cfg.Group > 0 {
		return n.formGroup(hasData)
	}
	for {
		own := n.greeting(forProbe)
		switch p := decide(n.cfg.Name, &own, n.probe("")); {
		case !slices.Equal(own.Peers, n.cfg.Peers.Listed()): // after a reload the answers may lack a peer
		case p.refusal != nil:
			return nil, p.refusal
		case p.join != "":
			n.logger.Info("joining the cluster", "cluster", p.join)
			return &memberState{Cluster: p.join, ID: newID(), Name: n.cfg.Name}, nil
		case p.found:
			s := &memberState{Cluster: newID().String(), ID: newID(), Name: n.cfg.Name, Term: baseTerm}
			s.Membership = membership{Members: []member{{s.ID, s.Name, true}}, Level: own.Level, Unproven: !hasData && len(own.Peers) > 1}
			n.logger.Info("founding a cluster", "cluster", s.Cluster, "with_data", hasData)
			return s, nil
		default:
			n.setWaiting(p.waiting)
		}
		if !chans.Sleep(n.ctx, probePause) {
			return nil, context.Cause(n.ctx)
		}
	}
}

// probe asks all peers what they are. The answer of the cluster's leader, or with "" of any, ends the wait for the others: a silent peer must
// not delay a join.
func (n *Node) probe(cluster string) []answer { return n.probeSome(n.others(false), cluster) }

func (n *Node) probeSome(names []string, cluster string) []answer {
	ctx, cancel := context.WithCancel(n.ctx)
	defer cancel()
	answers := make([]answer, 0, len(names))
	var asking sync.WaitGroup
	for _, name := range names {
		if name == n.cfg.Name {
			continue
		}
		answers = append(answers, answer{name: name})
		a := &answers[len(answers)-1]
		asking.Go(func() {
			var c *conn
			if c, a.greeting, a.err = n.dial(ctx, name, forProbe); a.err == nil {
				c.close()
			}
			if a.Leads && a.Cluster == cmp.Or(cluster, a.Cluster) && (n.cfg.Group > 0 || listsAgree(a.Peers, n.cfg.Peers.Listed())) {
				cancel()
			}
		})
	}
	asking.Wait()
	known := n.cfg.Peers.Names() // a node that was only mentioned counts only if it is a member
	return slices.DeleteFunc(answers, func(a answer) bool { return n.cfg.Group == 0 && !a.Member && !slices.Contains(known, a.name) })
}

// awaitRepair waits until the other members work without this one, which is damaged. Then it empties the folder. If the damage
// allows it, the node returns to the cluster instead when the others find no leader: one of them may be damaged too.
func (n *Node) awaitRepair(cluster string, damage *damageError) error {
	problem := "this node's data is damaged"
	if errors.Is(damage, errOutdated) {
		problem = "this node's data is out of date"
	}
	n.logger.Error(problem+"; it will get a new copy from the others", "error", damage)
	n.setWaiting(problem + ", and it waits until the others have a leader: " + damage.Error())
	// A leader that counted on this node needs two election timeouts to notice.
	for pause, start := 3*n.cfg.ElectionTimeout, time.Now(); chans.Sleep(n.ctx, pause); pause = probePause {
		if damage.repair != nil && damage.repair() {
			return nil
		}
		if slices.ContainsFunc(n.probe(cluster), func(a answer) bool { return a.Leads && (a.Cluster == cluster || cluster == "") }) {
			if errors.Is(damage, errOutdated) { // the space is needed, and the files that can be reused are linked in incomingLog
				if err := n.folder.setAside(); err != nil {
					return err
				}
				return os.RemoveAll(n.folder.join(damagedDir))
			}
			n.logger.Warn("the damaged files are set aside; delete them when they are no longer of interest", "in", n.folder.join(damagedDir))
			return n.folder.setAside()
		}
		if damage.usable && time.Since(start) > 10*n.cfg.ElectionTimeout {
			return nil
		}
	}
	return context.Cause(n.ctx)
}

// errStartOver ends a replica that has to begin again from what its folder holds.
var errStartOver = errors.New("the replica starts over")

// watch probes the peers while the replica has no leader or no data. The probes of a node without data ask the leader to add it.
func (r *replica) watch() {
	for leaderless := time.Now(); ; {
		r.mu.Lock()
		if self, _ := r.state.Membership.find(r.id); !self.Voter && r.leaderLocked() != 0 && !r.upLocked(r.peers[r.leaderLocked()]) && !r.raft.AwaitsLeader(time.Now()) {
			r.raft.ForgetLeader()
		}
		empty, led := r.state.Origin == 0, r.leaderLocked() != 0
		r.unlock()
		switch patience := 4 * r.cfg.ElectionTimeout; {
		case led:
			leaderless = time.Now()
		case empty && time.Since(leaderless) > 4*patience: // the cluster may be gone
			r.cancel(errStartOver)
		case empty || time.Since(leaderless) > patience:
			answers := r.node.probeSome(r.node.others(empty), r.cluster)
			if empty && slices.ContainsFunc(answers, r.mayBeAddedBy) {
				leaderless = time.Now() // a leader with a slow disk takes long to add a member
			}
			r.explain(answers, empty)
		}
		pause := time.Second
		if empty {
			pause = probePause
		}
		if !r.rest(pause) {
			return
		}
	}
}

// mayBeAddedBy reports whether an answer comes from a leader that will add this replica. Its seat may have moved since it started.
func (r *replica) mayBeAddedBy(a answer) bool {
	if !a.Leads || a.Cluster != r.cluster {
		return false
	}
	if r.cfg.Group > 0 {
		return slices.Contains(r.node.seats(), r.cfg.Name)
	}
	return listsAgree(a.Peers, r.cfg.Peers.Listed())
}

// explain finds out from the peers' answers why this replica has no leader.
func (r *replica) explain(answers []answer, empty bool) {
	reasons, emptied := []string{"there is no leader"}, 0
	for _, a := range answers {
		switch {
		case a.err != nil:
			reasons = append(reasons, fmt.Sprintf("%s does not answer (%v)", a.name, a.err))
		case !a.Member && r.cfg.Group > 0 && !slices.Contains(r.node.seats(), a.name):
		case !a.Member:
			reasons = append(reasons, a.name+" is not a member")
			emptied++
		case a.Cluster != r.cluster:
			reasons = append(reasons, fmt.Sprintf("%s belongs to another cluster (%s, and this node to %s)", a.name, a.Cluster, r.cluster))
		case slices.Contains(a.Removed, r.id), r.lacks(&a.greeting):
			r.cancel(errRemoved)
		case a.Leads && empty:
			return // the probe has asked it to add this node
		case a.Leads:
			r.node.setWaiting(a.name + " leads, but does not reach this node; check --cluster-peers, --cluster-listen and the firewall")
			return
		}
	}
	if 2*emptied >= cmp.Or(len(r.node.seats()), len(r.cfg.Peers.Names())) {
		reasons = append(reasons, "if the data of the others is lost for good, see "+r.node.recoverCommand())
	}
	r.node.setWaiting(strings.Join(reasons, "; "))
}

// recoverCommand quotes the command that recovers this node's group, and no other.
func (n *Node) recoverCommand() string {
	if n.Layout() == nil {
		return "'millrace cluster recover'"
	}
	return fmt.Sprintf("'millrace cluster recover --group %d'", n.cfg.Group)
}
