package groupdir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

// BackupLine names a file in a single node's data folder that holds the id of its line in a continuous backup. Backups leave it out.
const BackupLine = "backup-line"

// OwnLine returns a single node's line. If the folder has none, it stores and returns fresh.
func OwnLine(data, fresh string) (string, error) {
	ids, err := readLines(data, BackupLine)
	switch {
	case err != nil:
		return "", err
	case len(ids) > 0:
		return ids[0], nil
	}
	return fresh, writeLines(data, BackupLine, []string{fresh})
}

// EndedMark follows the id of an earlier line that the same data has written, as opposed to one that it was restored from.
const EndedMark = ":ended"

// ClaimedMark follows the id of an earlier line whose broker this data is meant to replace.
const ClaimedMark = ":claimed"

// MarkEnded returns the ids, each followed by [EndedMark].
func MarkEnded(ids []string) (marked []string) {
	for _, id := range ids {
		marked = append(marked, id+EndedMark)
	}
	return marked
}

// Lines returns the ancestors of a data folder's next line, newest first; see [EndedMark]. Older ones count too: a newer one may have
// ended before it reached the bucket.
func Lines(data string) ([]string, error) {
	own, err := readLines(data, BackupLine)
	parents, parentErr := readLines(data, BackupParent)
	return append(MarkEnded(own), parents...), errors.Join(err, parentErr)
}

// EndLine makes the folder's continuous backup begin a new line, which descends from the present one. ofCluster has the lines of the
// cluster that the folder leaves, newest first. The caller has locked the folder.
func EndLine(data string, ofCluster ...string) error {
	own, err := readLines(data, BackupLine)
	if err != nil || len(own)+len(ofCluster) == 0 {
		return err
	}
	known, err := Lines(data)
	if err == nil {
		err = writeLines(data, BackupParent, append(MarkEnded(ofCluster), known...))
	}
	if err != nil {
		return err
	}
	return errors.Join(os.RemoveAll(filepath.Join(data, BackupLine)), Sync(data))
}

// originFile names a file in the data folder that holds its own inode number. A copy of the file has another.
const originFile = "backup-origin"

// MarkOriginal lets [IsCopy] recognize later copies of a data folder. It does nothing in a folder that is marked already, or is a copy.
func MarkOriginal(data string) {
	path := filepath.Join(data, originFile)
	file, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o640)
	if err != nil {
		return
	}
	_, err = file.WriteString(inodeOf(path))
	if errors.Join(err, file.Close()) != nil {
		os.Remove(path) // the next term tries again
	}
}

// IsCopy reports whether a data folder was copied file by file after [MarkOriginal]. It cannot recognize a snapshot of a whole disk.
func IsCopy(data string) bool {
	path := filepath.Join(data, originFile)
	text, _ := os.ReadFile(path) // an unmarked folder counts as the original
	return len(text) > 0 && string(text) != inodeOf(path)
}

// BranchCopy gives a single node's copied folder a line of its own, which claims that of the original. It ends no line, because the original
// may go on. From then on the folder counts as an original.
func BranchCopy(data string) error {
	ids, err := Lines(data)
	for i, id := range ids {
		if line, ended := strings.CutSuffix(id, EndedMark); ended {
			ids[i] = line + ClaimedMark
		}
	}
	if err == nil && len(ids) > 0 {
		err = writeLines(data, BackupParent, ids)
	}
	for _, name := range []string{BackupLine, originFile} { // after a crash, the next start finds a copy again
		if err == nil {
			err = errors.Join(os.RemoveAll(filepath.Join(data, name)), Sync(data))
		}
	}
	return err
}

// Identity returns a text that differs between a marked data folder and its copies.
func Identity(data string) string { return inodeOf(filepath.Join(data, originFile)) }

func inodeOf(path string) string {
	var stat syscall.Stat_t
	_ = syscall.Stat(path, &stat) // zero matches no file
	return fmt.Sprintln(stat.Ino)
}

func readLines(data, name string) ([]string, error) {
	text, err := os.ReadFile(filepath.Join(data, name))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return strings.Fields(string(text)), err
}

func writeLines(data, name string, ids []string) error {
	path := filepath.Join(data, name)
	file, err := os.OpenFile(path+".new", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o640)
	if err != nil {
		return err
	}
	_, err = file.WriteString(strings.Join(ids, "\n") + "\n")
	if err := errors.Join(err, file.Sync(), file.Close()); err != nil {
		return errors.Join(err, os.Remove(file.Name()))
	}
	return errors.Join(os.Rename(file.Name(), path), Sync(data))
}
