package cluster

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
)

const (
	// drainTimeout bounds the first part of a handover, and transferTimeout the second.
	drainTimeout    = 2 * time.Second
	transferTimeout = 2 * time.Second
	// stopTimeout is how long a stopping leader waits for its successor, and answerTimeout how long Transfer does. Both follow
	// Config.HandoverWait.
	stopTimeout   = 5 * time.Second
	answerTimeout = 15 * time.Second

	// slowOpen is how long a new leader may take to open its folder.
	slowOpen = time.Minute
	// shortestTerm keeps nodes that are all unfit from passing the lead around quickly.
	shortestTerm = 3 * time.Second
	// unfitFor is how long a call of HandOver or OutOfSpace counts.
	unfitFor = 2 * shortestTerm
)

// Transfer hands the leadership to a node, or with "" to the one that started last. It must be called on the leader, and returns when
// another node leads.
func (n *Node) Transfer(ctx context.Context, to string) error {
	o, err := n.leadership()
	if err != nil || to == n.cfg.Name {
		return err
	}
	r := o.replica
	r.mu.Lock()
	successor, ok := o.successorLocked(to)
	switch {
	case ok:
		o.planHandOverLocked(successor, "an operator asked for it")
	case to == "":
		err = refuse("no other voter is up, has caught up and has disk space")
	case slices.ContainsFunc(r.state.Membership.Members, func(m member) bool { return m.Name == to }):
		err = refuse("%s cannot lead now: it must be a voter that is up, has caught up and has disk space", to)
	default:
		err = refuse("%s is not a member of the cluster", to)
	}
	r.mu.Unlock()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, n.cfg.HandoverWait+answerTimeout)
	defer cancel()
	leader, err := o.awaitSuccessor(ctx)
	if err == nil && (leader == n.cfg.Name || to != "" && leader != to) {
		err = errors.New("the handover did not finish in time, and " + leader + " was elected")
	}
	return err
}

// awaitSuccessor returns the leader of a later term.
func (o *opening) awaitSuccessor(ctx context.Context) (string, error) {
	n := o.replica.node
	for {
		n.mu.Lock()
		leader, term, changed := n.mu.leader, n.mu.term, n.mu.changed
		n.mu.Unlock()
		if leader != "" && term > o.term {
			return leader, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return "", ctx.Err()
		case <-n.ctx.Done():
			return "", context.Cause(n.ctx)
		}
	}
}

// leave prepares the node's stop. A leader drains its clients, and hands over if it can.
func (r *replica) leave() {
	ctx, cancel := context.WithTimeout(r.ctx, r.cfg.HandoverWait+stopTimeout)
	defer cancel()
	r.mu.Lock()
	r.leaving = true
	o := r.leading
	if o == nil {
		r.mu.Unlock()
		return
	}
	successor, ok := o.successorLocked("")
	o.planHandOverLocked(successor, "the node is stopping")
	r.mu.Unlock()
	chans.Await(ctx, o.serving.Done())
	if ok { // the successor may need this node's vote
		ctx, cancel := context.WithTimeout(ctx, transferTimeout)
		defer cancel()
		_, _ = o.awaitSuccessor(ctx) // the others elect one in any case
	}
}

// successorLocked returns the voter that is best suited to lead, among those with the name if it is not empty.
func (o *opening) successorLocked(name string) (best member, ok bool) {
	r, of := o.replica, o.conditionsLocked()
	for _, m := range r.state.Membership.Members {
		if m.ID == r.id || !m.Voter || name != "" && m.Name != name || !of(m.ID).caughtUp {
			continue
		}
		if p := r.peers[m.ID]; !p.report.DiskFull && !p.report.Unfit && (!ok || p.outranks(r.peers[best.ID])) {
			best, ok = m, true
		}
	}
	return best, ok
}

// handOverLocked hands over because of a fault. It does not wait for unacked messages, and ends the wait of a planned handover.
func (o *opening) handOverLocked(successor member, why string) {
	o.planHandOverLocked(successor, why)
	o.endAckWait()
}

// planHandOverLocked begins a handover, unless one is under way. Without a successor it only drains the clients and ends the term.
func (o *opening) planHandOverLocked(successor member, why string) {
	r := o.replica
	if o.handingOver {
		return
	}
	o.handingOver = true
	if successor.ID != 0 {
		r.logger.Info("handing the leadership over", "to", successor.Name, "why", why)
	}
	o.ackWait, o.endAckWait = context.WithTimeout(o.serving, r.cfg.HandoverWait)
	if o.leader == nil || r.state.Membership.Unproven { // no client was admitted
		o.endAckWait()
	}
	close(o.drain)
	r.spawnLocked(func() {
		<-o.ackWait.Done()
		r.mu.Lock()
		successor = o.reviewSuccessorLocked(successor)
		o.proposeLocked() // later batches are proposed at once
		r.unlock()
		// A hung disk may block the broker, so nothing here waits for it without a limit.
		select {
		case <-o.drained:
		case <-o.serving.Done():
		case <-time.After(drainTimeout):
		}
		o.endTerm()
		if successor.ID != 0 {
			o.transfer(successor.ID)
		}
	})
}

// reviewSuccessorLocked replaces a successor that has become unable to lead during the wait, if another node can.
func (o *opening) reviewSuccessorLocked(chosen member) member {
	for _, name := range []string{chosen.Name, ""} {
		if m, ok := o.successorLocked(name); ok {
			return m
		}
	}
	return chosen
}

// transfer asks raft for the transfer, which gives up after an election timeout. In the end the node resigns: it has no broker any more.
func (o *opening) transfer(to memberID) {
	r := o.replica
	for start := time.Now(); ; {
		r.mu.Lock()
		switch {
		case o != r.leading:
		case time.Since(start) < transferTimeout:
			r.raft.Transfer(uint64(to))
		default:
			o.resignLocked(0)
		}
		r.unlock()
		if !chans.Sleep(o.ctx, r.tickLength()) {
			return
		}
	}
}

// checkFitLocked hands over if this node's disk is damaged, full, slow or hung, and another node can do better. See slow_disk.go.
func (o *opening) checkFitLocked() {
	r := o.replica
	blocked := o.watchDiskLocked()
	successor, ok := o.successorLocked("")
	if !ok {
		return
	}
	why, limit := "", blockedAppends
	if r.peers[successor.ID].report.Penalty >= mediumPenalty { // all disks may be slow
		limit *= 2
	}
	switch of := o.conditionsLocked(); {
	case r.damage != nil: // a follower may need that record
		why = "a record is damaged"
	case time.Since(o.since) < shortestTerm:
	case time.Since(o.unfitAt) < unfitFor:
		why = o.unfit
	case o.needsRoomOfLocked(successor):
		why = "its disk is full"
	case r.state.Membership.spare(func(m member) bool { return m.ID != r.id && of(m.ID).caughtUp }) < 0:
		// The others are no majority, so the cluster depends on this disk whoever leads.
	case o.opened == nil && time.Since(o.since) > slowOpen:
		why = "its data folder does not open"
	case o.opened == nil && r.own.DiskFull: // an open broker calls SetLowOnDisk
		why = "its disk is full"
	case o.syncLagLocked() > lastingDiskFault, o.disk.delays > lastingDiskFault/2:
		why, r.gaveWayAt = "its disk is slow", time.Now()
	case blocked > limit:
		why, r.gaveWayAt = "its disk does not answer", time.Now()
	}
	if why != "" {
		o.handOverLocked(successor, why)
		if blocked > reportEvery { // the journal cannot be written, so there is nothing to drain
			o.endTerm()
		}
	}
}
