package cluster

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/group"
	"github.com/millrace-mq/millrace/wal"
)

// lead opens the folder as a broker, and closes it when the node is deposed. The log must stay open during a handover, after the term
// has ended, because the successor may lack its last batches.
func (o *opening) lead() {
	defer close(o.closed)
	r := o.replica
	r.mu.Lock()
	takeover := Takeover{Cluster: o, Now: r.startTimeLocked(), Founding: r.state.Membership.index() == 0}
	r.mu.Unlock()
	leader, err := r.cfg.Lead(takeover)
	if err != nil {
		if !errors.Is(err, group.ErrNotLeader) || errors.Is(err, segment.ErrCorrupt) || errors.Is(err, wal.ErrUnreadable) {
			o.closeErr = asDamage(err)
			r.cancel(o.closeErr)
		}
		return
	}
	r.mu.Lock()
	o.opened = leader
	r.mu.Unlock()
	if o.handle.AwaitSafe(o.log.Last()) == nil {
		o.serve(leader)
	}
	<-o.ctx.Done()
	o.handle.End()
	o.awaitUsers()
	o.closeErr = leader.Close()
}

// serve admits clients, until the term ends or a handover has drained them.
func (o *opening) serve(leader Leader) {
	r := o.replica
	r.mu.Lock()
	o.leader, r.caughtUp = leader, true
	r.reportLocked() // the others need the new leader's view
	r.spawnLocked(o.manage)
	r.mu.Unlock()
	for !r.proven() {
		if !chans.Sleep(o.serving, r.tickLength()) {
			return
		}
	}
	r.logger.Info("this node leads the cluster", "term", o.term, "takeover", time.Since(o.since))
	leader.Serve()
	select {
	case <-o.serving.Done():
	case <-o.drain:
		leader.FinishDeliveries(o.ackWait)
		o.endAckWait()
		leader.Drain(o.serving)
		close(o.drained)
	}
}

func (r *replica) proven() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return !r.state.Membership.Unproven
}

// manage adds, promotes and replaces members, and raises the feature level.
func (o *opening) manage() {
	for chans.Await(o.serving, o.wakeManager) {
		_ = o.change(func() (change, error) { // it is tried again at the next report
			joining := slices.Collect(maps.Values(o.joining))
			if c, ok := o.nextLocked(joining); ok {
				chans.Signal(o.wakeManager)
				return c, nil
			}
			return change{}, ErrRefused
		})
	}
}

// change makes the change that decide returns, which is called with the replica's mutex held.
//
// Raft allows one change at a time, and only after the leader has committed an entry of its own term. The first holds because Safe
// passes a change only once it is applied. The second holds because o.leader is set.
func (o *opening) change(decide func() (change, error)) error {
	r := o.replica
	o.changing <- struct{}{}
	defer func() { <-o.changing }()
	r.mu.Lock()
	c, err := change{}, group.ErrNotLeader
	if o == r.leading && o.leader != nil {
		c, err = decide()
	}
	r.mu.Unlock()
	if err != nil {
		return err
	}
	batch := segment.Batch{Vital: true}
	batch.Append(segment.KindMembers, 0, 0, o.leader.Now(), c.payload())
	var lsn segment.LSN
	if err := o.handle.AppendIf(&batch, nil, func(first segment.LSN) { lsn = first }); err != nil {
		chans.Sleep(o.serving, fullPause)
		return err
	}
	return o.handle.AwaitSafe(lsn)
}

// leadership returns the opening of a node that leads.
func (n *Node) leadership() (*opening, error) {
	if r := n.replica(); r != nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		if r.leading != nil {
			return r.leading, nil
		}
	}
	return nil, refuse("%s is not the leader", n.cfg.Name)
}

// Remove takes a node out of the cluster for good. It must be called on the leader.
func (n *Node) Remove(ctx context.Context, name string) error {
	o, err := n.leadership()
	if err != nil {
		return err
	}
	r, done := o.replica, refusal("")
	for first := true; ctx.Err() == nil; first = false { // a name has two ids during a replacement
		err := o.change(func() (change, error) {
			members := r.state.Membership
			i := slices.IndexFunc(members.Members, func(m member) bool { return m.Name == name })
			switch {
			case i < 0 && first:
				return change{}, refuse("%s is not a member of the cluster", name)
			case i < 0:
				return change{}, done
			case name == n.cfg.Name:
				return change{}, refuse("%s is the leader; hand over first, with 'millrace cluster transfer'", name)
			}
			c, of := change{Op: opRemove, ID: members.Members[i].ID, Name: name}, o.conditionsLocked()
			if rest := members.with(c); rest.spare(func(m member) bool { return of(m.ID).caughtUp }) < 0 {
				return change{}, refuse("without %s, the nodes that are up would be no majority", name)
			}
			delete(o.joining, name)
			return c, nil
		})
		if err == error(done) {
			return nil
		} else if err != nil {
			return err
		}
	}
	return ctx.Err()
}
