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
	"github.com/millrace-mq/millrace/internal/sys/pace"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/wal"
)

// A follower that needs entries which the leader no longer has as segments gets a copy of the leader's folder. Raft calls that a snapshot.
// The copy is a backup, made of hard links, that is cut after the last committed entry. It must not wait for a commit, which may need that
// very follower. It is sent as a copyHead and the bytes of each file that the follower lacks.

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

	Fingerprint string `json:"fingerprint,omitempty"` // see wal.Contents
	Digest      uint64 `json:"digest,omitempty"`
}

// copyResult answers the head, and again the files.
type copyResult struct {
	Error   string `json:"error,omitempty"`
	Damaged bool   `json:"damaged,omitempty"` // the files did not pass the check

	Has []string `json:"has,omitempty"` // the log files that need not be sent, sorted
}

func (h *copyHead) bytes() (n int64) {
	for _, f := range h.Files {
		n += f.Size
	}
	return n
}

// slowestCopy is the least rate at which a follower must store a copy and check it, in bytes per second.
const slowestCopy = 5 << 20

// copyJob paces the reads or writes of a copy. The copy must keep up with the log, or its receiver would need the next one at once.
func copyJob(dir string) *pace.Job {
	job := pace.On(dir).NewJob()
	job.KeepsUp = true
	return job
}

// sendCopy makes a copy, sends it, and waits until the follower has installed it.
func (s *sender) sendCopy() (head copyHead, err error) {
	r := s.opening.replica
	c, err := r.dial(s.ctx, s.link.id, s.link.name, forCopy)
	if err != nil {
		return head, err
	}
	defer c.close()
	dir, err := groupdir.OutgoingPathNearLog(r.node.folder.path)
	if err != nil {
		return head, err
	}
	defer os.RemoveAll(dir)
	if head, err = s.makeCopy(dir); err != nil {
		return head, err
	}
	// The log keeps its files meanwhile, so a follower that hangs must not hold them for ever.
	allow := func(bytes int64) {
		c.SetDeadline(time.Now().Add(time.Minute + time.Duration(bytes/slowestCopy)*time.Second))
	}
	total := head.bytes() // a damaged follower also checks the files that it has
	allow(total)
	if err := errors.Join(c.writeJSON(&head), s.readCopyResult(c, dir, &head)); err != nil {
		return head, err
	}
	buf, job := make([]byte, frameTarget), copyJob(dir)
	s.unsent.Store(head.bytes())
	defer s.unsent.Store(0)
	for _, f := range head.Files {
		allow(f.Size)
		if err := f.send(c.Conn, dir, job, buf); err != nil {
			return head, err
		}
		s.unsent.Add(-f.Size)
		s.unlinkCopied(dir, f)
	}
	allow(total)
	return head, s.readCopyResult(c, dir, &head)
}

// send sends a file of the copy in dir.
func (f copyFile) send(to io.Writer, dir string, job *pace.Job, buf []byte) error {
	file, err := os.Open(filepath.Join(dir, f.Name))
	if err != nil {
		return err
	}
	return errors.Join(copyBytes(to, job.Reader(file), f.Size, buf), file.Close())
}

// readCopyResult reads an answer about the copy in dir, and leaves in head only the files that the follower lacks.
func (s *sender) readCopyResult(c *conn, dir string, head *copyHead) error {
	var result copyResult
	if err := c.readJSON(&result); err != nil || result.Error == "" {
		s.unlinkCopied(dir, head.omit(result.Has)...)
		return err
	}
	if result.Damaged && s.verifiesCopy { // the damage may be on either node's disk
		if report, err := wal.Verify(filepath.Join(dir, logDir)); err == nil && len(report.Faults) > 0 {
			s.opening.Damaged(report.Faults[0])
			return fmt.Errorf("%s; the leader's log is damaged: if no node has a sound copy, see 'Damage on every node' in docs/troubleshooting.md", result.Error)
		}
	}
	s.verifiesCopy = s.verifiesCopy || result.Damaged
	return errors.New(result.Error)
}

// unlinkCopied removes the links to files that the follower has, so that compaction can free their space during a long copy.
func (s *sender) unlinkCopied(dir string, files ...copyFile) {
	if s.verifiesCopy {
		return
	}
	for _, f := range files {
		_ = os.Remove(filepath.Join(dir, f.Name)) // the whole folder is removed later
	}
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
	r.mu.Lock()
	s.copying = segment.LSN(r.safe.Load())
	r.mu.Unlock()
	done, err := o.backup(s.ctx, dir)
	if errors.Is(err, fs.ErrNotExist) && len(r.missingFiles()) > 0 {
		o.Damaged(err)
	}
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
			c := r.node.heads.Contents(filepath.Join(dir, part, entry.Name()))
			head.Files = append(head.Files, copyFile{part + "/" + c.Name, info.Size(), c.Fingerprint, c.Digest})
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
	if r.ctx.Err() != nil { // the writer may still be installing the last one
		return context.Cause(r.ctx)
	}
	r.mu.Lock()
	r.noIncoming = false
	r.mu.Unlock()
	if err := r.receiveFiles(a.head, c); err != nil { // the log files stay for the next attempt
		r.node.setWaiting("a copy of the leader's data folder could not be stored: " + err.Error())
		damaged := errors.As(err, new(wal.Fault))
		return errors.Join(os.RemoveAll(r.node.folder.join(incomingIndex)), c.writeJSON(copyResult{Error: err.Error(), Damaged: damaged}))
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

// install replaces the folder's contents by a copy that raft has accepted. The writer calls it.
func (r *replica) install(a *arrival) error {
	if err := r.closeFolder(dropState); err != nil {
		return err
	}
	if level := a.head.Membership.Level; level > r.cfg.level {
		return errLevel(level, r.cfg.level)
	}
	r.lowerMark(position{Term: a.head.LogTerm, Index: a.head.Index})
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
