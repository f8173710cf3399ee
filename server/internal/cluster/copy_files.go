package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/wal"
)

// receiveFiles gathers, verifies and syncs the files of a copy. Damage is returned as a wal.Fault.
func (r *replica) receiveFiles(head *copyHead, c *conn) error {
	f := r.node.folder
	if err := errors.Join(os.RemoveAll(f.join(incomingIndex)), os.MkdirAll(f.join(incomingLog), 0o750), os.MkdirAll(f.join(incomingIndex), 0o750)); err != nil {
		return err
	}
	want, err := f.logOf(head)
	if err != nil {
		return err
	}
	log, kept, err := r.assemble(want, r.trustedHeads(), true)
	if err != nil {
		return err
	}
	head.omit(kept)
	if err := r.makeRoom(uint64(head.bytes())); err != nil {
		return err
	}
	if err := c.writeJSON(copyResult{Has: kept}); err != nil {
		return err
	}
	if err := f.storeFiles(head.Files, c, log); err != nil {
		return err
	}
	for _, name := range log.Unsynced() {
		file, err := os.Open(f.join(incomingLog, name))
		if err == nil {
			err = errors.Join(f.sync(file), file.Close())
		}
		if err != nil {
			return err
		}
	}
	return errors.Join(log.Check(), f.syncFolders(f.join(incomingLog), f.join(incomingIndex), f.join(logDir), f.path))
}

// logOf checks the names in a copy, and returns its log files.
func (f folder) logOf(head *copyHead) (log []wal.Contents, err error) {
	for _, file := range head.Files {
		if _, err := f.incomingPath(file.Name); err != nil {
			return nil, err
		}
		if name, ok := file.logName(); ok {
			log = append(log, wal.Contents{Name: name, Fingerprint: file.Fingerprint, Digest: file.Digest})
		}
	}
	return log, nil
}

// trustedHeads returns the node's heads, or nil if it has found damage, so that a copy verifies every file that it keeps.
func (r *replica) trustedHeads() *wal.Heads {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.damage != nil {
		return nil
	}
	return r.node.heads
}

// assemble begins the log of a copy with this node's own files, and returns the names of the leader's files that it does not need. With
// substitutes, it also uses compacted files that have the same records as the leader's, but other boundaries.
func (r *replica) assemble(want []wal.Contents, heads *wal.Heads, substitutes bool) (log *wal.Assembly, spared []string, err error) {
	f, plan := r.node.folder, want
	if substitutes {
		names, _ := logFiles(f.join(logDir)) // linkOwnFiles reports an error
		var own []wal.Contents
		for _, name := range names {
			own = append(own, heads.Contents(f.join(logDir, name)))
		}
		plan = wal.Substitute(want, own)
	}
	names, err := r.linkOwnFiles(plan, heads)
	if err != nil {
		return nil, nil, err
	}
	if log, err = heads.Assemble(r.ctx, f.join(incomingLog), names); err != nil {
		return nil, nil, err
	}
	missing := make(map[string]bool)
	for _, name := range names {
		missing[name] = true
	}
	for _, name := range log.Kept() {
		delete(missing, name)
	}
	for _, file := range want {
		if !missing[file.Name] {
			spared = append(spared, file.Name)
		}
		delete(missing, file.Name)
	}
	if len(missing) > 0 { // a substitute is damaged or gone, and the leader has no such file
		return r.assemble(want, heads, false)
	}
	return log, spared, nil
}

// linkOwnFiles leaves in incomingLog just those files of a log that this node has: from an interrupted copy, in its own log, or set aside.
// It returns the names of all files.
func (r *replica) linkOwnFiles(log []wal.Contents, heads *wal.Heads) (names []string, err error) {
	f, wanted := r.node.folder, make(map[string]string)
	for _, file := range log {
		names, wanted[file.Name] = append(names, file.Name), file.Fingerprint
	}
	release, err := r.holdLog()
	if err != nil {
		return nil, err
	}
	defer release()
	for _, dir := range []string{incomingLog, logDir, filepath.Join(damagedDir, logDir)} {
		found, err := logFiles(f.join(dir))
		for _, name := range found {
			switch matches := wanted[name] != "" && heads.Contents(f.join(dir, name)).Fingerprint == wanted[name]; {
			case !matches && dir == incomingLog:
				err = errors.Join(err, os.Remove(f.join(dir, name)))
			case matches && (dir == incomingLog || os.Link(f.join(dir, name), f.join(incomingLog, name)) == nil):
				delete(wanted, name)
			}
		}
		if err != nil {
			return nil, err
		}
	}
	return names, nil
}

// holdLog keeps the log from reusing a file while that is linked. It never reuses one that has a second name.
func (r *replica) holdLog() (release func(), err error) {
	r.mu.Lock()
	o, empty := r.opening, r.state.Origin == 0
	r.mu.Unlock()
	if empty {
		return func() {}, nil
	}
	if o == nil {
		return nil, errNotOpen
	}
	if follower, leader := o.use(); follower == nil && leader == nil {
		return nil, errNotOpen
	}
	releaseLog := o.log.Hold()
	return func() { releaseLog(); o.users.Done() }, nil
}

// unsyncedFiles is how many received files may wait for their sync.
const unsyncedFiles = 4

// storeFiles reads files from a connection. Each is verified while it is still cached and the next arrives, and synced meanwhile. A
// damaged file does not end the transfer: the sender reads the answer only afterwards, and the next attempt keeps the other files.
func (f folder) storeFiles(files []copyFile, c *conn, log *wal.Assembly) (err error) {
	var stages sync.WaitGroup
	var verifyErr, syncErr error
	written, verified := make(chan *os.File, 1), make(chan *os.File, unsyncedFiles)
	stages.Go(func() {
		defer close(verified)
		for file := range written {
			if filepath.Dir(file.Name()) == f.join(incomingLog) {
				verifyErr = cmp.Or(verifyErr, log.Add(file))
			}
			verified <- file
		}
	})
	stages.Go(func() {
		for file := range verified {
			if err := errors.Join(f.sync(file), file.Close()); err != nil { // the cache may have what the disk lacks
				syncErr = errors.Join(err, os.Remove(file.Name()))
			}
		}
	})
	defer func() {
		close(written)
		stages.Wait()
		err = cmp.Or(err, syncErr, verifyErr)
	}()
	buf := make([]byte, frameTarget)
	for _, want := range files {
		path, err := f.incomingPath(want.Name)
		if err != nil {
			return err
		}
		file, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o640)
		if err != nil {
			return err
		}
		if err := copyBytes(copyJob(path).Writer(file), c.in, want.Size, buf); err != nil {
			return errors.Join(err, file.Close(), os.Remove(path))
		}
		written <- file
	}
	return nil
}

// makeRoom checks that the missing files of a copy fit on the disk. Files that were set aside go if they do not.
//
// If they fit only in place of the node's outdated files, it gives those up as a damaged node does: once the others can do without it, and
// together with its id.
func (r *replica) makeRoom(bytes uint64) error {
	f, needed := r.node.folder, bytes+r.keepFree()
	free, err := r.cfg.Follower.Disk.Free(f.join(logDir))
	if err != nil || free >= needed {
		return err
	}
	if err := os.RemoveAll(f.join(damagedDir)); err != nil {
		return err
	}
	if free, err = r.cfg.Follower.Disk.Free(f.join(logDir)); err != nil || free >= needed {
		return err
	}
	replaceable := f.replaceableBytes()
	r.mu.Lock()
	defer r.mu.Unlock()
	if free+replaceable >= needed && r.state.Origin != 0 && spareVoters(r.viewLocked(), r.id.String()) >= 0 {
		r.cancel(&damageError{error: errOutdated, usable: true})
		return errOutdated
	}
	return fmt.Errorf("it needs %d bytes, and node %s has %d free; make room there, or empty its data folder", bytes, r.cfg.Name, free)
}

var errOutdated = errors.New("the log is out of date, and the disk has no room for the leader's newer files beside it")

// replaceableBytes estimates the space that deleting the log and the index would free.
func (f folder) replaceableBytes() (bytes uint64) {
	for _, dir := range []string{logDir, indexDir} {
		names, _ := logFiles(f.join(dir)) // the index's tables are numbered too; an error only lowers the estimate
		for _, name := range names {
			if stat := new(unix.Stat_t); unix.Stat(f.join(dir, name), stat) == nil && stat.Nlink == 1 {
				bytes += uint64(stat.Size)
			}
		}
	}
	return bytes
}

// unlinkReused removes from damagedDir the files that are part of the log again. Retiring them would otherwise free no space.
func (f folder) unlinkReused() {
	names, _ := logFiles(f.join(damagedDir, logDir)) // best effort: an operator may delete that folder at any time
	for _, name := range names {
		aside, asideErr := os.Stat(f.join(damagedDir, logDir, name))
		if used, err := os.Stat(f.join(logDir, name)); err == nil && asideErr == nil && os.SameFile(aside, used) {
			_ = os.Remove(f.join(damagedDir, logDir, name)) // best effort
		}
	}
}

// dropIncomingLocked removes an interrupted copy once the node has caught up without it, or needs the space.
func (r *replica) dropIncomingLocked() {
	if r.noIncoming || !r.caughtUp && !r.stalled && r.leading == nil || r.ctx.Err() != nil || !r.raft.Running() || !r.receiving.TryLock() {
		return
	}
	r.noIncoming = true
	r.spawnLocked(func() {
		defer r.receiving.Unlock()
		if r.ctx.Err() != nil { // the writer may be installing it
			return
		}
		if err := r.node.folder.discardIncoming(); err != nil {
			r.logger.Warn("an interrupted copy could not be removed", "error", err)
		}
	})
}

// logName returns the name within the log's directory, if the file belongs there.
func (f copyFile) logName() (string, bool) { return strings.CutPrefix(f.Name, logDir+"/") }

// omit removes log files from the list. names is sorted.
func (h *copyHead) omit(names []string) (omitted []copyFile) {
	h.Files = slices.DeleteFunc(h.Files, func(f copyFile) bool {
		name, inLog := f.logName()
		_, found := slices.BinarySearch(names, name)
		if inLog && found {
			omitted = append(omitted, f)
		}
		return inLog && found
	})
	return omitted
}
