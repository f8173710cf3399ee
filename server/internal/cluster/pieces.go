package cluster

import (
	"context"
	"iter"
	"time"

	"github.com/millrace-mq/millrace/wal"
)

// On a connection forPieces the dialer sends a wal.Piece as JSON, and gets a framePiece, which is empty if the node lacks the piece. A node
// that does not know this purpose closes the connection.

// pieceTimeout bounds the wait for one piece, which may be a whole segment.
const pieceTimeout = 30 * time.Second

// servePieces answers a node that repairs its log. It reads the files and needs no replica, so two damaged nodes can repair each other.
func (n *Node) servePieces(c *conn) {
	log, err := n.heads.OpenReader(n.folder.join(logDir))
	if err != nil {
		return
	}
	defer log.Close()
	for err == nil {
		var want wal.Piece
		c.SetDeadline(time.Now().Add(time.Minute)) // the reader keeps deleted files on the disk
		if err = c.readJSON(&want); err == nil {
			frame := append(beginFrame(nil, framePiece), log.Piece(want)...)
			endFrame(frame)
			_, err = c.Write(frame)
		}
	}
}

// pieceClient asks the other members for pieces. One goroutine uses it, and its connections end with ctx.
type pieceClient struct {
	node    *Node
	ctx     context.Context
	cluster string
	members []member
	conns   map[string]*conn // nil for a node that has failed
	cache   *pieceCache
}

func (n *Node) pieceSource(ctx context.Context, s *memberState, cache *pieceCache) wal.PieceSource {
	return (&pieceClient{n, ctx, s.Cluster, s.Membership.Members, make(map[string]*conn), cache}).fetch
}

func (p *pieceClient) fetch(want wal.Piece) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		for _, m := range p.members {
			key := pieceKey{m.Name, want}
			piece := p.cache.take(key)
			if piece == nil {
				piece = p.ask(m.Name, want)
			}
			p.cache.add(key, piece)
			if len(piece) > 0 && !yield(piece) {
				return
			}
		}
	}
}

func (p *pieceClient) ask(name string, want wal.Piece) []byte {
	if _, tried := p.conns[name]; !tried && name != p.node.cfg.Name {
		p.conns[name] = nil
		if c, theirs, err := p.node.dial(p.ctx, name, forPieces); err == nil && theirs.Cluster == p.cluster {
			p.conns[name] = c
		}
	}
	c := p.conns[name]
	if c == nil {
		return nil
	}
	c.SetDeadline(time.Now().Add(pieceTimeout))
	if c.writeJSON(want) == nil {
		if kind, piece, err := c.readFrame(nil); err == nil && kind == framePiece {
			return piece
		}
	}
	p.conns[name] = nil
	return nil
}
