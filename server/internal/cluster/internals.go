package cluster

import "github.com/millrace-mq/millrace/server/internal/state"

// Internals lets the simulation do what no caller may. A layout rule keeps all other code from using it.
type Internals struct{ node *Node }

// Internals is for tests only.
func (n *Node) Internals() Internals { return Internals{n} }

// Kill ends the node without a handover. [Node.Stop] then waits for it.
func (i Internals) Kill() { i.node.cancel(errStopped) }

// Digest returns a follower's digest.
func (i Internals) Digest() (state.Digest, error) {
	if _, f := i.node.open(); f != nil {
		return f.Digest()
	}
	return state.Digest{}, errNotOpen
}

// WithLevel makes the node one of a build that knows another feature level. It is for tests only.
func (c Config) WithLevel(level int) Config {
	c.level = level
	return c
}
