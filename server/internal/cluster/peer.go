package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/segment"
)

// peer is what a replica knows of another member, and its control connection to that member.
type peer struct {
	// Immutable.
	id     memberID
	name   string
	ctx    context.Context
	cancel context.CancelFunc
	frames chan []byte // raft copes with the loss of those that do not fit

	sharing atomic.Pointer[conn] // the control connection to the peer, while it is up and the peer has a hub

	// Guarded by the replica's mutex.
	connections int                // control connections from the peer
	endEntries  context.CancelFunc // ends its newest connection for entries
	heardAt     time.Time
	unreachable error         // why the control connection to the peer has failed, or nil
	up          bool          // as of this node's last report
	since       time.Time     // when up changed
	answered    time.Duration // the stamp of the last heartbeat that it has answered
	synced      segment.LSN
	movedAt     time.Time // when it last synced more, or had all
	clock       clock
	wall        clock // its time of day; only a leader learns it
	report      report
	trunk       *trunk // nil until it is needed
	told        told
}

// told says which settings a peer was last sent, and on which connection.
type told struct {
	conn     *conn
	settings *map[string]string
}

// peerLocked returns a peer, and starts its goroutine if it is new.
func (r *replica) peerLocked(id memberID, name string) *peer {
	p := r.peers[id]
	if p == nil {
		p = &peer{id: id, name: name, frames: make(chan []byte, 256)}
		p.ctx, p.cancel = context.WithCancel(r.ctx)
		r.peers[id] = p
		r.spawnLocked(func() { r.sendFrames(p) })
	}
	return p
}

// forgetLocked ends all traffic to a node that is no longer a member.
func (r *replica) forgetLocked(id memberID) {
	if p := r.peers[id]; p != nil {
		p.cancel()
		delete(r.peers, id)
	}
	if o := r.leading; o != nil && o.senders[id] != nil {
		o.senders[id].cancel()
		delete(o.senders, id)
	}
}

// nameLocked returns the name for an id, or "". A node that is behind knows a new member only from its connection.
func (r *replica) nameLocked(id memberID) string {
	if m, ok := r.state.Membership.find(id); ok {
		return m.Name
	}
	if p := r.peers[id]; p != nil {
		return p.name
	}
	return ""
}

func (r *replica) sendLocked(m *pb.Message, stamp time.Duration) {
	id := memberID(m.GetTo())
	if name := r.nameLocked(id); name != "" {
		p, env := r.peerLocked(id, name), envelope{stamp: stamp, synced: r.synced.Last}
		env.now, env.inherited = r.timeForLocked(p, m)
		if !isBeat(m) || !r.shareLocked(p, frameBeat, appendBeat(make([]byte, 0, beatSize), env, m)) {
			p.send(messageFrame(env, m))
		}
	}
}

func (p *peer) send(frame []byte) (queued bool) {
	select {
	case p.frames <- frame:
		return true
	default:
		return false
	}
}

// sendFrames is a peer's goroutine.
func (r *replica) sendFrames(p *peer) {
	l := link{replica: r, id: p.id, name: p.name, purpose: forControl, sharing: &p.sharing}
	defer l.close()
	var out []byte
	for failed := false; ; {
		select {
		case <-p.ctx.Done():
			return
		case frame := <-p.frames:
			out = append(out[:0], frame...)
		}
		for len(p.frames) > 0 && len(out) < frameTarget {
			out = append(out, <-p.frames...)
		}
		if err := l.write(p.ctx, out); err != errPause && (err != nil || failed) { // raft repeats what matters
			failed = err != nil
			r.mu.Lock()
			p.unreachable = err
			r.mu.Unlock()
		}
	}
}

// link is a connection to a member that is made again when it breaks. One goroutine uses it.
type link struct {
	replica *replica
	id      memberID
	name    string
	purpose string
	sharing *atomic.Pointer[conn] // see peer.sharing; nil for entries

	conn     *conn
	broken   <-chan struct{} // closed when the peer has closed conn
	failedAt time.Time
}

var errPause = errors.New("the last dial has just failed")

func (l *link) write(ctx context.Context, p []byte) error {
	err := l.connect(ctx)
	if err == nil {
		if _, err = l.conn.Write(p); err != nil {
			l.close()
		}
	}
	return err
}

func (l *link) connect(ctx context.Context) error {
	if chans.Closed(l.broken) {
		l.close()
	}
	if l.conn != nil {
		return nil
	}
	if time.Since(l.failedAt) < l.replica.tickLength() {
		return errPause
	}
	c, err := l.replica.dial(ctx, l.id, l.name, l.purpose)
	if err != nil {
		l.failedAt = time.Now()
		return err
	}
	if l.sharing != nil {
		l.sharing.Store(c)
	}
	l.conn, l.broken = c, c.watchEnd(l.sharing)
	return nil
}

// watchEnd returns a channel that is closed when a connection on which the peer sends nothing has ended. Without this, the first write
// after the peer's restart would be lost. It clears holder first, unless that is nil.
func (c *conn) watchEnd(holder *atomic.Pointer[conn]) <-chan struct{} {
	broken := make(chan struct{})
	go func() {
		defer close(broken)
		_, _ = c.in.ReadByte()
		c.close()
		if holder != nil {
			holder.Store(nil)
		}
	}()
	return broken
}

func (l *link) close() {
	if l.conn != nil {
		l.conn.close()
		<-l.broken
		l.conn, l.broken = nil, nil
	}
}

// dial connects to a member. It fails if the name now belongs to another id, so that an emptied node gets nothing meant for its old one.
func (r *replica) dial(ctx context.Context, id memberID, name, purpose string) (*conn, error) {
	c, theirs, err := r.node.dial(ctx, name, purpose)
	switch {
	case err != nil:
		return nil, err
	case theirs.Cluster == r.cluster && slices.Contains(theirs.Removed, r.id):
		r.cancel(errRemoved)
		err = errRemoved
	case theirs.Cluster != r.cluster || theirs.ID != id:
		err = fmt.Errorf("%s is not member %s of this cluster", name, id)
		if theirs.Member && theirs.Cluster != r.cluster {
			r.noteStranger(name, theirs.Cluster)
		}
	}
	if err != nil {
		c.close()
		return nil, err
	}
	return c, nil
}

// noteStranger logs, at most once a minute, that a peer belongs to another cluster.
func (r *replica) noteStranger(name, cluster string) {
	r.mu.Lock()
	due := time.Since(r.strangerAt) > time.Minute
	if due {
		r.strangerAt = time.Now()
	}
	r.mu.Unlock()
	if due {
		r.logger.Warn("a peer belongs to another cluster, and is ignored; to add it, start it with an empty data folder", "node", name, "its_cluster", cluster)
	}
}
