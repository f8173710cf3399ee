package backupstream

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"regexp"

	"github.com/millrace-mq/millrace/internal/control"
	"github.com/millrace-mq/millrace/internal/groupdir"
)

// Path is the route of the management API that answers a POST with a stream.
const Path = "/api/backup"

const (
	summaryName = "summary.json"
	maxSummary  = 1 << 20
)

// ErrBroken matches the errors of a stream that is cut short or invalid.
var ErrBroken = errors.New("the broker did not send a complete backup")

// Summary describes the files before it.
type Summary struct {
	control.Backup
	Data    string `json:"data"`              // the broker's data folder
	Fetched []int  `json:"fetched,omitempty"` // the groups that came from other nodes
	// Outdated says that the node knows a newer directory than the copy of group 0 has.
	Outdated bool   `json:"outdated,omitempty"`
	CRC      uint32 `json:"crc32c"`
}

// File is a file of a backup.
type File struct {
	io.Reader
	Name string // below the backup's folder
	Size int64
}

func newChecksum() hash.Hash32 { return crc32.New(crc32.MakeTable(crc32.Castagnoli)) }

// Writer writes a stream. It must not be used after an error.
type Writer struct {
	files  *tar.Writer
	sum    hash.Hash32
	buffer []byte
}

// NewWriter returns a writer that has written nothing yet.
func NewWriter(to io.Writer) *Writer {
	return &Writer{tar.NewWriter(to), newChecksum(), make([]byte, 64<<10)}
}

// Add writes a file.
func (w *Writer) Add(f File) error {
	if err := w.files.WriteHeader(&tar.Header{Name: f.Name, Size: f.Size, Mode: 0o640}); err != nil {
		return err
	}
	w.sum.Write([]byte(f.Name))
	if _, err := io.CopyBuffer(w.files, io.TeeReader(f, w.sum), w.buffer); err != nil {
		return err
	}
	return w.files.Flush() // fails if the file was too short
}

// Finish ends the stream.
func (w *Writer) Finish(s Summary) error {
	s.CRC = w.sum.Sum32()
	text, err := json.Marshal(s)
	if err != nil {
		return err
	}
	if err := w.Add(File{Reader: bytes.NewReader(text), Name: summaryName, Size: int64(len(text))}); err != nil {
		return err
	}
	return w.files.Close()
}

// Read passes each file of a stream to take, which must read all of it. The files are a backup only if Read succeeds.
func Read(from io.Reader, take func(File) error) (s Summary, err error) {
	fileName := regexp.MustCompile(`^(groups/[1-9]\d?/)?(log|index)/\w[\w.-]*$`)
	files, sum := tar.NewReader(from), newChecksum()
	for {
		head, err := files.Next()
		if err != nil {
			return s, broken(err)
		}
		if head.Name == summaryName {
			break
		}
		if !fileName.MatchString(head.Name) || head.Typeflag != tar.TypeReg {
			return s, broken(fmt.Errorf("%.100q is not a file of a data folder", head.Name))
		}
		sum.Write([]byte(head.Name))
		if err := take(File{contents{io.TeeReader(files, sum)}, head.Name, head.Size}); err != nil {
			return s, err
		}
	}
	switch err := json.NewDecoder(io.LimitReader(files, maxSummary)).Decode(&s); {
	case err != nil:
		return s, broken(err)
	case s.CRC != sum.Sum32():
		return s, broken(errors.New("checksum mismatch"))
	case s.Groups > groupdir.Max:
		return s, broken(fmt.Errorf("%d groups are too many", s.Groups))
	}
	_, _ = io.CopyN(io.Discard, from, maxSummary) // the padding, so that the broker's last write succeeds
	return s, nil
}

func broken(cause error) error { return fmt.Errorf("%w: %w", ErrBroken, cause) }

// contents tells the stream's errors apart from those of the file's destination.
type contents struct{ from io.Reader }

func (c contents) Read(p []byte) (int, error) {
	n, err := c.from.Read(p)
	if err != nil && err != io.EOF {
		err = broken(err)
	}
	return n, err
}
