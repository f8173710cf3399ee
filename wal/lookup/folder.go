package lookup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/millrace-mq/millrace/internal/sys/pace"
	"github.com/millrace-mq/millrace/internal/sys/platform"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/wal"
)

// FolderName is the name of the filters' folder in a data folder. It lies beside the log's, where older versions warn of unknown files.
const FolderName = "filters"

const (
	suffix    = ".filter"
	temporary = ".tmp" + suffix
)

// ErrUnfit says that a log file is gone, damaged or too large, so that another attempt would fail too.
var ErrUnfit = errors.New("the file can have no filter")

// Folder is the path of the folder that holds the filters of one log.
type Folder string

// FolderOf returns the Folder of a data folder. It need not exist.
func FolderOf(data string) Folder { return Folder(filepath.Join(data, FolderName)) }

// Path returns where the filter of a log file belongs.
func (d Folder) Path(file wal.SegmentInfo) string {
	return filepath.Join(string(d), filepath.Base(file.Path)+suffix)
}

// Open returns the filter of a log file, or nil if there is no usable one. A filter holds no descriptor.
func (d Folder) Open(file wal.SegmentInfo) *Filter {
	if !file.Sealed {
		return nil
	}
	return Open(pathReader(d.Path(file)), file)
}

// pathReader opens a file for each read. If the file is replaced in between, the checksums tell.
type pathReader string

func (path pathReader) ReadAt(p []byte, at int64) (int, error) {
	f, err := os.Open(string(path))
	if err != nil {
		return 0, err
	}
	defer f.Close()
	return f.ReadAt(p, at)
}

// Build writes the filter of a sealed log file, unless a sound one exists. A damaged log file gets none, so readers still meet the damage.
func (d Folder) Build(ctx context.Context, file wal.SegmentInfo) error {
	if d.hasSound(file) {
		return nil
	}
	b := NewBuilder(file)
	err := wal.ReadSealed(file, func(r segment.Record, ms int64) error { return cmp.Or(ctx.Err(), b.Add(r, ms)) })
	switch {
	case err == nil:
		err = d.write(file, b)
	case ctx.Err() != nil, errors.Is(err, ErrUnfit), errors.Is(err, syscall.EMFILE), errors.Is(err, syscall.ENFILE), errors.Is(err, syscall.ENOMEM):
	default:
		err = fmt.Errorf("%w: %w", ErrUnfit, err)
	}
	if err != nil {
		return fmt.Errorf("build the filter of %s: %w", file.Path, err)
	}
	return nil
}

func (d Folder) hasSound(file wal.SegmentInfo) bool {
	source, err := os.Open(d.Path(file))
	if err != nil {
		return false
	}
	defer source.Close()
	f := Open(source, file)
	sound := f != nil && f.sound()
	_ = platform.DropCache(source, maxBytes) // otherwise the kernel drops the pages later
	return sound
}

func (d Folder) write(file wal.SegmentInfo, b *Builder) error {
	data, err := b.Finish()
	if err != nil {
		return err
	}
	if err := os.Mkdir(string(d), 0o750); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	unfinished := strings.TrimSuffix(d.Path(file), suffix) + temporary
	defer os.Remove(unfinished)
	out, err := os.OpenFile(unfinished, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o640)
	if err != nil {
		return err
	}
	_, err = pace.On(unfinished).NewJob().Writer(out).Write(data)
	if err := errors.Join(err, out.Close()); err != nil {
		return err
	}
	return os.Rename(unfinished, d.Path(file))
}

// Sweep removes unfinished filters, and those that belong to none of the files. It returns the paths of the others.
func (d Folder) Sweep(files []wal.SegmentInfo) (kept map[string]bool) {
	entries, _ := os.ReadDir(string(d)) // Build reports a folder that cannot be used
	wanted, kept := make(map[string]bool), make(map[string]bool)
	for _, file := range files {
		wanted[d.Path(file)] = true
	}
	for _, entry := range entries {
		if path := filepath.Join(string(d), entry.Name()); wanted[path] {
			kept[path] = true
		} else if strings.HasSuffix(path, suffix) {
			_ = os.Remove(path) // the next sweep tries again
		}
	}
	return kept
}

// Update gives each sealed file of a data folder's log a sound filter, and removes all other filters. It goes on after an error, and returns
// the first.
func Update(ctx context.Context, data string) error {
	log, err := wal.OpenReader(filepath.Join(data, "log"))
	if err != nil {
		return err
	}
	d, files := FolderOf(data), log.Files()
	err = log.Close()
	d.Sweep(files)
	for _, file := range files {
		if file.Sealed && ctx.Err() == nil {
			err = cmp.Or(err, d.Build(ctx, file))
		}
	}
	return cmp.Or(ctx.Err(), err)
}
