package index

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace-mq/millrace/internal/sys/pace"
)

// disk is the file system that Pebble sees. It hides failed writes.
//
// Pebble cannot go on after a failed write: it panics while it holds its locks, or repeats a flush without a pause. So the first
// failed write detaches the disk. From then on the folder does not change any more, as after a crash, and Pebble writes to memory.
// So committed entries can still be read, and Pebble can be closed in order. Each commit checks afterwards whether the disk is still
// attached. Store.Resume reopens the folder.
//
// Only flushed tables are kept in memory, and they are no larger than Pebble's memory was before. Compactions may be as large as the
// view, so they wait until Pebble is closed. Pebble's log and manifest are not needed and are dropped.
type disk struct {
	vfs.FS  // writes outside of the folder, as for a copy, do return their errors
	dir     string
	reserve *reserve
	memory  vfs.FS        // tables written since the disk was detached
	closing chan struct{} // closed when Pebble is about to be closed
	halted  chan struct{} // closed when Pebble has failed for good: it may hold any of its locks

	cause  atomic.Pointer[error] // why the disk is detached; nil = it is attached
	damage atomic.Pointer[error] // first damage that Pebble has found; nil = none

	// change is read-locked while the folder is changed. So no change is running when detach returns.
	change sync.RWMutex
	moved  string // new path of the folder; empty = not moved. Guarded by change

	// compactions is set when Pebble is opened. It is an interface for the reason given at pebbleOf.
	compactions interface {
		open()
		checkpointed()
	}

	removals struct {
		sync.Mutex
		held  bool // another database on the folder still reads files that Pebble removes
		names []string
		halt  sync.Once
	}
}

// tableSuffix ends the names of Pebble's tables.
const tableSuffix = ".sst"

// categoryCompaction is how Pebble marks the files that compactions write.
const categoryCompaction vfs.DiskWriteCategory = "pebble-compaction"

func newDisk(folder vfs.FS, dir string, r *reserve) *disk {
	d := &disk{
		FS: folder, dir: filepath.Clean(dir), reserve: r, memory: vfs.NewMem(),
		closing: make(chan struct{}), halted: make(chan struct{}),
	}
	_ = d.memory.MkdirAll(d.dir, 0o755) // never fails in memory
	return d
}

// failure is why the disk is detached, or nil.
func (d *disk) failure() error {
	if cause := d.cause.Load(); cause != nil {
		return *cause
	}
	return nil
}

// detach freezes the folder: nothing in it changes from now on.
func (d *disk) detach(cause error) {
	d.change.Lock()
	defer d.change.Unlock()
	d.cause.CompareAndSwap(nil, &cause)
}

// move renames the folder of a detached disk, unless it is gone. Pebble continues to read from the new path.
func (d *disk) move(to string) error {
	d.change.Lock()
	defer d.change.Unlock()
	if err := d.FS.Rename(d.dir, to); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	d.moved = to
	return nil
}

func (d *disk) isAside() bool {
	d.change.RLock()
	defer d.change.RUnlock()
	return d.moved != ""
}

// place returns the present path of the folder or of a file in it.
func (d *disk) place(name string) string {
	d.change.RLock()
	defer d.change.RUnlock()
	switch name = filepath.Clean(name); {
	case d.moved == "":
		return name
	case name == d.dir:
		return d.moved
	case d.holds(name):
		return d.FS.PathJoin(d.moved, d.FS.PathBase(name))
	}
	return name
}

// noteDamage notes damage that Pebble has come upon.
func (d *disk) noteDamage(what string, err error) {
	damage := corruptf("%s: %w", what, plain(err))
	d.damage.CompareAndSwap(nil, &damage)
}

// halt notes that Pebble has failed for good.
func (d *disk) halt(cause error) {
	d.removals.halt.Do(func() {
		d.cause.CompareAndSwap(nil, &cause)
		close(d.halted)
	})
}

// close closes a database. If Pebble has failed for good, closing may block for ever, so it is given up then.
func (d *disk) close(db io.Closer) error {
	close(d.closing)
	return d.guard("close", db.Close)
}

// do runs fn, which changes the folder, and reports whether it has. It does nothing if the disk is detached. If fn fails, it detaches
// the disk.
func (d *disk) do(fn func() error) bool {
	d.change.RLock()
	if d.failure() != nil {
		d.change.RUnlock()
		return false
	}
	err := fn()
	d.change.RUnlock()
	if err != nil {
		d.detach(plain(err))
	}
	return err == nil
}

// plain removes the stack traces from Pebble's errors, to keep them out of logs.
func plain(err error) error { return fmt.Errorf("%w", err) }

func (d *disk) holds(name string) bool { return filepath.Dir(name) == d.dir }

// Create creates a file with disk space for what Pebble usually writes to it.
func (d *disk) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if !d.holds(name) {
		return d.FS.Create(name, category)
	}
	f := &file{disk: d, name: name, table: strings.HasSuffix(name, tableSuffix)}
	if d.do(func() (err error) { f.File, err = d.reserve.create(name, category); return err }) {
		return f.paced(), nil
	}
	return d.createInMemory(f, category)
}

func (d *disk) createInMemory(f *file, category vfs.DiskWriteCategory) (_ vfs.File, err error) {
	if category == categoryCompaction {
		<-d.closing
		return nil, d.failure()
	}
	f.inMemory = true
	f.File, err = d.memory.Create(f.name, category)
	return f, err
}

// ReuseForWrite gives an old log of Pebble's a new name.
func (d *disk) ReuseForWrite(old, name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	f := &file{disk: d, name: name}
	if d.do(func() (err error) { f.File, err = d.FS.ReuseForWrite(old, name, category); return err }) {
		return f.paced(), nil
	}
	return d.createInMemory(f, category)
}

// Open opens a file to read it.
func (d *disk) Open(name string, options ...vfs.OpenOption) (vfs.File, error) {
	if d.failure() != nil && strings.HasSuffix(name, tableSuffix) {
		if f, err := d.memory.Open(name, options...); err == nil {
			return f, nil
		}
	}
	f, err := d.reserve.open(func() (vfs.File, error) { return d.FS.Open(d.place(name), options...) })
	if errors.Is(err, fs.ErrNotExist) && strings.HasSuffix(name, tableSuffix) {
		// If Pebble recognised the error of a missing table, the whole database would fail.
		return nil, fmt.Errorf("%w: %s is missing", ErrCorrupt, name)
	}
	return f, err
}

// OpenDir opens the folder, or the one that it is in, to sync it.
func (d *disk) OpenDir(name string) (vfs.File, error) {
	f, err := d.reserve.open(func() (vfs.File, error) { return d.FS.OpenDir(name) })
	if name = filepath.Clean(name); err != nil || name != d.dir && name != filepath.Dir(d.dir) {
		return f, err
	}
	return &file{File: f, disk: d, name: name}, nil
}

// Remove removes a file that Pebble needs no more.
func (d *disk) Remove(name string) (err error) {
	if !d.holds(name) {
		return d.FS.Remove(name)
	}
	if d.memory.Remove(name) == nil || d.holdsBack(name) {
		return nil
	}
	d.do(func() error {
		if err = d.FS.Remove(name); errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		failed := err
		err = nil
		return failed
	})
	return err
}

// holdRemovals postpones removals, because another database may still read the files.
func (d *disk) holdRemovals() { d.removals.held = true }

func (d *disk) holdsBack(name string) bool {
	d.removals.Lock()
	defer d.removals.Unlock()
	if d.removals.held {
		d.removals.names = append(d.removals.names, name)
	}
	return d.removals.held
}

// releaseRemovals removes the postponed files: the other database is closed.
func (d *disk) releaseRemovals() {
	d.removals.Lock()
	names := d.removals.names
	d.removals.held, d.removals.names = false, nil
	d.removals.Unlock()
	for _, name := range names {
		_ = d.Remove(name) // if it is missing, Pebble has reused it
	}
}

// Rename renames a file on the disk. Files in memory keep their names: renamed ones are never read.
func (d *disk) Rename(old, name string) error {
	if !d.holds(name) {
		return d.FS.Rename(old, name)
	}
	d.do(func() error { return d.FS.Rename(old, name) })
	return nil
}

// Lock does nothing for the view's own folder. The Store has locked it, and keeps the lock when Pebble is reopened.
func (d *disk) Lock(name string) (io.Closer, error) {
	if !d.holds(name) {
		return d.FS.Lock(name)
	}
	return io.NopCloser(nil), nil
}

// file is a file that Pebble writes, or the folder itself.
type file struct {
	vfs.File
	disk     *disk
	name     string
	size     int64
	job      *pace.Job // nil if the file is not on a disk
	table    bool      // after a failed write Pebble writes the table again, so it gets the error
	inMemory bool
}

// paced makes the file's writes yield the disk to clients. A large checkpoint or table would otherwise reach the disk all at once.
func (f *file) paced() *file {
	if f.Fd() != vfs.InvalidFd {
		f.job = pace.On(f.name).NewJob()
		f.job.KeepsUp = true
	}
	return f
}

// do runs fn, which changes the file on the disk.
func (f *file) do(fn func() error) error {
	if f.disk.do(fn) || !f.table {
		return nil
	}
	return f.disk.failure()
}

func (f *file) Write(p []byte) (int, error) {
	if f.inMemory {
		if !f.table {
			return len(p), nil
		}
		return f.File.Write(p)
	}
	err := f.do(func() error {
		if f.job == nil {
			return f.write(p)
		}
		return f.job.Write(f.Fd(), p, f.write)
	})
	if err != nil {
		return 0, err
	}
	return len(p), nil
}

func (f *file) write(p []byte) error {
	n, err := f.File.Write(p)
	f.size += int64(n)
	if err == nil && n < len(p) {
		err = io.ErrShortWrite
	}
	return err
}

func (f *file) Sync() error {
	if f.inMemory {
		return nil
	}
	return f.do(f.File.Sync)
}

func (f *file) SyncData() error {
	if f.inMemory {
		return nil
	}
	return f.do(f.File.SyncData)
}

func (f *file) SyncTo(length int64) (all bool, err error) {
	if f.inMemory {
		return true, nil
	}
	err = f.do(func() (err error) { all, err = f.File.SyncTo(length); return err })
	return all, err
}

// Preallocate allocates disk space. The file also works without, so errors are ignored.
func (f *file) Preallocate(offset, length int64) error {
	if !f.inMemory && f.disk.failure() == nil {
		_ = f.File.Preallocate(offset, length)
	}
	return nil
}

// Close frees the unused part of the space that was allocated for a table.
func (f *file) Close() error {
	if fd := f.Fd(); f.table && !f.inMemory && fd != vfs.InvalidFd {
		f.disk.do(func() error { return syscall.Ftruncate(int(fd), f.size) })
	}
	err := f.File.Close()
	if !f.inMemory && err != nil {
		f.disk.do(func() error { return err })
	}
	return nil
}
