package cluster

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/wal"
)

// serve reads a connection from a node of the same cluster.
func (r *replica) serve(name string, theirs *greeting, c *conn) {
	r.mu.Lock()
	admitted := r.cfg.Group > 0 || listsAgree(theirs.Peers, r.cfg.Peers.Listed()) // the other groups go by their seats
	if o := r.leading; o != nil && theirs.For == forProbe && !theirs.Member && admitted {
		o.joining[name] = member{ID: theirs.ID, Name: name}
		chans.Signal(o.wakeManager)
	}
	if !r.raft.Running() || theirs.For == forProbe || theirs.ID == r.id || slices.Contains(r.state.Membership.removed(), theirs.ID) {
		r.mu.Unlock()
		return
	}
	p := r.peerLocked(theirs.ID, name)
	r.workers.Add(1)
	r.mu.Unlock()
	defer r.workers.Done()
	defer context.AfterFunc(p.ctx, c.close)()
	var err error
	switch theirs.For {
	case forControl:
		err = r.receiveControl(p, c)
	case forEntries:
		err = r.receiveEntries(p, c)
	case forCopy:
		err = r.receiveCopy(p, c)
	}
	r.logger.Debug("connection from a peer has ended", "node", name, "for", theirs.For, "error", err)
}

func (r *replica) receiveControl(p *peer, c *conn) (err error) {
	count := func(n int) {
		r.mu.Lock()
		defer r.mu.Unlock()
		p.connections += n
	}
	count(1)
	defer count(-1)
	var kind byte
	var payload []byte
	for err == nil {
		switch kind, payload, err = c.readFrame(payload); {
		case err != nil:
		case kind == frameMessage:
			err = r.receiveMessage(p, payload)
		case kind == frameReport:
			var got report
			if err = json.Unmarshal(payload, &got); err == nil {
				r.mu.Lock()
				r.receiveReportLocked(p, &got)
				r.mu.Unlock()
			}
		}
	}
	return err
}

// controlTypes are the raft messages that a control connection carries.
var controlTypes = []pb.MessageType{
	pb.MsgAppResp, pb.MsgHeartbeat, pb.MsgHeartbeatResp, pb.MsgPreVote, pb.MsgPreVoteResp, pb.MsgVote, pb.MsgVoteResp, pb.MsgTimeoutNow,
}

func (r *replica) receiveMessage(p *peer, payload []byte) error {
	env, m, err := decodeMessage(payload)
	if err != nil || memberID(m.GetFrom()) != p.id || memberID(m.GetTo()) != r.id || !slices.Contains(controlTypes, m.GetType()) {
		return errFrame
	}
	r.mu.Lock()
	defer r.unlock()
	r.receiveMessageLocked(p, env, m)
	return nil
}

func (r *replica) receiveMessageLocked(p *peer, env envelope, m *pb.Message) {
	p.heardAt = time.Now()
	if env.synced != p.synced || env.synced >= r.written.Last {
		p.synced, p.movedAt = env.synced, p.heardAt
	}
	p.clock = clock{env.now, p.heardAt, env.inherited}
	switch kind := m.GetType(); {
	case kind == pb.MsgHeartbeat && m.GetTerm() >= r.raft.Term():
		// A heartbeat's commit index is at most what this node has said that it has.
		if m.GetCommit() > r.storage.last && m.GetCommit() > r.raft.Commit() {
			r.cancel(&damageError{lost: true, error: fmt.Errorf("the log ends with entry %d, but this node had synced entry %d", r.storage.last, m.GetCommit())})
			return
		}
		if env.inherited {
			p.clock.at = r.beatTime.note(m.GetTerm(), env.stamp, p.heardAt)
			r.clock = p.clock
		}
	case kind == pb.MsgHeartbeatResp && m.GetTerm() == r.raft.Term() && r.leading != nil:
		p.answered = max(p.answered, env.stamp)
		r.leading.renewLocked()
		r.noteWallLocked(p, env)
	}
	r.input = input{stamp: env.stamp, acked: accepts(m)}
	r.raft.Receive(p.heardAt, m)
	r.input = input{}
}

// frame is a received frame of entries.
type frame struct {
	data    []byte
	batches []wal.Entry
	taken   bool // the writer has it
}

var frames = sync.Pool{New: func() any { return new(frame) }}

func (f *frame) release() {
	if cap(f.data) <= 4*frameTarget {
		*f = frame{data: f.data}
		frames.Put(f)
	}
}

func (r *replica) receiveEntries(p *peer, c *conn) error {
	// A connection that waits for the writer does not notice its end, so the next one ends it.
	ctx, cancel := context.WithCancel(p.ctx)
	defer cancel()
	defer context.AfterFunc(ctx, c.close)()
	r.mu.Lock()
	if p.endEntries != nil {
		p.endEntries()
	}
	p.endEntries = cancel
	r.mu.Unlock()
	for {
		r.awaitWriter(ctx)
		kind, length, err := c.readHeader()
		if err != nil || kind != frameEntries || ctx.Err() != nil {
			return err
		}
		f := frames.Get().(*frame)
		f.data = slices.Grow(f.data[:0], length)[:length]
		if err := r.inflow.readFull(c.in, f.data); err != nil {
			return err
		}
		var m *pb.Message
		if m, f.batches, err = decodeEntries(f.data); err != nil {
			return err
		}
		m.From, m.To = new(uint64(p.id)), new(uint64(r.id))
		r.mu.Lock()
		r.stepLocked(m, input{frame: f})
		if !f.taken {
			f.release()
		}
		r.unlock()
	}
}

// awaitWriter waits until no more than maxQueued bytes are queued, or ctx ends.
func (r *replica) awaitWriter(ctx context.Context) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for shrunk := r.writes.full(); shrunk != nil && ctx.Err() == nil; shrunk = r.writes.full() {
		r.mu.Unlock()
		chans.Await(ctx, shrunk)
		r.mu.Lock()
	}
}
