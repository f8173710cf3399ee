package maintain

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/millrace-mq/millrace/internal/backupstream"
	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/internal/sys/owner"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// writeTar writes the files of the backup to standard output, and the manifest last.
func (b *backup) writeTar(ctx context.Context) (m manifest, err error) {
	out, begun := tar.NewWriter(b.command.OutOrStdout()), false
	now := time.Now().Truncate(time.Second) // tar warns of a time that was rounded up
	add := func(f backupstream.File) error {
		begun = true
		if err := out.WriteHeader(&tar.Header{Name: f.Name, Size: f.Size, Mode: 0o600, ModTime: now}); err != nil {
			return err
		}
		_, err := io.Copy(out, f)
		return err
	}
	if b.running() {
		m, err = b.addStreamed(ctx, add)
	}
	if !b.running() || b.socket != nil && errors.Is(err, errNoStream) {
		refusal := err
		if m, err = b.addCopied(ctx, add); err != nil {
			err = errors.Join(refusal, err)
		}
	}
	if err != nil {
		if begun { // tar accepts an archive that ends between two files, but not one that ends within a file
			_ = out.WriteHeader(&tar.Header{Name: "log/incomplete", Size: 1, Mode: 0o600, ModTime: now})
		}
		return m, err
	}
	text, err := m.encode()
	if err != nil {
		return m, err
	}
	if err := add(backupstream.File{Reader: bytes.NewReader(text), Name: manifestName, Size: int64(len(text))}); err != nil {
		return m, err
	}
	return m, out.Close()
}

func (b *backup) addStreamed(ctx context.Context, add func(backupstream.File) error) (manifest, error) {
	done, files, err := b.stream(ctx, add)
	if err != nil {
		return manifest{}, err
	}
	m, err := b.describe(done, files)
	if err == nil && done.Outdated {
		err = b.outdated("the node's list of virtual hosts")
	}
	return m, err
}

// addCopied makes a backup of hard links inside the data folder. It opens the files and removes their names before it writes anything, so
// that a closed pipe or a kill leaves nothing behind.
func (b *backup) addCopied(ctx context.Context, add func(backupstream.File) error) (m manifest, err error) {
	if _, err := os.Stat(filepath.Join(b.data, "log")); err != nil {
		return m, err
	}
	if err := owner.Become(b.data); err != nil { // the broker must be able to remove what a kill leaves behind
		return m, err
	}
	dir, err := groupdir.OutgoingPath(b.data)
	if err != nil {
		return m, err
	}
	defer os.RemoveAll(dir)
	done, err := b.copy(ctx, dir)
	if err != nil {
		return m, err
	}
	files, err := listFiles(dir)
	if err != nil {
		return m, err
	}
	if m, err = b.describe(done, files); err != nil {
		return m, err
	}
	if err := b.checkDirectory(&m, dir); err != nil {
		return m, err
	}
	opened := make([]*os.File, len(files))
	for i, f := range files {
		if opened[i], err = os.Open(filepath.Join(dir, f.Name)); err != nil {
			return m, err
		}
		defer opened[i].Close()
	}
	if err := os.RemoveAll(dir); err != nil {
		return m, err
	}
	progress := terminal.NewProgress(b.command.ErrOrStderr(), "backup", m.bytes(), terminal.Bytes)
	defer progress.Close()
	m.Files, add = nil, listing(ctx, &m.Files, progress, add)
	for i, f := range files {
		if err := add(backupstream.File{Reader: opened[i], Name: f.Name, Size: f.Bytes}); err != nil {
			return m, err
		}
	}
	return m, nil
}
