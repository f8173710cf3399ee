package cluster

import (
	"bufio"
	"context"
	"net"
	"slices"
	"time"
)

// Incoming is a connection from a peer whose greeting has been read. It names the group that it is for.
type Incoming struct {
	peer   string
	conn   *conn
	theirs greeting
}

// Accept reads the greeting on a connection that a peer has made with its Config.Dial. It closes the connection if that fails, or if ctx
// ends first.
func Accept(ctx context.Context, peer string, raw net.Conn) (*Incoming, error) {
	in := &Incoming{peer: peer, conn: &conn{Conn: raw, in: bufio.NewReaderSize(raw, 32<<10)}}
	defer context.AfterFunc(ctx, func() { raw.Close() })()
	defer time.AfterFunc(greetingTimeout, func() { raw.Close() }).Stop()
	if err := in.conn.readJSON(&in.theirs); err != nil {
		raw.Close()
		return nil, err
	}
	return in, nil
}

// Group returns the group that the peer asks for.
func (in *Incoming) Group() int { return in.theirs.Group }

// answer sends this node's greeting. The connection is closed when ctx ends, and the caller must close it in any case.
func (in *Incoming) answer(ctx context.Context, own *greeting) bool {
	c := in.conn
	c.detach = context.AfterFunc(ctx, func() { c.Close() })
	late := time.AfterFunc(greetingTimeout, func() { c.Close() })
	err := c.writeJSON(own)
	return late.Stop() && err == nil
}

// Serve handles a connection that a peer has made with its Config.Dial, and closes it.
func (n *Node) Serve(peer string, raw net.Conn) {
	if in, err := Accept(n.ctx, peer, raw); err == nil {
		n.ServeIncoming(in)
	}
}

// ServeIncoming is Serve for a connection whose greeting has been read. It only closes one that is meant for another group.
func (n *Node) ServeIncoming(in *Incoming) {
	if in.Group() != n.cfg.Group {
		in.conn.Close()
		return
	}
	if n.checkVersion(in.peer, &in.theirs) != nil {
		in.answer(n.ctx, new(n.greeting(""))) // a node that wants to join learns from this that it must be upgraded
		in.conn.close()
		return
	}
	n.cfg.Peers.learn(in.peer, &in.theirs, n.ClusterID())
	if in.theirs.For == forTrunk {
		n.cfg.Hub.serveTrunk(n.ctx, in)
		return
	}
	r := n.replica() // before the greeting, so that a later replica gets nothing that was meant for this one
	own, theirs := n.greeting(""), &in.theirs
	defer in.conn.close()
	switch {
	case !in.answer(n.ctx, &own):
	case own.HasData && !own.Member && r == nil && theirs.HasData && !theirs.Member: // the peer ends, and so cannot be asked
		n.cancel(errTwoFolders(slices.Sorted(slices.Values([]string{n.cfg.Name, in.peer}))))
	case theirs.For == forPieces:
		if own.Member && theirs.Cluster == own.Cluster {
			n.servePieces(in.conn)
		}
	case r != nil && theirs.Cluster == r.cluster && theirs.ID != 0:
		r.serve(in.peer, theirs, in.conn)
	}
}
