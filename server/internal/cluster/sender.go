package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/chans"
	"github.com/millrace-mq/millrace/wal"
)

// sender sends a leader's batches to one follower, for one term.
type sender struct {
	// Immutable.
	opening *opening
	ctx     context.Context
	cancel  context.CancelFunc
	wake    chan struct{}

	// Guarded by the replica's mutex.
	queue     []span
	wantsCopy bool
	copying   segment.LSN // the log is needed from here on, for a copy that is under way

	// Owned by the goroutine.
	link      link
	next      uint64       // the index that continues what was sent
	entries   *wal.Entries // at next; nil if that has to be located
	frame     []byte
	copyPause time.Duration
}

// span is one MsgApp, or several that continue each other.
type span struct {
	appendHead
	count uint64
}

// maxSpans bounds the queue of a follower that does not read.
const maxSpans = 64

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
	count := uint64(len(m.Entries))
	switch n := len(s.queue); {
	case m.GetType() == pb.MsgSnap:
		s.queue, s.wantsCopy = nil, true
	case n > 0 && s.queue[n-1].prevIndex+s.queue[n-1].count == m.GetIndex():
		s.queue[n-1].count += count
		s.queue[n-1].commit = m.GetCommit()
	case n < maxSpans:
		s.queue = append(s.queue, span{appendHead{m.GetTerm(), m.GetCommit(), m.GetIndex(), m.GetLogTerm()}, count})
	}
	chans.Signal(s.wake)
}

func (s *sender) run() {
	defer s.link.close()
	r := s.opening.replica
	for s.wait() {
		r.mu.Lock()
		spans, wantsCopy := s.queue, s.wantsCopy
		s.queue, s.wantsCopy = nil, false
		r.mu.Unlock()
		if wantsCopy {
			s.copyFolder()
		}
		for _, span := range spans {
			if err := s.send(span); err != nil {
				s.failed(err)
				break
			}
		}
	}
}

func (s *sender) wait() bool { return chans.Await(s.ctx, s.wake) }

// send sends a span in frames of limited length.
//
// A span that does not continue the last one is sent without entries. Raft is then looking for the place where the logs part, and the
// entries would most likely be rejected. If they are missed, the follower rejects the next message and raft sends them again.
func (s *sender) send(span span) error {
	if span.prevIndex+1 != s.next {
		span.count, s.next, s.entries = 0, span.prevIndex+1, nil
	}
	if err := s.link.connect(s.ctx); err != nil {
		return err
	}
	if span.count > 0 {
		if err := s.locate(); err != nil {
			return err
		}
	}
	for first := true; first || span.count > 0; first = false {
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
	r.driveLocked(input{}, func() { r.raft.ReportUnreachable(uint64(s.link.id)) })
}

// copyFolder sends a copy of the data folder, and tells raft the result.
func (s *sender) copyFolder() {
	o, r := s.opening, s.opening.replica
	result, start := raft.SnapshotFinish, time.Now()
	sent, err := s.sendCopy()
	if err == nil {
		r.logger.Info("a copy of the data folder was sent", "to", s.link.name, "bytes", sent.bytes(), "duration", time.Since(start))
		s.next, s.entries, s.copyPause = sent.Index+1, nil, 0
	} else if result = raft.SnapshotFailure; s.ctx.Err() == nil {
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
		r.driveLocked(input{}, func() { r.raft.ReportSnapshot(uint64(s.link.id), result) })
	}
}
