package cluster

import "github.com/millrace-mq/millrace/server/internal/state"

// Kill ends the node without a handover.
func (n *Node) Kill() error {
	n.cancel(errStopped)
	<-n.done
	return n.err
}

// Digest returns a follower's digest.
func (n *Node) Digest() (state.Digest, error) {
	if _, f := n.open(); f != nil {
		return f.Digest()
	}
	return state.Digest{}, errNotOpen
}

// WithLevel makes the node one of a build that knows another feature level.
func (c Config) WithLevel(level int) Config {
	c.level = level
	return c
}
