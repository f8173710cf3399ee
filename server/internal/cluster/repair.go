package cluster

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/wal"
)

// repairer replaces the damaged records of a replica's log by those of other members. The node loses nothing, so it keeps its id and needs
// neither a leader nor a spare voter. The goroutine of repairLocked owns it while the replica runs, and then the node's goroutine.
type repairer struct {
	node     *Node
	cause    error // the damage that was found first
	recurs   bool  // the node has repaired a file recently
	searched bool
	damaged  []string // paths
	pieces   pieceCache
	pause    time.Duration
	due      time.Time // of the next attempt
}

// longestRepairPause is the longest time between two attempts.
const longestRepairPause = 30 * time.Second

// recurrence is the time after a repair in which further damage puts the whole disk in doubt.
const recurrence = 24 * time.Hour

// errRepairable ends a replica whose damage the others can repair. Files are replaced only while the folder is closed.
var errRepairable = errors.New("the replica starts over with a repaired log")

// repairLocked ends a damaged replica as soon as the others have all that it needs. It votes and serves until then.
func (r *replica) repairLocked() {
	if r.damage == nil || r.repairing {
		return
	}
	r.repairing, r.repairer.cause = true, r.damage
	r.spawnLocked(func() {
		for chans.Sleep(r.ctx, time.Until(r.repairer.due)) {
			r.mu.Lock()
			state := r.state
			r.mu.Unlock()
			if r.repairer.trial(r.ctx, &state, r.missingFiles()) {
				r.leave()
				r.cancel(errRepairable)
				return
			}
		}
	})
}

// missingFiles returns the paths of the files that were removed since the log was opened.
func (r *replica) missingFiles() []string {
	o, _ := r.node.open()
	if o == nil {
		return nil
	}
	if follower, leader := o.use(); follower == nil && leader == nil {
		return nil
	}
	defer o.users.Done()
	return o.log.MissingFiles()
}

// repairEnded repairs the log if damage has ended the replica. It returns errStartOver if the node can go on, and otherwise the cause.
func (r *replica) repairEnded(cause error) error {
	m := &r.repairer
	m.due, m.searched = time.Time{}, len(m.damaged) > 0
	repair := func() bool {
		return !time.Now().Before(m.due) && m.repair(&r.state)
	}
	const announcement = "this node's data is damaged; it asks the others for sound records"
	if errors.Is(cause, errRepairable) {
		r.logger.Error(announcement, "files", m.damaged)
		if !repair() { // the next replica must not end for it at once
			r.node.repairDue = time.Now().Add(longestRepairPause)
		}
		return errStartOver
	}
	if damage, ok := errors.AsType[*damageError](cause); ok && !damage.lost && !r.state.Lost && !errors.Is(cause, errOutdated) {
		r.logger.Error(announcement, "error", cause)
		m.cause = cause
		if damage.repair = repair; repair() {
			return errStartOver
		}
	}
	return cause
}

// trial reports whether the others have all that the open log needs. It changes nothing.
func (m *repairer) trial(ctx context.Context, s *memberState, missing []string) bool {
	m.pieces = newPieceCache()
	done, err := m.attempt(ctx, s, m.checkRoom)
	for _, path := range missing { // the log can read them only until it is closed
		if err == nil && !slices.Contains(done, path) {
			err = &fs.PathError{Op: "fetch", Path: path, Err: fs.ErrNotExist}
		}
	}
	if m.pieces.room = 0; err != nil && ctx.Err() == nil {
		m.pieces = pieceCache{}
	}
	m.postpone(ctx, err)
	return len(done) > 0 && err == nil
}

// repair replaces files of the closed log, and reports whether it has made progress.
func (m *repairer) repair(s *memberState) bool {
	done, err := m.attempt(m.node.ctx, s, m.replace)
	m.pieces = pieceCache{}
	m.postpone(m.node.ctx, err)
	return len(done) > 0
}

// postpone sets the time of the next attempt, and logs the failure of the first.
func (m *repairer) postpone(ctx context.Context, failure error) {
	if failure != nil && m.pause == 0 && ctx.Err() == nil {
		m.node.logger.Warn("the log cannot be repaired from the other nodes at present", "error", failure)
	}
	m.pause = min(2*m.pause+probePause, longestRepairPause)
	m.due = time.Now().Add(m.pause)
}

// refill passes the contents of each missing file to use, and returns the paths for which that has succeeded.
func (m *repairer) refill(s *memberState, others wal.PieceSource, use func(string, []byte) error) (done []string, err error) {
	e, binding := m.node.folder.loadExtent(s)
	if !binding {
		e = extent{}
	}
	err = m.node.heads.Refill(m.node.folder.join(logDir), m.node.folder.join(inventoryName), e.First, others, func(path string, data []byte) error {
		err := use(path, data)
		if err == nil {
			done = append(done, path)
		}
		return err
	})
	return done, err
}

// attempt is refill for both missing and damaged files. One that fails does not hold up the rest, which another node may be waiting for.
func (m *repairer) attempt(ctx context.Context, s *memberState, use func(string, []byte) error) (done []string, failure error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	others := m.node.pieceSource(ctx, s, &m.pieces)
	if done, failure = m.refill(s, others, use); len(done) == 0 {
		failure = errors.Join(failure, m.search(ctx))
		others = m.node.pieceSource(ctx, s, &m.pieces) // a node closes an idle connection
	}
	for _, path := range m.damaged {
		if ctx.Err() != nil || slices.Contains(done, path) {
			continue
		}
		repaired, err := wal.RepairFile(path, others)
		if repaired != nil {
			err = use(path, repaired)
		}
		if repaired != nil && err == nil || repaired == nil && errors.Is(err, fs.ErrNotExist) { // it may have been retired meanwhile
			done = append(done, path)
		} else if failure == nil {
			failure = err
		}
	}
	return done, errors.Join(failure, ctx.Err())
}

// search finds the damaged files once. If the cause names one, the scrubber is left to check the others. It reads the whole log only if
// the cause names none, or if damage recurs.
func (m *repairer) search(ctx context.Context) error {
	if m.searched {
		return nil
	}
	m.node.folder.uncache(logDir)
	if path := m.suspect(); path != "" && !m.recurs && wal.VerifyFile(path) != nil {
		m.damaged, m.searched = []string{path}, true
		return nil
	}
	report, err := wal.VerifyWatched(m.node.folder.join(logDir), func(int64) error { return ctx.Err() })
	for _, fault := range report.Faults {
		if _, absent := os.Stat(fault.Path); absent == nil && !slices.Contains(m.damaged, fault.Path) {
			m.damaged = append(m.damaged, fault.Path)
		}
	}
	m.searched = err == nil
	return err
}

// suspect returns the path of the sealed file that the cause names, or "".
func (m *repairer) suspect() (path string) {
	if fault, ok := errors.AsType[wal.Fault](m.cause); ok {
		path = fault.Path
	} else if failed, ok := errors.AsType[*fs.PathError](m.cause); ok {
		path = failed.Path
	} else if corrupt, ok := errors.AsType[*segment.CorruptError](m.cause); ok {
		path = wal.FileOf(m.node.folder.join(logDir), corrupt.LSN)
	}
	path = m.node.folder.join(logDir, filepath.Base(path)) // the damage may have shown in a hard link
	if m.node.heads.Contents(path).Fingerprint == "" {
		return ""
	}
	return path
}

func (m *repairer) checkRoom(path string, repaired []byte) error {
	free, err := m.node.cfg.Follower.Disk.Free(filepath.Dir(path))
	if err == nil && free < uint64(len(repaired)) {
		return wal.ErrFull
	}
	return err
}

// replace stores a repaired file. The file that was replaced last stays in damagedDir, for an operator to look at.
func (m *repairer) replace(path string, repaired []byte) error {
	aside := m.node.folder.join(damagedDir, "repaired")
	if errors.Join(os.RemoveAll(aside), os.MkdirAll(aside, 0o750)) == nil {
		_ = os.Link(path, filepath.Join(aside, filepath.Base(path))) // best effort: the log may be on another file system
	}
	if err := wal.ReplaceFile(path, repaired); err != nil {
		return err
	}
	m.node.repairedAt = time.Now()
	m.node.logger.Warn("a damaged file was repaired with records from the other nodes; check this node's disk", "file", path)
	return nil
}
