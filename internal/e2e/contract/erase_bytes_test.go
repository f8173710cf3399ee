package contract

import (
	"bytes"
	"compress/gzip"
	"crypto/rand"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/klauspost/compress/zstd"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// This file searches data folders as an auditor would, with no code of the product.

// newMarker returns a text that nothing else has, and that Snappy leaves as it is.
func newMarker() string { return "secret" + rand.Text() }

var (
	zstdMagic = []byte{0x28, 0xb5, 0x2f, 0xfd}
	gzipMagic = []byte{0x1f, 0x8b, 0x08}
)

// hasMarker looks at some bytes, and at whatever begins like a compressed frame in them. A frame may be cut off, or lie in another.
func hasMarker(data, marker []byte, depth int) bool {
	if found := bytes.Contains(data, marker); found || depth == 0 {
		return found
	}
	for _, magic := range [][]byte{zstdMagic, gzipMagic} {
		for rest := data; ; rest = rest[1:] {
			at := bytes.Index(rest, magic)
			if at < 0 {
				break
			}
			if rest = rest[at:]; hasMarker(decompress(rest), marker, depth-1) {
				return true
			}
		}
	}
	return false
}

// decompress returns what can be read before the first error.
func decompress(frame []byte) []byte {
	var plain io.Reader = bytes.NewReader(nil)
	if r, err := gzip.NewReader(bytes.NewReader(frame)); err == nil {
		plain = r
	} else if r, err := zstd.NewReader(bytes.NewReader(frame), zstd.WithDecoderConcurrency(1)); err == nil {
		defer r.Close()
		plain = r
	}
	data, _ := io.ReadAll(plain)
	return data
}

// filesWith returns the files below some folders that have a marker. It starts again if a file is replaced meanwhile.
func filesWith(t *testing.T, marker string, folders ...string) (found []string) {
	t.Helper()
	brokertest.Eventually(t, "a search of all files", func() bool {
		var err error
		found = nil
		for _, folder := range folders {
			err = errors.Join(err, filepath.WalkDir(folder, func(path string, entry fs.DirEntry, err error) error {
				if err != nil || !entry.Type().IsRegular() {
					return err
				}
				data, err := os.ReadFile(path)
				if hasMarker(append(data, path...), []byte(marker), 2) {
					found = append(found, path)
				}
				return err
			}))
		}
		return err == nil
	})
	return found
}

// wantStored is the control: each folder has the marker before an erasure.
func wantStored(t *testing.T, marker string, folders ...string) {
	t.Helper()
	for _, folder := range folders {
		brokertest.Eventually(t, "the marker in "+folder, func() bool { return len(filesWith(t, marker, folder)) > 0 })
	}
}

func wantNowhere(t *testing.T, marker string, folders ...string) {
	t.Helper()
	if found := filesWith(t, marker, folders...); len(found) > 0 {
		t.Errorf("the erased text is still in %v", found)
	}
}
