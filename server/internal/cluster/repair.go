package cluster

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/server/internal/chans"
	"github.com/millrace-mq/millrace/wal"
)

// repairer replaces the damaged records of a replica's log by those of other members. The node loses nothing, so it keeps its id and needs
// neither a leader nor a spare voter. The goroutine of repairLocked owns it while the replica runs, and then the node's goroutine.
type repairer struct {
	node     *Node
	searched bool
	damaged  []string // paths
	pause    time.Duration
	due      time.Time // of the next attempt
}

// longestRepairPause is the longest time between two attempts.
const longestRepairPause = 30 * time.Second

// errRepairable ends a replica whose damage the others can repair. Files are replaced only while the folder is closed.
var errRepairable = errors.New("the replica starts over with a repaired log")

// repairLocked ends a damaged replica as soon as the others have all that it needs. It votes and serves until then.
func (r *replica) repairLocked() {
	if r.damage == nil || r.repairing {
		return
	}
	r.repairing = true
	r.spawnLocked(func() {
		for chans.Sleep(r.ctx, time.Until(r.repairer.due)) {
			r.mu.Lock()
			state := r.state
			r.mu.Unlock()
			if r.repairer.attempt(r.ctx, &state, r.repairer.checkRoom) {
				r.leave()
				r.cancel(errRepairable)
				return
			}
		}
	})
}

// repairEnded repairs the log if damage has ended the replica. It returns errStartOver if the node can go on, and otherwise the cause.
func (r *replica) repairEnded(cause error) error {
	m := &r.repairer
	m.due, m.searched = time.Time{}, len(m.damaged) > 0
	repair := func() bool {
		return !time.Now().Before(m.due) && (m.refill(&r.state) || m.attempt(r.node.ctx, &r.state, m.replace))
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
		if damage.repair = repair; repair() {
			return errStartOver
		}
	}
	return cause
}

// refill fetches missing segments into the closed log, and reports whether it got any.
func (m *repairer) refill(s *memberState) (stored bool) {
	ctx, cancel := context.WithCancel(m.node.ctx)
	defer cancel()
	e, binding := m.node.folder.loadExtent(s)
	if !binding {
		e = extent{}
	}
	err := wal.Refill(m.node.folder.join(logDir), e.First, m.node.pieceSource(ctx, s), func(path string, data []byte) error {
		err := m.replace(path, data)
		stored = stored || err == nil
		return err
	})
	if err != nil && m.pause == 0 && ctx.Err() == nil {
		m.node.logger.Warn("missing log files cannot be fetched from the other nodes at present", "error", err)
	}
	return stored
}

// attempt passes the repaired contents of each damaged file to use. It reports whether there was one, and none has failed.
func (m *repairer) attempt(ctx context.Context, s *memberState, use func(path string, repaired []byte) error) (ok bool) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	others := m.node.pieceSource(ctx, s)
	failure := m.search(ctx)
	for i := 0; i < len(m.damaged) && failure == nil; i++ {
		switch repaired, err := wal.RepairFile(m.damaged[i], others); {
		case errors.Is(err, fs.ErrNotExist): // it was retired meanwhile
			ok = true
		case repaired != nil:
			ok, failure = true, use(m.damaged[i], repaired)
		default:
			failure = err
		}
	}
	if failure != nil && m.pause == 0 && ctx.Err() == nil {
		m.node.logger.Warn("the log cannot be repaired from the other nodes at present", "error", failure)
	}
	m.pause = min(2*m.pause+probePause, longestRepairPause)
	m.due = time.Now().Add(m.pause)
	return ok && failure == nil
}

// search reads the whole log once, since a disk that has damaged one file may have damaged more.
func (m *repairer) search(ctx context.Context) error {
	if m.searched {
		return nil
	}
	m.node.folder.uncache(logDir)
	report, err := wal.VerifyWatched(m.node.folder.join(logDir), func(int64) error { return ctx.Err() })
	for _, fault := range report.Faults {
		if _, absent := os.Stat(fault.Path); absent == nil && !slices.Contains(m.damaged, fault.Path) {
			m.damaged = append(m.damaged, fault.Path)
		}
	}
	m.searched = err == nil
	return err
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
	m.node.logger.Warn("a damaged file was repaired with records from the other nodes; check this node's disk", "file", path)
	return nil
}
