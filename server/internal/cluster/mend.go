package cluster

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/chans"
	"github.com/millrace-mq/millrace/server/internal/group"
	"github.com/millrace-mq/millrace/wal"
)

// mender replaces the damaged records of a replica's log by those of other members. The node loses nothing, so it keeps its id and needs
// neither a leader nor a spare voter. The goroutine of mendLocked owns it while the replica runs, and then the node's goroutine.
type mender struct {
	node     *Node
	searched bool
	damaged  []string // paths
	pause    time.Duration
	due      time.Time // of the next attempt
}

// longestMendPause is the longest time between two attempts.
const longestMendPause = 30 * time.Second

// errMendable ends a replica whose damage the others can mend. Files are replaced only while the folder is closed.
var errMendable = errors.New("the replica starts over with a repaired log")

// mendLocked ends a damaged replica as soon as the others have all that it needs. It votes and serves until then.
func (r *replica) mendLocked() {
	if r.damage == nil || r.mending {
		return
	}
	r.mending = true
	r.spawnLocked(func() {
		for chans.Sleep(r.ctx, time.Until(r.mender.due)) {
			r.mu.Lock()
			state := r.state
			r.mu.Unlock()
			if r.mender.attempt(r.ctx, &state, r.mender.checkRoom) {
				r.leave()
				r.cancel(errMendable)
				return
			}
		}
	})
}

// mendEnded mends the log if damage has ended the replica. It returns errStartOver if the node can go on, and otherwise the cause.
func (r *replica) mendEnded(cause error) error {
	if r.synced.Last != 0 && (errors.Is(cause, errMendable) || errors.As(cause, new(*damageError))) {
		r.node.beforeDamage = extent{ID: r.id, Copied: r.state.Copied, Reached: r.synced.Last}
	}
	m := &r.mender
	m.due, m.searched = time.Time{}, len(m.damaged) > 0
	mend := func() bool {
		return !time.Now().Before(m.due) && (m.refill(&r.state) || m.attempt(r.node.ctx, &r.state, m.replace))
	}
	const announcement = "this node's data is damaged; it asks the others for sound records"
	if errors.Is(cause, errMendable) {
		r.logger.Error(announcement, "files", m.damaged)
		if !mend() { // the next replica must not end for it at once
			r.node.mendDue = time.Now().Add(longestMendPause)
		}
		return errStartOver
	}
	if damage, ok := errors.AsType[*damageError](cause); ok && !damage.lost && !r.state.Lost && !errors.Is(cause, errOutdated) {
		r.logger.Error(announcement, "error", cause)
		if damage.mend = mend; mend() {
			return errStartOver
		}
	}
	return cause
}

// checkNothingLost fails if the log is shorter than when damage ended the last replica. The newest file may have been removed too, and a
// node that has forgotten what it acknowledged must not vote under its id.
func (r *replica) checkNothingLost(last segment.LSN) error {
	had := r.node.beforeDamage
	r.node.beforeDamage = extent{} // a leader may cut the log from now on
	if had.ID == r.id && had.Copied == r.state.Copied && last < had.Reached {
		return &damageError{lost: true, error: fmt.Errorf("the log ends with record %d, and had %d before it was damaged", last, had.Reached)}
	}
	return nil
}

// refill fetches missing segments into the closed log, and reports whether it got any.
func (m *mender) refill(s *memberState) (stored bool) {
	ctx, cancel := context.WithCancel(m.node.ctx)
	defer cancel()
	e := m.node.folder.loadExtent()
	if e.ID != s.ID || e.Copied != s.Copied || s.Membership.Level < group.LevelUpkeep { // see checkExtent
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

// attempt passes the mended contents of each damaged file to use. It reports whether there was one, and none has failed.
func (m *mender) attempt(ctx context.Context, s *memberState, use func(path string, mended []byte) error) (ok bool) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	others := m.node.pieceSource(ctx, s)
	failure := m.search(ctx)
	for i := 0; i < len(m.damaged) && failure == nil; i++ {
		switch mended, err := wal.MendFile(m.damaged[i], others); {
		case errors.Is(err, fs.ErrNotExist): // it was retired meanwhile
			ok = true
		case mended != nil:
			ok, failure = true, use(m.damaged[i], mended)
		default:
			failure = err
		}
	}
	if failure != nil && m.pause == 0 && ctx.Err() == nil {
		m.node.logger.Warn("the log cannot be repaired from the other nodes at present", "error", failure)
	}
	m.pause = min(2*m.pause+probePause, longestMendPause)
	m.due = time.Now().Add(m.pause)
	return ok && failure == nil
}

// search reads the whole log once, since a disk that has damaged one file may have damaged more.
func (m *mender) search(ctx context.Context) error {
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

func (m *mender) checkRoom(path string, mended []byte) error {
	free, err := m.node.cfg.Follower.Disk.Free(filepath.Dir(path))
	if err == nil && free < uint64(len(mended)) {
		return wal.ErrFull
	}
	return err
}

// replace stores a mended file. The file that was replaced last stays in damagedDir, for an operator to look at.
func (m *mender) replace(path string, mended []byte) error {
	aside := m.node.folder.join(damagedDir, "mended")
	if errors.Join(os.RemoveAll(aside), os.MkdirAll(aside, 0o750)) == nil {
		_ = os.Link(path, filepath.Join(aside, filepath.Base(path))) // best effort: the log may be on another file system
	}
	if err := wal.ReplaceFile(path, mended); err != nil {
		return err
	}
	m.node.logger.Warn("a damaged file was repaired with records from the other nodes; check this node's disk", "file", path)
	return nil
}
