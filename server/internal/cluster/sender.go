package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"go.etcd.io/raft/v3/tracker"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/wal"
)

// sender sends a leader's batches to one follower, for one term.
type sender struct {
	unsent atomic.Int64 // bytes of the copy that is under way

	// Immutable.
	opening *opening
	ctx     context.Context
	cancel  context.CancelFunc
	wake    chan struct{}

	// Guarded by the replica's mutex.
	queue     sendQueue
	probing   bool // the last MsgApp was a probe
	wantsCopy bool
	copying   segment.LSN // the log is needed from here on, for a copy that is under way

	// Owned by the goroutine.
	link         link
	next         uint64       // the index that continues what was sent
	entries      *wal.Entries // at next; nil if that has to be located
	frame        []byte
	copyPause    time.Duration
	verifiesCopy bool // the last copy arrived damaged, so the next one stays whole until it is answered
}

func (o *opening) senderLocked(id memberID) *sender {
	s := o.senders[id]
	if s == nil {
		r := o.replica
		s = &sender{opening: o, wake: make(chan struct{}, 1), link: link{replica: r, id: id, name: r.nameLocked(id), purpose: forEntries}}
		s.ctx, s.cancel = context.WithCancel(o.ctx)
		o.senders[id] = s
		r.spawnLocked(s.run)
	}
	return s
}

// addLocked queues a MsgApp or a MsgSnap.
func (s *sender) addLocked(m *pb.Message) {
	defer chans.Signal(s.wake)
	if m.GetType() == pb.MsgSnap {
		s.queue.clear()
		s.wantsCopy = true
		return
	}
	next := span{appendHead{m.GetTerm(), m.GetCommit(), m.GetIndex(), m.GetLogTerm()}, uint64(len(m.Entries))}
	// Raft repeats a probe until it knows where the logs part, and then sends the probe's entries again. So a probe needs none.
	if s.probing = (s.probing || !s.queue.continuesWith(next)) && s.raftProbesLocked(); s.probing {
		next.count = 0
	}
	s.queue.add(next)
}

func (s *sender) raftProbesLocked() (probes bool) {
	for id, progress := range s.opening.replica.raft.Progress {
		probes = probes || memberID(id) == s.link.id && progress.State == tracker.StateProbe
	}
	return probes
}

func (s *sender) run() {
	defer s.link.close()
	r := s.opening.replica
	for s.wait() {
		r.mu.Lock()
		span, ok := s.queue.take()
		wantsCopy := s.wantsCopy
		s.wantsCopy = false
		r.mu.Unlock()
		if wantsCopy {
			s.copyFolder()
		}
		if ok {
			if err := s.send(span); err != nil {
				s.failed(err)
			}
		}
	}
}

func (s *sender) wait() bool { return chans.Await(s.ctx, s.wake) }

// send sends a span in frames of limited length, until it is superseded.
func (s *sender) send(span span) error {
	if span.prevIndex+1 != s.next {
		s.next, s.entries = span.prevIndex+1, nil
	}
	if err := s.link.connect(s.ctx); err != nil {
		return err
	}
	if span.count > 0 {
		if err := s.locate(); err != nil {
			return err
		}
	}
	for first := true; first || span.count > 0 && !s.queue.superseded.Load(); first = false {
		frame := span.appendTo(beginFrame(s.frame[:0], frameEntries))
		for ; span.count > 0 && len(frame) < frameTarget; span.count-- {
			at := len(frame)
			entry, extended, err := s.entries.AppendNext(append(frame, make([]byte, batchHeadSize)...))
			if errors.Is(err, wal.ErrNotWritten) && at > frameHeader+appendHeadSize {
				break
			} else if errors.Is(err, wal.ErrNotWritten) { // raft's first entry of the term
				s.entries = nil
				return s.send(span)
			} else if err != nil {
				return err
			}
			stored, _ := entry.Peek()
			if stored.Index != s.next {
				return fmt.Errorf("entry %d stands where %d should: %w", stored.Index, s.next, segment.ErrCorrupt)
			}
			frame, span.prevIndex, span.prevTerm, s.next = extended, stored.Index, stored.Term, s.next+1
			putBatchHead(frame[at:], &entry)
		}
		endFrame(frame)
		if cap(frame) <= 4*frameTarget {
			s.frame = frame
		}
		s.opening.replica.node.entryWrites.Add(1)
		if err := s.link.write(s.ctx, frame); err != nil {
			return err
		}
	}
	return nil
}

// locate waits until the broker has opened the log and written entry s.next, and finds it.
func (s *sender) locate() error {
	if s.entries != nil {
		return nil
	}
	o, r := s.opening, s.opening.replica
	for {
		r.mu.Lock()
		log, written, origin := o.log, r.written.Index, r.state.Origin
		r.mu.Unlock()
		if log != nil && written >= max(s.next, o.member.Next) {
			chans.Signal(s.wake) // for what was queued meanwhile
			first, err := log.Locate(origin, s.next)
			if err == nil {
				s.entries = log.Entries(first)
			}
			return err
		}
		if !s.wait() {
			return s.ctx.Err()
		}
	}
}

// failed makes raft look for the follower's place again.
func (s *sender) failed(err error) {
	o, r := s.opening, s.opening.replica
	missing := s.next
	s.next, s.entries = 0, nil
	if s.ctx.Err() != nil { // the log may be closed
		return
	}
	if errors.Is(err, segment.ErrCorrupt) {
		o.Damaged(err)
	} else if errors.Is(err, wal.ErrUnreadable) {
		o.HandOver("its disk fails to read")
	}
	r.mu.Lock()
	defer r.unlock()
	if o != r.leading {
		return
	}
	if errors.Is(err, wal.ErrGone) && o.serving.Err() == nil { // only committed entries go, so the follower needs a copy
		r.storage.compacted = max(r.storage.compacted, min(missing, r.applied))
	}
	s.queue.clear()
	r.raft.ReportUnreachable(uint64(s.link.id))
}

// copyFolder sends a copy of the data folder, and tells raft the result.
func (s *sender) copyFolder() {
	o, r := s.opening, s.opening.replica
	result, start := raft.SnapshotFinish, time.Now()
	sent, err := s.sendCopy()
	if err == nil {
		r.logger.Info("a copy of the data folder was sent", "to", s.link.name, "bytes", sent.bytes(), "duration", time.Since(start))
		s.next, s.entries, s.copyPause, s.verifiesCopy = sent.Index+1, nil, 0, false
	} else if result = raft.SnapshotFailure; s.ctx.Err() == nil && !errors.Is(err, errNotOpen) {
		r.logger.Warn("a copy of the data folder could not be sent; it will be tried again", "to", s.link.name, "error", err)
	}
	r.mu.Lock()
	if p := r.peers[s.link.id]; p != nil && err == nil {
		p.synced, p.movedAt = max(p.synced, s.copying), time.Now()
	}
	s.copying = 0
	r.mu.Unlock()
	if err != nil {
		s.copyPause = min(2*s.copyPause+r.tickLength(), 5*time.Second)
		chans.Sleep(s.ctx, s.copyPause)
	}
	r.mu.Lock()
	defer r.unlock()
	if o == r.leading {
		r.raft.ReportSnapshot(uint64(s.link.id), result)
	}
}
