package index

import (
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"strings"
	"sync"
	"syscall"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace-mq/millrace/internal/sys/platform"
)

// reserve holds disk space and descriptors for the time when others have used up the rest. With them the view can be opened and some
// checkpoints can be stored, after which the log deletes files.
//
// Disk space is reserved as spare files: allocated blocks without contents. When a new file finds no room, a spare is renamed to it, so
// no other writer can take the space in between. Reserved descriptors are closed when one is needed.
type reserve struct {
	fs  vfs.FS
	dir string
	on  bool // false = nothing is reserved
	size

	mu struct {
		sync.Mutex
		spares      map[string]bool // by name; false = used up
		descriptors []vfs.File
	}
}

const (
	sparePrefix = "reserve-"

	// Large spares are for Pebble's tables and logs, small ones for its manifest, options and markers, which take some KB.
	largeSpares            = 4
	smallRoom, smallSpares = 64 << 10, 8

	reservedDescriptors = 8
)

// size is how much Pebble keeps in memory before it writes a table, and how much is allocated for a table or a log, which is a little
// more.
type size struct {
	memory uint64
	large  int64
}

// sizeOn returns the sizes for a disk of this many bytes. The reserve takes 1.75 to 20.5 MiB, and from 100 MiB on less than 2% of the
// disk, so that the log can have the rest. The smallest disks have none.
func sizeOn(disk uint64) (s size, reserves bool) {
	const least, most, diskPerStep = 256 << 10, 4 << 20, 100 << 20
	memory := min(max(disk/diskPerStep, 1), most/least) * least
	return size{memory, int64(memory + memory/4)}, disk >= 16<<20
}

func newReserve(cfg Config) *reserve {
	total := uint64(math.MaxUint64)
	if cfg.Small {
		total = 0
	} else if disk, err := cfg.FS.GetDiskUsage(cfg.FS.PathDir(cfg.Dir)); err == nil {
		total = disk.TotalBytes
	}
	s, reserves := sizeOn(total)
	r := &reserve{fs: cfg.FS, dir: cfg.Dir, on: cfg.Reserve && !cfg.ReadOnly && reserves, size: s}
	r.mu.spares = make(map[string]bool)
	return r
}

// roomFor is how much is allocated for a file of Pebble's when it is made.
func (r *reserve) roomFor(name string) int64 {
	switch base := filepath.Base(name); {
	case strings.HasSuffix(base, tableSuffix), strings.HasSuffix(base, ".log"):
		return r.large
	case strings.HasPrefix(base, "marker."):
		return 0
	}
	return smallRoom
}

// eachSpare calls fn for each spare that the reserve should have, until fn fails.
func (r *reserve) eachSpare(fn func(name string, room int64) error) error {
	for i := range largeSpares + smallSpares {
		kind, room := "large", r.large
		if i >= largeSpares {
			kind, room = "small", smallRoom
		}
		if err := fn(r.fs.PathJoin(r.dir, fmt.Sprintf("%s%s-%d", sparePrefix, kind, i)), room); err != nil {
			return err
		}
	}
	return nil
}

// adopt takes over the spares of an earlier run.
func (r *reserve) adopt() {
	if !r.on {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	_ = r.eachSpare(func(name string, room int64) error {
		info, err := r.fs.Stat(name)
		r.mu.spares[name] = err == nil && allocated(info, room)
		return nil
	})
}

// restock fills the reserve up. An error means that there is not enough space or descriptors.
func (r *reserve) restock() error {
	if !r.on {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for len(r.mu.descriptors) < reservedDescriptors {
		f, err := r.fs.OpenDir(r.dir)
		if err != nil {
			return err
		}
		r.mu.descriptors = append(r.mu.descriptors, f)
	}
	return r.eachSpare(func(name string, room int64) error {
		if r.mu.spares[name] {
			return nil
		}
		if err := r.makeSpare(name, room); err != nil {
			return err
		}
		r.mu.spares[name] = true
		return nil
	})
}

// allocated reports whether a spare from an earlier run still has its blocks. In a copy of the folder it has not.
func allocated(info vfs.FileInfo, room int64) bool {
	stat, ok := info.Sys().(*syscall.Stat_t)
	return !ok || info.Size() == 0 && stat.Blocks*512 >= room
}

func (r *reserve) makeSpare(name string, room int64) error {
	f, err := r.fs.Create(name, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	if err = f.Preallocate(0, room); errors.Is(err, syscall.EOPNOTSUPP) {
		err = nil // the file is useful even so: creating one may be what fails later
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return errors.Join(err, r.fs.Remove(name))
	}
	return nil
}

// create creates a file with allocated space. If the disk is full it uses a spare.
func (r *reserve) create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	room := r.roomFor(name)
	f, err := r.open(func() (vfs.File, error) { return r.fs.Create(name, category) })
	if err == nil && r.on && room > 0 {
		if err = f.Preallocate(0, room); !platform.IsDiskFull(err) {
			return f, nil // a file system without preallocation may still be written to
		}
		err = errors.Join(err, f.Close(), r.fs.Remove(name))
	}
	if !platform.IsDiskFull(err) {
		return f, err
	}
	spare, ok := r.take(room)
	if !ok {
		return nil, err
	}
	if err := r.fs.Rename(spare, name); err != nil {
		return nil, err
	}
	return r.open(func() (vfs.File, error) { return r.fs.OpenReadWrite(name, category) })
}

// moveFrom moves the spares here from another folder.
func (r *reserve) moveFrom(from string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	_ = r.eachSpare(func(name string, _ int64) error {
		if r.mu.spares[name] {
			r.mu.spares[name] = r.fs.Rename(r.fs.PathJoin(from, r.fs.PathBase(name)), name) == nil
		}
		return nil
	})
}

// dropFrom removes a small file of the reserve, which is in another folder, and reports whether there was one.
func (r *reserve) dropFrom(folder string) bool {
	spare, ok := r.take(smallRoom)
	return ok && r.fs.Remove(r.fs.PathJoin(folder, r.fs.PathBase(spare))) == nil
}

// take returns the smallest spare with enough space.
func (r *reserve) take(room int64) (spare string, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	_ = r.eachSpare(func(name string, has int64) error {
		if r.mu.spares[name] && has >= room {
			spare, ok = name, true // the small ones come last
		}
		return nil
	})
	if ok {
		r.mu.spares[spare] = false
	}
	return spare, ok
}

// GiveRoom deletes a spare to free disk space for the log, and reports whether there was one. The next checkpoint fills the reserve up
// again if there is space.
func (s *Store) GiveRoom() bool {
	spare, ok := s.reserve.take(s.reserve.large)
	return ok && s.cfg.FS.Remove(spare) == nil
}

// open calls fn, which opens a file. While that fails for want of a descriptor, it closes a reserved one and tries again.
func (r *reserve) open(fn func() (vfs.File, error)) (vfs.File, error) {
	for {
		f, err := fn()
		if !errors.Is(err, syscall.EMFILE) && !errors.Is(err, syscall.ENFILE) || !r.freeDescriptor() {
			return f, err
		}
	}
}

func (r *reserve) freeDescriptor() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	last := len(r.mu.descriptors) - 1
	if last < 0 {
		return false
	}
	_ = r.mu.descriptors[last].Close() // it is open for reading only
	r.mu.descriptors = r.mu.descriptors[:last]
	return true
}

// close closes the reserved descriptors. The spare files stay for the next start.
func (r *reserve) close() {
	for r.freeDescriptor() {
	}
}

// noRoom reports whether err says that the disk, or the user's share of it, has no room.
