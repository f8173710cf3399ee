package groupdir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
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
