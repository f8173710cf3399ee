package cluster

import "time"

// Freeze holds the replica's mutex until thaw is called.
func (n *Node) Freeze() (thaw func()) {
	r := n.replica()
	r.mu.Lock()
	return r.mu.Unlock
}

// Answered returns when the last heartbeat was sent that a peer has answered.
func (n *Node) Answered() time.Time {
	r := n.replica()
	r.mu.Lock()
	defer r.mu.Unlock()
	var stamp time.Duration
	for _, p := range r.peers {
		stamp = max(stamp, p.answered)
	}
	return r.started.Add(stamp)
}
