package powercut

import (
	"errors"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// names are the entries of a folder.
type names map[string]*inode

// tree has the names of all folders at one moment.
type tree map[*inode]names

// folder has the names of a folder since its last sync.
type folder struct {
	versions []version // the first is durable
	modified time.Time // when it was last listed
}

type version struct {
	moment int
	names  names
}

// at returns the position of the version of a moment, or of the durable one if that is later.
func (f *folder) at(moment int) int {
	i := len(f.versions) - 1
	for i > 0 && f.versions[i].moment > moment {
		i--
	}
	return i
}

// sync makes the names of a moment durable, and reports whether they were not.
func (f *folder) sync(moment int) bool {
	i := f.at(moment)
	f.versions = f.versions[i:]
	return i > 0
}

// namesMayDifferLocked is much cheaper than lookLocked. Timestamps are coarse, so it may miss a moment between two syncs.
func (d *Disk) namesMayDifferLocked() bool {
	for n := range d.mu.current {
		if info, err := n.file.Stat(); err != nil || !info.ModTime().Equal(n.folder.modified) {
			return true
		}
	}
	return false
}

// lookLocked notes the present names. Other goroutines may be changing them, so it reads them until they stay the same.
func (d *Disk) lookLocked() {
	now := d.mu.current
	for {
		next := make(tree)
		root, err := d.readLocked(d.path, next)
		if errors.Is(err, fs.ErrNotExist) && root != nil {
			continue
		} else if err != nil {
			d.t.Error(err)
			return
		}
		if d.mu.root = root; maps.EqualFunc(now, next, maps.Equal) {
			break
		}
		now = next
	}
	d.mu.current = now
	d.mu.moment++
	for n, names := range now {
		if f := n.folder; !maps.Equal(f.versions[len(f.versions)-1].names, names) {
			f.versions = append(f.versions, version{d.mu.moment, names})
		}
	}
}

// readLocked returns the inode of a path, and adds the folders from there on to a tree.
func (d *Disk) readLocked(path string, into tree) (*inode, error) {
	info, err := os.Lstat(path)
	if err != nil {
		return nil, err
	}
	n := d.mu.inodes[number(info)]
	if n == nil {
		if n, err = d.openLocked(path, info); err != nil {
			return nil, err
		}
	}
	if n.folder == nil {
		return n, nil
	}
	n.folder.modified = info.ModTime()
	entries, err := os.ReadDir(path)
	into[n] = make(names, len(entries))
	for i := 0; i < len(entries) && err == nil; i++ {
		name := entries[i].Name()
		into[n][name], err = d.readLocked(filepath.Join(path, name), into)
	}
	return n, err
}

func (d *Disk) openLocked(path string, info fs.FileInfo) (*inode, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	if opened, err := file.Stat(); err != nil || !os.SameFile(info, opened) || info.IsDir() != opened.IsDir() {
		return nil, errors.Join(fs.ErrNotExist, err, file.Close()) // it was replaced meanwhile
	}
	n := &inode{file: file}
	if info.IsDir() {
		n.folder = &folder{versions: []version{{}}}
	} else {
		n.image = new(image)
	}
	d.mu.inodes[number(info)] = n
	return n, nil
}

// cut writes the remains of a power cut.
type cut struct {
	moment  int // of the names
	random  *rand.Rand
	written map[*inode]string // files, for their other names
}

func (c *cut) write(n *inode, path string) error {
	if first, ok := c.written[n]; ok {
		return os.Link(first, path)
	}
	if n.image != nil {
		c.written[n] = path
		now, err := readAll(n.file)
		return errors.Join(err, os.WriteFile(path, n.image.remains(now, c.random), 0o640))
	}
	err := os.MkdirAll(path, 0o750)
	names := n.folder.versions[n.folder.at(c.moment)].names
	for _, name := range slices.Sorted(maps.Keys(names)) {
		err = errors.Join(err, c.write(names[name], filepath.Join(path, name)))
	}
	return err
}
