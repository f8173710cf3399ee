package offsite

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/millrace-mq/millrace/wal"
)

const logPrefix = "log/"

// listFiles describes the files of a folder, in the order of their paths and without parts.
func listFiles(dir string, heads *wal.Heads) (files []File, err error) {
	err = fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		info, err := entry.Info()
		if err != nil {
			return err
		}
		f := File{Path: name, Complete: wal.IsComplete(filepath.Join(dir, name))}
		if stat := info.Sys().(*syscall.Stat_t); stat.Nlink > 1 { // a backup links only the files that never change
			f.Source = fmt.Sprintf("%x-%x-%x", stat.Ino, info.Size(), info.ModTime().UnixNano())
		}
		if heads != nil && f.inLog() {
			c := heads.Contents(filepath.Join(dir, name))
			f.Fingerprint, f.Digest = c.Fingerprint, c.Digest
		}
		files = append(files, f)
		return nil
	})
	return files, err
}

func (f File) inLog() bool { return strings.HasPrefix(f.Path, logPrefix) }

func (f File) contents() wal.Contents {
	return wal.Contents{Name: path.Base(f.Path), Fingerprint: f.Fingerprint, Digest: f.Digest}
}

func logContents(files []File) (log []wal.Contents) {
	for _, f := range files {
		if f.inLog() {
			log = append(log, f.contents())
		}
	}
	return log
}

func byPath(files []File) map[string]File {
	paths := make(map[string]File, len(files))
	for _, f := range files {
		paths[f.Path] = f
	}
	return paths
}

// shareUnchanged takes the entries of those files that an earlier base has uploaded from this disk.
func (b *Base) shareUnchanged(earlier []File) {
	stored := byPath(earlier)
	for i, f := range b.Files {
		if f.Source != "" && f.Source == stored[f.Path].Source {
			b.Files[i] = stored[f.Path]
		}
	}
}

// shareEqual replaces log files by those of an earlier base that have the same records, whichever member has uploaded them.
func (b *Base) shareEqual(earlier []File) {
	own, stored := byPath(b.Files), byPath(earlier)
	log := wal.Substitute(logContents(b.Files), logContents(earlier))
	b.Files = slices.DeleteFunc(b.Files, File.inLog)
	for _, c := range log {
		f, other := own[logPrefix+c.Name], stored[logPrefix+c.Name]
		if f.Parts == nil && c.Fingerprint != "" && c.Fingerprint == other.Fingerprint {
			f, b.Mixed = other, true
		}
		b.Files = append(b.Files, f)
	}
}
