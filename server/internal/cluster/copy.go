package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	pb "go.etcd.io/raft/v3/raftpb"

	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/store"
	"github.com/millrace-mq/millrace/wal"
)

// A follower that needs entries which the leader no longer has as segments gets a copy of the leader's folder. Raft calls that a snapshot.
// The copy is a backup, made of hard links, that is cut after the last committed entry. It must not wait for a commit, which may need that
// very follower. It is sent as a copyHead and the bytes of each file.

type copyHead struct {
	Term       uint64      `json:"term"`
	Index      uint64      `json:"index"` // of the last entry
	LogTerm    uint64      `json:"log_term"`
	Origin     segment.LSN `json:"origin"`
	Membership membership  `json:"membership"`
	Files      []copyFile  `json:"files"`
}

type copyFile struct {
	Name string `json:"name"` // relative to the data folder
	Size int64  `json:"size"`
}

// copyResult answers the head, and again the files.
type copyResult struct {
	Error   string `json:"error,omitempty"`
	Damaged bool   `json:"damaged,omitempty"` // the files did not pass the check
}

func (h *copyHead) bytes() (n int64) {
	for _, f := range h.Files {
		n += f.Size
	}
	return n
}

// slowestCopy is the least rate at which a follower must store a copy and check it, in bytes per second.
const slowestCopy = 5 << 20

// sendCopy makes a copy, sends it, and waits until the follower has installed it.
func (s *sender) sendCopy() (head copyHead, err error) {
	r := s.opening.replica
	c, _, err := r.dial(s.ctx, s.link.id, s.link.name, forCopy)
	if err != nil {
		return head, err
	}
	defer c.close()
	dir, err := filepath.Abs(r.node.folder.join(store.Outgoing, newID().String()))
	if err != nil {
		return head, err
	}
	defer os.RemoveAll(dir)
	if head, err = s.makeCopy(dir); err != nil {
		return head, err
	}
	answered := func() error {
		var result copyResult
		if err := c.readJSON(&result); err != nil || result.Error == "" {
			return err
		}
		if result.Damaged { // on either node's disk
			if report, err := wal.Verify(filepath.Join(dir, logDir)); err == nil && len(report.Faults) > 0 {
				s.opening.Damaged(report.Faults[0])
			}
		}
		return errors.New(result.Error)
	}
	// The log keeps its files meanwhile, so a follower that hangs must not hold them for ever.
	allow := func(bytes int64) {
		c.SetDeadline(time.Now().Add(time.Minute + time.Duration(bytes/slowestCopy)*time.Second))
	}
	allow(0)
	if err := errors.Join(c.writeJSON(&head), answered()); err != nil {
		return head, err
	}
	buf := make([]byte, frameTarget)
	for _, f := range head.Files {
		allow(f.Size)
		file, err := os.Open(filepath.Join(dir, f.Name))
		if err != nil {
			return head, err
		}
		if err := errors.Join(copyBytes(c.Conn, file, f.Size, buf), file.Close()); err != nil {
			return head, err
		}
	}
	allow(head.bytes())
	return head, answered()
}

// copyBytes is io.CopyN with a buffer.
func copyBytes(to io.Writer, from io.Reader, size int64, buf []byte) error {
	for size > 0 {
		piece := buf[:min(size, int64(len(buf)))]
		if _, err := io.ReadFull(from, piece); err != nil {
			return err
		}
		if _, err := to.Write(piece); err != nil {
			return err
		}
		size -= int64(len(piece))
	}
	return nil
}

func (s *sender) makeCopy(dir string) (head copyHead, err error) {
	o, r := s.opening, s.opening.replica
	o.copying <- struct{}{}
	defer func() { <-o.copying }()
	if err := os.MkdirAll(filepath.Dir(dir), 0o750); err != nil {
		return head, err
	}
	r.mu.Lock()
	s.copying = segment.LSN(r.safe.Load())
	r.mu.Unlock()
	done, err := o.backup(s.ctx, dir)
	if err != nil {
		return head, err
	}
	last := min(done.Last, segment.LSN(r.safe.Load())) // the copied checkpoint is not later
	if err := wal.Cut(filepath.Join(dir, logDir), last+1); err != nil {
		return head, err
	}
	if err := o.log.Walk(last, func(b wal.Stored) bool { head.Index, head.LogTerm = b.Index, b.Term; return false }); err != nil {
		return head, err
	}
	r.mu.Lock()
	head.Term, head.Origin, head.Membership = o.term, r.state.Origin, r.state.Membership
	r.mu.Unlock()
	if head.Index == 0 || head.Membership.index() > head.Index {
		return head, errors.New("the members have changed meanwhile")
	}
	for _, part := range []string{indexDir, logDir} {
		entries, err := os.ReadDir(filepath.Join(dir, part))
		if err != nil && !errors.Is(err, fs.ErrNotExist) { // a damaged index is left out
			return head, err
		}
		for _, entry := range entries {
			info, err := entry.Info()
			if err != nil {
				return head, err
			}
			head.Files = append(head.Files, copyFile{part + "/" + entry.Name(), info.Size()})
		}
	}
	return head, nil
}

// arrival is a copy that was received.
type arrival struct {
	head      *copyHead
	taken     bool // raft has accepted it
	installed chan struct{}
}

// receiveCopy stores a copy beside the node's own files, and gives it to raft.
func (r *replica) receiveCopy(p *peer, c *conn) error {
	a := &arrival{head: new(copyHead), installed: make(chan struct{})}
	if err := c.readJSON(a.head); err != nil {
		return err
	}
	if !r.receiving.TryLock() {
		return c.writeJSON(copyResult{Error: "another copy is being received"})
	}
	defer r.receiving.Unlock()
	if damaged, err := r.receiveFiles(a.head, c); err != nil {
		r.node.setWaiting("a copy of the leader's data folder could not be stored: " + err.Error())
		return errors.Join(r.node.folder.discardIncoming(), c.writeJSON(copyResult{Error: err.Error(), Damaged: damaged}))
	}
	r.mu.Lock()
	r.stepLocked(&pb.Message{
		Type: pb.MsgSnap.Enum(), From: new(uint64(p.id)), To: new(uint64(r.id)), Term: &a.head.Term,
		Snapshot: &pb.Snapshot{Metadata: &pb.SnapshotMetadata{Index: &a.head.Index, Term: &a.head.LogTerm, ConfState: a.head.Membership.confState()}},
	}, input{arrival: a})
	r.unlock()
	if !a.taken { // the log has that entry already, or the leader is an old one
		return errors.Join(r.node.folder.discardIncoming(), c.writeJSON(copyResult{}))
	}
	select {
	case <-a.installed:
		return c.writeJSON(copyResult{})
	case <-r.ctx.Done():
		return context.Cause(r.ctx)
	}
}

// receiveFiles writes, syncs and verifies the files of a copy.
func (r *replica) receiveFiles(head *copyHead, c *conn) (damaged bool, err error) {
	f := r.node.folder
	if err := errors.Join(f.discardIncoming(), os.MkdirAll(f.join(incomingLog), 0o750), os.MkdirAll(f.join(incomingIndex), 0o750)); err != nil {
		return false, err
	}
	if err := r.makeRoom(uint64(head.bytes())); err != nil {
		return false, err
	}
	if err := c.writeJSON(copyResult{}); err != nil {
		return false, err
	}
	buf := make([]byte, frameTarget)
	for _, want := range head.Files {
		path, err := f.incomingPath(want.Name)
		if err != nil {
			return false, err
		}
		file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o640)
		if err != nil {
			return false, err
		}
		if err = copyBytes(file, c.in, want.Size, buf); err == nil {
			err = f.sync(file)
		}
		if err := errors.Join(err, file.Close()); err != nil {
			return false, err
		}
	}
	report, err := wal.VerifyWatched(f.join(incomingLog), func(int64) error { return r.ctx.Err() })
	if err != nil {
		return false, err
	}
	if len(report.Faults) > 0 {
		return true, fmt.Errorf("the copy is damaged: %w", report.Faults[0])
	}
	return false, groupdir.Sync(f.join(incomingLog), f.join(incomingIndex), f.join(logDir), f.path)
}

// makeRoom checks that a copy fits on the disk. Files that were set aside go if it does not.
func (r *replica) makeRoom(bytes uint64) error {
	f := r.node.folder
	for first := true; ; first = false {
		free, err := r.cfg.Follower.Disk.Free(f.join(logDir))
		if err != nil || free >= bytes+r.keepFree() {
			return err
		}
		if !first {
			return fmt.Errorf("it has %d bytes, and node %s has %d free; make room there, or empty its data folder", bytes, r.cfg.Name, free)
		}
		if err := os.RemoveAll(f.join(damagedDir)); err != nil {
			return err
		}
	}
}

// install replaces the folder's contents by a copy that raft has accepted. The writer calls it.
func (r *replica) install(a *arrival) error {
	if err := r.closeFolder(false); err != nil {
		return err
	}
	if level := a.head.Membership.Level; level > r.cfg.level {
		return errLevel(level, r.cfg.level)
	}
	if err := r.save(func(s *memberState) {
		s.Origin, s.Membership, s.Copied, s.Installing = a.head.Origin, a.head.Membership, a.head.Index, true
	}); err != nil {
		return err
	}
	state := r.state
	if err := r.node.folder.install(&state); err != nil {
		return err
	}
	r.mu.Lock()
	r.state, r.unsynced = state, nil
	r.safe.Store(0)
	r.mu.Unlock()
	if err := r.openFound(); err != nil {
		return err
	}
	if r.written.Index != a.head.Index {
		return &damageError{error: fmt.Errorf("the copy ends with entry %d instead of %d", r.written.Index, a.head.Index)}
	}
	r.logger.Info("a copy of the leader's data folder is installed", "last", uint64(r.written.Last), "bytes", a.head.bytes())
	close(a.installed)
	return nil
}
