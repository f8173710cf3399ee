package backup

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/internal/sys/pace"
)

// pieceSize is the number of bytes between two reports of progress.
const pieceSize = 1 << 20

// SendFiles writes the files below a folder as a tar stream. It calls progress at least once per MiB.
func SendFiles(to io.Writer, dir string, progress func()) error {
	files := tar.NewWriter(to)
	err := eachFile(dir, func(name string, size int64, file io.Reader) error {
		if err := files.WriteHeader(&tar.Header{Name: name, Size: size, Mode: 0o640}); err != nil {
			return err
		}
		return copyPieces(files, file, size, progress)
	})
	if err != nil {
		return err
	}
	return files.Close()
}

// eachFile opens the files below a folder, one at a time. Reading them yields the disk to clients.
func eachFile(dir string, use func(name string, size int64, file io.Reader) error) error {
	job := pace.On(dir).NewJob()
	return fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		file, err := os.Open(filepath.Join(dir, name))
		if err != nil {
			return err
		}
		defer file.Close()
		info, err := file.Stat()
		if err != nil {
			return err
		}
		return use(name, info.Size(), job.Reader(file))
	})
}

// ReceiveFiles writes and syncs the files that SendFiles has sent.
func ReceiveFiles(from io.Reader, to string) error {
	folders := []string{to}
	for files := tar.NewReader(from); ; {
		head, err := files.Next()
		if err == io.EOF { // HTTP reports a stream that breaks off with another error
			return groupdir.Sync(folders...)
		}
		if err != nil {
			return err
		}
		part, name, _ := strings.Cut(head.Name, "/")
		if part != "log" && part != "index" || !filepath.IsLocal(name) || name != filepath.Base(name) || head.Typeflag != tar.TypeReg {
			return fmt.Errorf("%.100q is not a file of a data folder", head.Name)
		}
		dir := filepath.Join(to, part)
		if !slices.Contains(folders, dir) {
			folders = append(folders, dir)
			if err := os.MkdirAll(dir, 0o750); err != nil {
				return err
			}
		}
		file, err := os.OpenFile(filepath.Join(dir, name), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o640)
		if err != nil {
			return err
		}
		_, err = io.Copy(pace.On(dir).NewJob().Writer(file), files)
		if err := errors.Join(err, file.Sync(), file.Close()); err != nil {
			return err
		}
	}
}

// copyPieces is io.CopyN that calls progress before each piece.
func copyPieces(to io.Writer, from io.Reader, size int64, progress func()) error {
	for ; size > 0; size -= pieceSize {
		progress()
		if _, err := io.CopyN(to, from, min(size, pieceSize)); err != nil {
			return err
		}
	}
	return nil
}
