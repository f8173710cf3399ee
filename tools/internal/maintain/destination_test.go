package maintain

import (
	"cmp"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

// createFiles creates empty files, whose names are separated by spaces.
func createFiles(dir, names string) (err error) {
	for name := range strings.FieldsSeq(names) {
		path := filepath.Join(dir, name)
		err = errors.Join(err, os.MkdirAll(filepath.Dir(path), 0o750), os.WriteFile(path, nil, 0o640))
	}
	return err
}

// filesBelow is the reverse of createFiles. It replaces times by T.
func filesBelow(dir string) string {
	var names []string
	_ = fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err == nil && entry.Type().IsRegular() {
			names = append(names, name)
		}
		return err
	})
	return regexp.MustCompile(`\d+T[\d.]+`).ReplaceAllString(strings.Join(names, " "), "T")
}

func TestARestoreInstallsEverythingOrNothing(t *testing.T) {
	for name, c := range map[string]struct {
		data, before, also string
		mounts             []string
		force              bool
		failure            error
		after              string // empty if the restore must fail and change nothing
	}{
		"new volume":              {before: "d/lost+found/x", after: "d/log/new d/lost+found/x"},
		"a file server's volume":  {before: "d/.DS_Store d/.snapshot/x", force: true, after: "d/.DS_Store d/.snapshot/x d/log/new"},
		"a new disk for the log":  {before: "d/log/lost+found/x", mounts: []string{"log"}, also: "index/i", after: "d/index/i d/log/lost+found/x d/log/new"},
		"a used disk for the log": {before: "d/log/old", mounts: []string{"log"}},
		"forced on two disks":     {before: "d/log/old d/member", mounts: []string{"log"}, force: true, after: "d/log/before-T/old d/log/new d.before-T/member"},
		"used":                    {before: "d/log/old"},
		"forced":                  {before: "d/log/old d/member", force: true, after: "d/log/new d.before-T/log/old d.before-T/member"},
		"through a link":          {data: "link", before: "d/log/old", force: true, after: "d/before-T/log/old d/log/new"},
		"damaged backup":          {before: "d/log/old", force: true, failure: io.ErrUnexpectedEOF},
		"failed rename":           {before: "d/log/old d/lost+found/x", force: true, also: "lost+found/y"},
		"killed while copying":    {before: "d/log.unfinished/x d/restore.unfinished-1/x", after: "d/log/new"},
		"killed while renaming": {
			before: "d/before-20260101T000000.000/log/old d/index/half d/restoring",
			after:  "d/before-T/log/old d/log/new d.before-T/index/half",
		},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			if err := errors.Join(createFiles(dir, c.before), os.Symlink("d", filepath.Join(dir, "link"))); err != nil {
				t.Fatal(err)
			}
			d := destination{data: filepath.Join(dir, cmp.Or(c.data, "d")), force: c.force, mounts: c.mounts, command: &cobra.Command{}}
			d.command.SetContext(t.Context())
			d.command.SetErr(io.Discard)
			err := d.fill(func(staging string) error {
				if d.check() == nil {
					t.Error("a second restore can run at the same time")
				}
				return errors.Join(createFiles(staging, "log/new "+c.also), c.failure)
			})
			if got, want := filesBelow(dir), cmp.Or(c.after, c.before); got != want || (err != nil) != (c.after == "") {
				t.Errorf("got %q and the error %v, want %q", got, err, want)
			}
			if _, err := os.Stat(filepath.Join(d.data, "restoring")); err == nil {
				t.Error("no broker can start on the folder")
			}
		})
	}
}

// NFS refuses an exclusive lock on a file that is open only for reading.
func TestTheLockIsOpenedForWriting(t *testing.T) {
	d := destination{data: t.TempDir()}
	if err := createFiles(d.data, "LOCK"); err != nil {
		t.Fatal(err)
	}
	file, _, err := d.openLock("LOCK")
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	if _, err := file.WriteString("x"); err != nil {
		t.Error(err)
	}
}
