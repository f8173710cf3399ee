package maintain

import (
	"archive/tar"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// largestManifest has room for half a million files.
const largestManifest = 64 << 20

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
	file, err := os.Open(filepath.Join(u.from, want.Name))
	if err != nil {
		return err
	}
	defer file.Close()
	got, err := u.write(ctx, want.Name, file)
	return cmp.Or(err, u.compare(got, want))
}

// archive extracts a tar of a backup's folder. The manifest usually comes last, so the files are checked at the end.
func (u unpacker) archive(ctx context.Context, in io.Reader) (m manifest, err error) {
	files, text, err := u.extract(ctx, tar.NewReader(in))
	switch {
	case len(files) == 0 && (errors.Is(err, tar.ErrHeader) || errors.Is(err, io.ErrUnexpectedEOF)):
		return m, fmt.Errorf("%s is not a backup: expected a folder or an uncompressed tar archive", u.from)
	case errors.Is(err, io.ErrUnexpectedEOF):
		return m, fmt.Errorf("%s is not a finished backup: it is cut short", u.from)
	case errors.Is(err, tar.ErrHeader):
		return m, fmt.Errorf("%s is damaged: %w", u.from, err)
	case err != nil:
		return m, err
	case text == nil:
		return m, fmt.Errorf("%s is not a finished backup: it has no %s", u.from, manifestName)
	}
	if m, err = parseManifest(filepath.Join(u.from, manifestName), text); err != nil {
		return m, err
	}
	for _, want := range m.Files {
		got, ok := files[want.Name]
		if !ok {
			return m, fmt.Errorf("%s is damaged: it lacks %q", u.from, want.Name)
		}
		if err := u.compare(got, want); err != nil {
			return m, err
		}
		delete(files, want.Name)
	}
	if u.to == "" {
		return m, u.checkLayout(m)
	}
	for name := range files { // as in a folder, only listed files count
		if err := os.Remove(filepath.Join(u.to, name)); err != nil {
			return m, err
		}
	}
	return m, u.finish(m)
}

// extract writes the files of an archive, and returns them and the text of the manifest.
func (u unpacker) extract(ctx context.Context, archive *tar.Reader) (files map[string]backupFile, text []byte, err error) {
	files = map[string]backupFile{}
	for err == nil {
		var header *tar.Header
		if header, err = archive.Next(); err != nil {
			break
		}
		switch name := path.Clean(header.Name); {
		case header.Typeflag == tar.TypeDir:
		case header.Typeflag != tar.TypeReg:
			err = fmt.Errorf("%s: %q is not a regular file", u.from, name)
		case name == manifestName:
			text, err = io.ReadAll(io.LimitReader(archive, largestManifest))
		default:
			files[name], err = u.write(ctx, name, archive)
		}
	}
	if err == io.EOF {
		err = nil
	}
	return files, text, err
}

// write creates one file, and returns its length and checksum.
func (u unpacker) write(ctx context.Context, name string, from io.Reader) (got backupFile, err error) {
	if top, _, ok := strings.Cut(name, "/"); !ok || !fs.ValidPath(name) || top != "log" && top != "index" && top != "groups" {
		return got, fmt.Errorf("%s: %q does not belong in a data folder", u.from, name)
	}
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
