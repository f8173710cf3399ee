package powercut

import (
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace-mq/millrace/wal"
)

// Disk holds a folder with all that is below it.
type Disk struct {
	t    testing.TB
	path string

	mu struct {
		sync.Mutex
		root    *inode
		inodes  map[uint64]*inode
		current tree
		moment  int // counts the changes of current, and the syncs
		before  func(Paused)
	}
}

// inode is a file or a folder.
type inode struct {
	file *os.File // keeps the number from being used again, and the contents of a deleted file
	// One of these is nil.
	image  *image
	folder *folder
}

// New returns a disk for a folder, which it makes if necessary. All that the folder has now counts as synced.
func New(t testing.TB, path string) *Disk {
	t.Helper()
	if err := os.MkdirAll(path, 0o750); err != nil {
		t.Fatal(err)
	}
	d := &Disk{t: t, path: path}
	t.Cleanup(d.Close)
	d.mu.inodes = make(map[uint64]*inode)
	d.lookLocked()
	for _, n := range d.mu.inodes {
		d.beginSyncLocked(n)()
	}
	return d
}

// Close releases the files. Nothing may use the disk afterwards, except another Close.
func (d *Disk) Close() {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, n := range d.mu.inodes {
		n.file.Close()
	}
	d.mu.inodes, d.mu.root, d.mu.current = nil, nil, nil
}

// Paused is a disk on which no operation begins or ends. It is valid until the function that got it returns.
type Paused struct{ disk *Disk }

// Pause calls fn with the paused disk.
func (d *Disk) Pause(fn func(Paused)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	fn(Paused{d})
}

// BeforeEach has fn called before each write and each sync from now on.
func (d *Disk) BeforeEach(fn func(Paused)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.mu.before = fn
}

// Operation calls the function of BeforeEach for an operation that the disk does not see.
func (d *Disk) Operation() { d.Pause(func(Paused) { d.operationLocked() }) }

func (d *Disk) operationLocked() {
	if d.namesMayDifferLocked() {
		d.lookLocked()
	}
	d.announceLocked()
}

func (d *Disk) announceLocked() {
	if d.mu.before != nil {
		d.mu.before(Paused{d})
	}
}

// Cut writes what a power cut would leave now to a folder, which it makes if necessary.
func (p Paused) Cut(to string, random *rand.Rand) error {
	d := p.disk
	d.lookLocked()
	moments := []int{0}
	for _, n := range d.mu.inodes {
		if n.folder != nil {
			for _, v := range n.folder.versions[1:] {
				moments = append(moments, v.moment)
			}
		}
	}
	slices.Sort(moments)
	moment := []int{0, d.mu.moment, moments[random.IntN(len(moments))]}[random.IntN(3)]
	c := cut{moment: moment, random: random, written: make(map[*inode]string)}
	return c.write(d.mu.root, to)
}

// Log returns the functions for a log and for a member's own files. Each of their syncs calls wait, unless that is nil. It may take time,
// or fail the sync. No real sync is made.
func (d *Disk) Log(wait func(*os.File) error) wal.Disk {
	return wal.Disk{
		WriteAt: func(file *os.File, p []byte, at int64) (int, error) {
			info, err := file.Stat()
			if err != nil {
				return 0, err
			}
			d.mu.Lock()
			defer d.mu.Unlock()
			d.announceLocked()
			if n := d.findLocked(info); n != nil {
				n.image.writes = append(n.image.writes, write{d.mu.moment, at, slices.Clone(p)})
			}
			return file.WriteAt(p, at)
		},
		Datasync: func(file *os.File) error {
			finish, err := d.beginSync(file.Stat())
			if err == nil && wait != nil {
				err = wait(file)
			}
			return finish(err)
		},
		Allocate: func(file *os.File, size int64, _ func(int64) error) error {
			if err := file.Truncate(size); err != nil {
				return err
			}
			finish, err := d.beginSync(file.Stat())
			return finish(err)
		},
	}
}

// beginSync takes the results of a Stat. finish makes the present contents durable unless it gets an error, which it returns.
func (d *Disk) beginSync(info fs.FileInfo, err error) (finish func(error) error, _ error) {
	commit := func() {}
	if err == nil {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.operationLocked()
		if info.IsDir() {
			d.lookLocked()
		}
		if n := d.findLocked(info); n != nil {
			commit = d.beginSyncLocked(n)
		}
	}
	return func(err error) error {
		if err == nil {
			d.Pause(func(Paused) { commit() })
		}
		return err
	}, err
}

// beginSyncLocked notes what a sync covers. commit needs the lock too.
func (d *Disk) beginSyncLocked(n *inode) (commit func()) {
	began := d.mu.moment
	d.mu.moment++
	if n.folder != nil {
		return func() {
			if n.folder.sync(began) {
				d.sweepLocked()
			}
		}
	}
	data, err := readAll(n.file)
	if err != nil {
		d.t.Error(err)
	}
	return func() { n.image.sync(began, data) }
}

// findLocked returns nil for a file outside the folder.
func (d *Disk) findLocked(info fs.FileInfo) *inode {
	if d.mu.inodes[number(info)] == nil {
		d.lookLocked()
	}
	return d.mu.inodes[number(info)]
}

func number(info fs.FileInfo) uint64 { return info.Sys().(*syscall.Stat_t).Ino }

// sweepLocked forgets the files that no cut can bring back.
func (d *Disk) sweepLocked() {
	needed := make(map[*inode]bool)
	var mark func(*inode)
	mark = func(n *inode) {
		if needed[n] {
			return
		}
		needed[n] = true
		if n.folder != nil {
			for _, v := range n.folder.versions {
				for _, child := range v.names {
					mark(child)
				}
			}
		}
	}
	mark(d.mu.root)
	maps.DeleteFunc(d.mu.inodes, func(_ uint64, n *inode) bool {
		if !needed[n] {
			n.file.Close()
		}
		return !needed[n]
	})
}

// Index returns the file system for an index in the folder. Its syncs take no time, because Pebble holds mutexes across them.
func (d *Disk) Index() vfs.FS { return indexFS{vfs.Default, d} }

type indexFS struct {
	vfs.FS
	disk *Disk
}

func (f indexFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	return f.watch(f.FS.Create(name, category))
}

func (f indexFS) OpenDir(name string) (vfs.File, error) { return f.watch(f.FS.OpenDir(name)) }

func (f indexFS) watch(file vfs.File, err error) (vfs.File, error) {
	if err != nil {
		return nil, err
	}
	return indexFile{file, f.disk}, nil
}

type indexFile struct {
	vfs.File
	disk *Disk
}

func (f indexFile) Sync() error {
	finish, err := f.disk.beginSync(f.Stat())
	return finish(err)
}

func (f indexFile) SyncData() error              { return f.Sync() }
func (indexFile) SyncTo(int64) (bool, error)     { return false, nil } // it promises nothing
func (indexFile) Preallocate(int64, int64) error { return nil }
