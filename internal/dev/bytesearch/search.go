package bytesearch

import (
	"bytes"
	"compress/gzip"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/klauspost/compress/zstd"
)

var (
	zstdMagic = []byte{0x28, 0xb5, 0x2f, 0xfd}
	gzipMagic = []byte{0x1f, 0x8b, 0x08}
)

// Files returns the files below some folders that have a text. It fails if a file vanishes meanwhile, and the caller can then try again.
func Files(text string, folders ...string) (found []string, err error) {
	for _, folder := range folders {
		err = errors.Join(err, filepath.WalkDir(folder, func(path string, entry fs.DirEntry, err error) error {
			if err != nil || !entry.Type().IsRegular() {
				return err
			}
			data, err := os.ReadFile(path)
			if Contains(append(data, path...), text) {
				found = append(found, path)
			}
			return err
		}))
	}
	return found, err
}

// Contains reports whether some bytes, or a compressed frame in them, have a text. A frame may be cut off, or lie in another.
func Contains(data []byte, text string) bool { return contains(data, []byte(text), 2) }

func contains(data, text []byte, depth int) bool {
	if found := bytes.Contains(data, text); found || depth == 0 {
		return found
	}
	for _, magic := range [][]byte{zstdMagic, gzipMagic} {
		for rest := data; ; rest = rest[1:] {
			at := bytes.Index(rest, magic)
			if at < 0 {
				break
			}
			if rest = rest[at:]; contains(decompress(rest), text, depth-1) {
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
