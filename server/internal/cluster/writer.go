package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/cluster/follower"
	"github.com/millrace-mq/millrace/server/internal/store"
	"github.com/millrace-mq/millrace/wal"
)

// The writer does raft's disk work in the order in which raft asks for it. It also opens and closes the folder, because the role follows
// from the entries: a leader's own need a broker, and all others a follower.

func (r *replica) enqueueLocked(m *pb.Message, in input) {
	w := write{Message: m}
	switch {
	case m.GetType() == pb.MsgStorageApply:
	case m.Snapshot != nil:
		w.arrival, in.arrival.taken = in.arrival, true
	case len(m.Entries) > 0 && in.frame != nil:
		w.frame, in.frame.taken = in.frame, true
	case len(m.Entries) > 0:
		w.own = r.leading
	}
	// Most writes of a leader have nothing left to do but wait for the sync.
	if r.writes.empty() && w.own != nil && w.own == r.opening && !r.changesVote(m) {
		if err := r.storage.append(m.Entries); err != nil {
			r.cancel(err)
		}
		r.responses = append(r.responses, responses{r.storage.last, m.Responses})
		return
	}
	r.writes.push(w)
	chans.Signal(r.wakeWriter)
}

func (r *replica) changesVote(m *pb.Message) bool {
	return m.Term != nil && (m.GetTerm() != r.state.Term || memberID(m.GetVote()) != r.state.Vote)
}

// writeAll is the writer.
func (r *replica) writeAll() (err error) {
	for err == nil && r.ctx.Err() == nil {
		r.mu.Lock()
		w := r.writes.first()
		deposed := r.opening != nil && r.opening.term != 0 && r.opening != r.leading && !r.leaving
		r.mu.Unlock()
		switch {
		case w.Message != nil && w.GetType() == pb.MsgStorageApply:
			err = r.apply(w)
		case w.Message != nil:
			err = r.store(w)
		case deposed:
			err = r.reopen(r.newOpening(0), r.storage.last)
		default:
			chans.Await(r.ctx, r.wakeWriter)
		}
	}
	return err
}

// save changes the member file. A node without data has none: it is a new member again after a restart.
func (r *replica) save(change func(*memberState)) error {
	next := r.state
	change(&next)
	if next.Origin != 0 {
		if err := r.node.folder.save(&next); err != nil {
			return err
		}
		r.node.setCluster(r.cluster)
		r.node.endTurn()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.state = next
	r.node.noteMembership(&next.Membership)
	return nil
}

// store handles a MsgStorageAppend.
func (r *replica) store(w write) (err error) {
	if r.changesVote(w.Message) {
		if err := r.save(func(s *memberState) { s.Term, s.Vote = w.GetTerm(), memberID(w.GetVote()) }); err != nil {
			return err
		}
	}
	switch {
	case w.arrival != nil:
		err = r.install(w.arrival)
	case w.frame != nil:
		err = r.take(w.Entries[0].GetIndex(), w.frame.batches[len(w.frame.batches)-len(w.Entries):])
	case w.own != nil && w.own != r.opening:
		err = r.reopen(w.own, w.Entries[0].GetIndex()-1)
	}
	if err != nil {
		return err
	}
	r.mu.Lock()
	defer r.unlock()
	if len(w.Entries) > 0 {
		err = r.storage.append(w.Entries)
	}
	r.writes.pop()
	r.responses = append(r.responses, responses{r.storage.last, w.Responses})
	r.respondLocked()
	return err
}

const (
	// fullPause is the time between two tries to write to a full disk.
	fullPause = 250 * time.Millisecond
	// reservePatience is how long compaction may try to make room for a batch before the batch takes the reserve, which compaction uses too.
	reservePatience = 3 * time.Second
)

// take writes a leader's batches, in place of those that the log has from their first index on.
func (r *replica) take(first uint64, batches []wal.Entry) error {
	r.mu.Lock()
	leaving, written := r.leaving, r.written.Index
	r.mu.Unlock()
	if r.opening.term != 0 && leaving { // the handover is complete
		<-r.ctx.Done()
		return context.Cause(r.ctx)
	}
	if r.opening.term != 0 || written >= first {
		if err := r.reopen(r.newOpening(0), first-1); err != nil {
			return err
		}
	}
	for _, batch := range batches {
		err := r.opening.follower.Take(batch)
		if errors.Is(err, wal.ErrFull) {
			err = r.takeWhenRoom(batch, err)
		}
		if errors.Is(err, wal.ErrDiverged) || errors.Is(err, segment.ErrCorrupt) || errors.Is(err, wal.ErrUnreadable) {
			return &damageError{error: err}
		} else if err != nil {
			return err
		}
	}
	return nil
}

// takeWhenRoom repeats a batch that a full disk has refused.
//
// Disks can fill before the leader has blocked its publishers, as under a quota. The records that free space, such as acks or a higher
// history floor, then come after the refused batch. So if nothing can be committed without this node, it spends its reserve to reach them.
func (r *replica) takeWhenRoom(batch wal.Entry, err error) error {
	stall := func(on bool) {
		r.mu.Lock()
		defer r.unlock()
		r.stalled = on
		// The checkpoint that makes room waits until the whole log is safe, and raft has not heard of this write's first batches.
		if !r.writes.hasLater(r.replacesLocked) {
			r.commitLocked(r.raft.Commit())
		}
	}
	defer stall(false)
	r.logger.Warn("the disk is full; this node falls behind until it has room, or is started with an empty folder", "error", err)
	for began := time.Now(); errors.Is(err, wal.ErrFull) && r.ctx.Err() == nil; {
		stall(true)
		chans.Sleep(r.ctx, fullPause)
		r.mu.Lock()
		batch.Vital = time.Since(began) >= reservePatience && neededToCommit(r.viewLocked(), r.id.String())
		r.mu.Unlock()
		err = r.opening.follower.Take(batch)
	}
	return err
}

// replacesLocked reports whether a write removes batches that the log has.
func (r *replica) replacesLocked(w write) bool {
	return w.arrival != nil || w.frame != nil && w.Entries[0].GetIndex() <= r.written.Index
}

// apply handles a MsgStorageApply that changes the membership, or has waited behind one.
func (r *replica) apply(w write) error {
	for _, e := range w.Entries {
		if e.GetType() != pb.EntryConfChange || e.GetIndex() <= max(r.state.Copied, r.state.Membership.index()) {
			continue
		}
		r.mu.Lock()
		c := *r.storage.changeAt(e.GetIndex())
		r.mu.Unlock()
		if err := r.save(func(s *memberState) { s.Membership = s.Membership.with(c) }); err != nil {
			return err
		}
		r.logger.Info("members changed", "change", c.Op, "node", c.Name, "id", c.ID.String(), "feature_level", r.state.Membership.Level)
		if c.Op == opRemove && c.ID == r.id {
			return errRemoved
		}
		if c.Level > r.cfg.level {
			return errLevel(c.Level, r.cfg.level)
		}
		r.mu.Lock()
		if !r.writes.hasLater(func(later write) bool { return later.arrival != nil }) { // raft has a newer membership then
			r.raft.ApplyChange(c.confChange())
		}
		if c.Op == opRemove {
			r.forgetLocked(c.ID)
		}
		r.unlock()
	}
	r.mu.Lock()
	defer r.unlock()
	r.writes.pop()
	r.appliedLocked(w.Message)
	return nil
}

// reopen closes the folder, removes the entries after index keep, and opens it in another role.
func (r *replica) reopen(o *opening, keep uint64) error {
	how := dropState
	if o.term != 0 && r.written.Index == keep {
		how = keepState
	}
	if err := r.closeOpening(how); err != nil {
		return err
	}
	if r.written.Index < keep { // this node was deposed before its broker could write raft's first entry
		return errStartOver
	}
	if r.written.Index > keep {
		if err := r.cut(keep); err != nil {
			return asDamage(err)
		}
	}
	if o.term != 0 {
		o.member.Next = keep + 1
		r.setOpening(o)
		go o.lead() // closeOpening waits for it
		return nil
	}
	if err := r.openFollower(o); err != nil {
		return err
	}
	if last := o.log.Last(); last != r.written.Last {
		return &damageError{lost: true, error: fmt.Errorf("the log ends with record %d, and had %d before it was reopened", last, r.written.Last)}
	}
	return nil
}

// cut removes the entries after an index from the closed log.
func (r *replica) cut(keep uint64) error {
	dir := r.node.folder.join(logDir)
	log, err := wal.Open(wal.Config{Dir: dir, Member: &wal.Member{Heads: r.node.heads}})
	if err != nil {
		return err
	}
	from, err := log.Locate(r.state.Origin, keep+1)
	if err != nil {
		return errors.Join(err, log.Close())
	}
	logger := r.logger.With("first", uint64(from), "last", uint64(r.written.Last))
	if path, err := r.keepCut(log, from); err != nil {
		logger.Warn("uncommitted records are removed, and no copy could be kept", "error", err)
	} else {
		logger.Warn("uncommitted records are removed", "kept_in", path)
	}
	if err := log.Close(); err != nil {
		return err
	}
	r.mu.Lock()
	term, _ := r.storage.Term(keep) // raft cuts no committed entry, so this one is not compacted
	r.mu.Unlock()
	r.lowerMark(position{Term: term, Index: keep})
	if err := r.node.folder.disk.Cut(dir, from); err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.written = wal.Stored{Term: term, Index: keep, Last: from - 1}
	r.synced = r.written
	for i := range r.responses { // those for an own entry that was never written must not hold up later ones
		r.responses[i].index = min(r.responses[i].index, keep)
	}
	r.setUncommittedLocked(slices.DeleteFunc(r.uncommitted, func(b wal.Stored) bool { return b.Index > keep }))
	return nil
}

// setUncommittedLocked replaces the uncommitted batches, and counts their bytes again.
func (r *replica) setUncommittedLocked(batches []wal.Stored) {
	r.uncommitted, r.backlog = batches, 0
	for _, b := range batches {
		r.backlog += b.Length
	}
}

func (r *replica) setOpening(o *opening) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.opening = o
}

// keepFree returns the bytes that a follower leaves free. Publishers are blocked when a majority is below the limit. Acknowledgements
// must still fit then, since they free space.
func (r *replica) keepFree() uint64 { return r.cfg.DiskFree() / 2 }

func (r *replica) openFollower(o *opening) error {
	cfg := r.cfg.Follower
	cfg.Cluster, cfg.DiskFree, cfg.AlarmFree = o, r.keepFree(), r.cfg.DiskFree
	f, err := follower.Open(cfg)
	if err != nil {
		o.cancel()
		return asDamage(err)
	}
	r.mu.Lock()
	defer r.unlock()
	o.follower, r.opening, r.notify = f, o, true
	return nil
}

// openFound opens the folder as a follower, and reads raft's storage from its log. A founder's first entry follows what it finds.
func (r *replica) openFound() error {
	o := r.newOpening(0)
	if err := r.openFollower(o); r.state.Origin == 0 && err != nil {
		return fmt.Errorf("this folder cannot begin a cluster: %v", err) // not a damageError: no other node has a copy
	} else if err != nil {
		return err
	}
	if r.state.Origin == 0 {
		if err := r.save(func(s *memberState) { s.Origin = o.log.Last() + 1 }); err != nil {
			return err
		}
		if err := r.node.folder.unmark(); err != nil {
			return err
		}
	}
	found, err := readLog(o.log, &r.state, o.follower.Checkpointed())
	if err != nil {
		return &damageError{error: err}
	}
	mark := r.mark.raise(positionOf(found.last)) // opening the log has synced it
	r.mu.Lock()
	defer r.unlock()
	r.storage, r.written, r.synced, r.applied = found.storage, found.last, found.last, found.committed.Index
	r.setUncommittedLocked(found.tail)
	r.raft.CheckMark(mark)
	r.notify = true
	r.safe.Store(uint64(found.committed.Last))
	return nil
}

// closeFolder is like closeOpening, but keeps nothing open for the next role, so the files may be replaced.
func (r *replica) closeFolder(how closing) error {
	return errors.Join(r.closeOpening(how), r.carryover.Release(r.logger))
}

// closeOpening closes the broker or the follower, which syncs the log.
func (r *replica) closeOpening(how closing) error {
	o := r.opening
	if o == nil {
		return nil
	}
	err := o.close(how)
	r.setOpening(nil)
	if err == nil {
		r.noteSynced(r.written.Last)
	}
	return err
}

// asDamage marks an error of opening the folder as damage, unless the machine or the version is its cause.
func asDamage(err error) error {
	var errno syscall.Errno
	if errors.As(err, &errno) || slices.ContainsFunc([]error{wal.ErrFull, wal.ErrStopped, store.ErrInUse, segment.ErrFeature, segment.ErrVersion},
		func(cause error) bool { return errors.Is(err, cause) }) {
		return err
	}
	return &damageError{error: err}
}
