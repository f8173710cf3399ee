package maintain

import (
	"archive/tar"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// largestManifest has room for half a million files.
const largestManifest = 64 << 20

// looseFolder holds an archive's files under numbers, until the manifest has said which of them count.
const looseFolder = "loose"

// extracted is what an archive had.
type extracted struct {
	files      map[string]backupFile // by their names in the archive; Name is their place below unpacker.to
	manifests  map[string][]byte     // by the name of their folder, which is empty or ends in a slash
	count      int                   // of all files
	continuous bool                  // it has the objects of a continuous backup
}

// archive extracts an archive of a backup's folder, which may lie at any depth. As in a folder, only the files in the manifest count.
// The manifest usually comes last, so they are checked at the end.
func (u unpacker) archive(ctx context.Context, files archiveFiles) (m manifest, err error) {
	x := extracted{files: map[string]backupFile{}, manifests: map[string][]byte{}}
	if err := u.extract(ctx, files, &x); err != nil {
		return m, u.explain(err, x.count)
	}
	folders := slices.Sorted(maps.Keys(x.manifests))
	switch {
	case len(folders) == 0 && x.continuous:
		return m, fmt.Errorf("%s has a continuous backup; unpack it, and restore the folder", u.from)
	case len(folders) == 0:
		return m, fmt.Errorf("%s is not a finished backup: it has no %s", u.from, manifestName)
	case len(folders) > 1 && folders[0] != "":
		return m, fmt.Errorf("%s has several backups, such as %q and %q; unpack it, and restore one of them", u.from, folders[0], folders[1])
	}
	if m, err = parseManifest(filepath.Join(u.from, manifestName), x.manifests[folders[0]]); err != nil {
		return m, err
	}
	placed := map[string]string{}
	for _, want := range m.Files {
		if err := u.checkName(want.Name); err != nil {
			return m, err
		}
		got, ok := x.files[folders[0]+want.Name]
		if !ok {
			return m, fmt.Errorf("%s is damaged: it lacks %q", u.from, want.Name)
		}
		if err := u.compare(got, want); err != nil {
			return m, err
		}
		if err := u.place(ctx, got.Name, want, placed); err != nil {
			return m, err
		}
	}
	if u.to == "" {
		return m, u.checkLayout(m)
	}
	if err := os.RemoveAll(filepath.Join(u.to, looseFolder)); err != nil {
		return m, err
	}
	return m, u.finish(m)
}

// extract writes the files that may belong to a backup. Their names in the archive never become paths.
func (u unpacker) extract(ctx context.Context, files archiveFiles, x *extracted) error {
	for file, err := range files {
		if err != nil {
			return err
		}
		x.count++
		folder, base := path.Split(file.name)
		x.continuous = x.continuous || path.Base(folder) == "bases"
		switch {
		case file.sameAs != "":
			if earlier, ok := x.files[file.sameAs]; ok {
				x.files[file.name] = earlier
			}
		case base == manifestName:
			x.manifests[folder], err = io.ReadAll(io.LimitReader(file.contents, largestManifest))
		case slices.ContainsFunc(strings.Split(folder, "/"), isDataEntry):
			x.files[file.name], err = u.write(ctx, fmt.Sprint(looseFolder, "/", x.count), file.contents)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// explain rewords an error that came after some files were read.
func (u unpacker) explain(err error, files int) error {
	switch {
	case errors.As(err, new(unsupported)):
		return fmt.Errorf("%s %w", u.from, err)
	case errors.As(err, new(*fs.PathError)), errors.Is(err, context.Canceled): // the archive is not at fault
		return err
	case files == 0 && (errors.Is(err, tar.ErrHeader) || errors.Is(err, io.ErrUnexpectedEOF)):
		return fmt.Errorf("%s is not a backup: expected a folder, or a tar or zip archive of one", u.from)
	case errors.Is(err, io.ErrUnexpectedEOF):
		return fmt.Errorf("%s is not a finished backup: it is cut short", u.from)
	}
	return fmt.Errorf("%s is damaged: %w", u.from, err)
}

// place gives a loose file its name, and notes that in placed. A second name gets a copy, because the broker may change one of the files.
func (u unpacker) place(ctx context.Context, loose string, want backupFile, placed map[string]string) error {
	if u.to == "" {
		return nil
	}
	if first, ok := placed[loose]; ok {
		return u.copy(ctx, filepath.Join(u.to, first), want)
	}
	placed[loose] = want.Name
	if err := os.MkdirAll(filepath.Join(u.to, path.Dir(want.Name)), 0o750); err != nil {
		return err
	}
	return os.Rename(filepath.Join(u.to, loose), filepath.Join(u.to, want.Name))
}
