package maintain

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// dataEntries are the entries of a data folder that a backup has.
var dataEntries = []string{"log", "index", "groups"}

func isDataEntry(name string) bool { return slices.Contains(dataEntries, name) }

// unpacker lays a backup out as a data folder, and checks it against its manifest. If to is "", it only checks.
type unpacker struct {
	from, to string
	progress *terminal.Progress
}

// folder copies a backup's folder.
func (u unpacker) folder(ctx context.Context, m manifest) error {
	for _, want := range m.Files {
		if err := u.file(ctx, want); err != nil {
			return err
		}
	}
	return u.finish(m)
}

// file copies one file of a backup's folder.
func (u unpacker) file(ctx context.Context, want backupFile) error {
	if err := u.checkName(want.Name); err != nil {
		return err
	}
	return u.copy(ctx, filepath.Join(u.from, want.Name), want)
}

// checkName checks the name of a file in the manifest.
func (u unpacker) checkName(name string) error {
	if top, _, ok := strings.Cut(name, "/"); !ok || !fs.ValidPath(name) || !isDataEntry(top) {
		return fmt.Errorf("%s: %q does not belong in a data folder", u.from, name)
	}
	return nil
}

func (u unpacker) copy(ctx context.Context, from string, want backupFile) error {
	file, err := os.Open(from)
	if err != nil {
		return err
	}
	defer file.Close()
	got, err := u.write(ctx, want.Name, file)
	return cmp.Or(err, u.compare(got, want))
}

// write creates one file, and returns its length and checksum.
func (u unpacker) write(ctx context.Context, name string, from io.Reader) (got backupFile, err error) {
	if u.to == "" {
		return checksum(ctx, name, from, u.progress)
	}
	if err := os.MkdirAll(filepath.Join(u.to, path.Dir(name)), 0o750); err != nil {
		return got, err
	}
	to, err := os.OpenFile(filepath.Join(u.to, name), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o640)
	if err != nil {
		return got, err
	}
	got, err = checksum(ctx, name, io.TeeReader(from, to), u.progress)
	return got, errors.Join(err, to.Close())
}

func (u unpacker) compare(got, want backupFile) error {
	switch name := filepath.Join(u.from, want.Name); {
	case got.Bytes != want.Bytes:
		return fmt.Errorf("%s has %d bytes, but had %d when the backup was made", name, got.Bytes, want.Bytes)
	case got.CRC != want.CRC:
		return fmt.Errorf("%s is damaged: its checksum is %s, but was %s when the backup was made", name, got.CRC, want.CRC)
	}
	return nil
}

// checkLayout checks that the files make a data folder.
func (u unpacker) checkLayout(m manifest) error {
	if !m.hasFolder("log") {
		return fmt.Errorf("%s has no log", u.from)
	}
	if m.hasFolder("groups") && len(m.Groups) == 0 {
		return fmt.Errorf(`%s: "groups" does not belong in a data folder with one raft group`, u.from)
	}
	return nil
}

// finish checks the layout, adds the groups that the backup lacks, and tells the next start of the restore.
func (u unpacker) finish(m manifest) error {
	if err := u.checkLayout(m); err != nil {
		return err
	}
	for _, n := range m.Missing { // without a folder, the highest group would not be formed
		dir := groupdir.Path(u.to, n)
		err := errors.Join(os.MkdirAll(filepath.Dir(dir), 0o750), os.Mkdir(dir, 0o750), os.WriteFile(filepath.Join(dir, groupdir.Afresh), nil, 0o640))
		if err != nil {
			return err
		}
	}
	return groupdir.MarkRestored(u.to)
}
