package bucket

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"iter"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/millrace-mq/millrace/internal/groupdir"
)

// abandonedAfter is the age at which a scratch file counts as left by a crash. A younger one may belong to another node.
const abandonedAfter = time.Hour

// A folder is a Bucket in a file system. It is empty if its root does not exist.
type folder struct{ root string }

func (f folder) String() string { return f.root }

func (f folder) path(name string) string { return filepath.Join(f.root, name) }

func (f folder) Put(ctx context.Context, name string, data []byte) (err error) {
	defer func() { err = failure(f, "write", name, err) }()
	if err := checkCall(ctx, name); err != nil {
		return err
	}
	if len(data) > maxObjectBytes {
		return errTooLarge
	}
	if err := createFolder(f.root); err != nil {
		return err
	}
	scratch, err := os.CreateTemp(f.root, scratchPrefix)
	if err != nil {
		return withoutPath(err)
	}
	defer os.Remove(scratch.Name())
	if info, err := scratch.Stat(); err == nil {
		f.removeScratchBefore(info.ModTime().Add(-abandonedAfter)) // a file server's clock may differ from ours
	}
	_, err = scratch.Write(data)
	if err := cmp.Or(err, scratch.Sync(), scratch.Close()); err != nil {
		return withoutPath(err)
	}
	return f.publish(scratch.Name(), name)
}

// withoutPath leaves out a scratch file's random name, so that a lasting fault keeps the same message.
func withoutPath(err error) error { return cmp.Or(errors.Unwrap(err), err) }

// publish gives a scratch file its name.
func (f folder) publish(scratch, name string) (err error) {
	if _, err := os.Stat(scratch); err != nil { // a disk that was unmounted during the sync must leave no folders in its mount point
		return withoutPath(err)
	}
	for range 10 { // Delete removes a folder that it finds empty
		if err = os.MkdirAll(f.path(path.Dir(name)), 0o700); err == nil {
			if err = f.renameExclusive(scratch, name); errors.Is(err, fs.ErrExist) {
				err = ErrExists
			}
		}
		if !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fs.ErrExist) {
			break
		}
	}
	if err != nil && !errors.Is(err, ErrExists) {
		return withoutPath(err)
	}
	// Whatever existed already may come from a writer that has not synced it.
	for name != "." {
		name = path.Dir(name)
		if err := groupdir.Sync(f.path(name)); err != nil {
			return err
		}
	}
	return err
}

// removeScratchBefore ignores errors, because the next Put tries again.
func (f folder) removeScratchBefore(limit time.Time) {
	entries, _ := os.ReadDir(f.root)
	for _, entry := range entries {
		if !strings.HasPrefix(entry.Name(), scratchPrefix) {
			continue
		}
		if info, err := entry.Info(); err == nil && info.ModTime().Before(limit) {
			os.Remove(f.path(entry.Name()))
		}
	}
}

func (f folder) Get(ctx context.Context, name string) (data []byte, err error) {
	defer func() { err = failure(f, "read", name, err) }()
	if err := checkCall(ctx, name); err != nil {
		return nil, err
	}
	if info, err := os.Stat(f.path(name)); err == nil && !info.Mode().IsRegular() {
		return nil, ErrNotFound
	} else if err == nil && info.Size() > maxObjectBytes {
		return nil, errTooLarge
	}
	data, err = os.ReadFile(f.path(name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, ErrNotFound
	}
	return data, withoutPath(err)
}

func (f folder) List(ctx context.Context, prefix, after string) iter.Seq2[Object, error] {
	return func(yield func(Object, error) bool) {
		dir, _ := path.Split(prefix)
		f.walk(ctx, dir, prefix, after, yield)
	}
}

// walk yields the part of a listing that is below dir, and reports whether the listing goes on.
func (f folder) walk(ctx context.Context, dir, prefix, after string, yield func(Object, error) bool) bool {
	names, err := f.children(ctx, dir, after)
	if err != nil {
		yield(Object{}, err)
		return false
	}
	for _, name := range names {
		switch name = dir + name; {
		case !strings.HasPrefix(name, prefix):
		case strings.HasSuffix(name, "/"):
			if !f.walk(ctx, name, prefix, after, yield) {
				return false
			}
		default:
			info, err := os.Stat(f.path(name))
			if errors.Is(err, fs.ErrNotExist) {
				continue
			} else if err != nil {
				yield(Object{}, failure(f, "list", name, withoutPath(err)))
				return false
			}
			if !yield(Object{Name: name, Size: info.Size()}, nil) {
				return false
			}
		}
	}
	return true
}

// children returns the sorted names in dir. Those of folders end in a slash, which gives the same order as in S3.
// It leaves out those that have no object after after, and does so before it sorts: a stream's folder may have 100,000 files.
func (f folder) children(ctx context.Context, dir, after string) ([]string, error) {
	if err := checkCall(ctx, dir+"*"); err != nil {
		return nil, failure(f, "list", dir, err)
	}
	entries, err := readUnsorted(f.path(dir))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, failure(f, "list", dir, withoutPath(err))
	}
	var names []string
	for _, entry := range entries {
		name, isDir := entry.Name(), entry.IsDir()
		if strings.HasPrefix(name, scratchPrefix) || groupdir.IsSystemEntry(name) {
			continue
		}
		if entry.Type() == fs.ModeSymlink {
			target, err := os.Stat(f.path(dir + name))
			if err != nil { // such as a disk that is not mounted
				return nil, failure(f, "list", dir+name, withoutPath(err))
			}
			isDir = target.IsDir()
		}
		if isDir {
			name += "/"
		}
		if whole := dir + name; whole > after || isDir && strings.HasPrefix(after, whole) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names, nil
}

func readUnsorted(path string) ([]fs.DirEntry, error) {
	dir, err := os.OpenFile(path, os.O_RDONLY|syscall.O_DIRECTORY, 0)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	return dir.ReadDir(-1)
}

func (f folder) Folders(ctx context.Context, prefix string) ([]string, error) {
	names, err := f.children(ctx, asFolder(prefix), "")
	var folders []string
	for _, name := range names {
		if name, ok := strings.CutSuffix(name, "/"); ok {
			folders = append(folders, name)
		}
	}
	slices.Sort(folders)
	return folders, err
}

func (f folder) Delete(ctx context.Context, name string) (err error) {
	defer func() { err = failure(f, "delete", name, err) }()
	if err := checkCall(ctx, name); err != nil {
		return err
	}
	// Without the sync, a power cut could bring this object back, but not those that it refers to.
	if err := cmp.Or(os.Remove(f.path(name)), groupdir.Sync(f.path(path.Dir(name)))); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return withoutPath(err)
	}
	for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
		if syscall.Rmdir(f.path(dir)) != nil {
			break
		}
	}
	return nil
}

func (folder) Purge(context.Context, string) error { return nil }

func (folder) Versioned() bool { return false }

// createFolder durably creates dir and its parents, if they are missing.
func createFolder(dir string) error {
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if err := createFolder(filepath.Dir(dir)); err != nil {
		return err
	}
	return cmp.Or(os.MkdirAll(dir, 0o700), groupdir.Sync(filepath.Dir(dir)))
}
