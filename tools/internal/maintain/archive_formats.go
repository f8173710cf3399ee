package maintain

import (
	"archive/tar"
	"archive/zip"
	"bufio"
	"bytes"
	"compress/bzip2"
	"compress/gzip"
	"errors"
	"io"
	"iter"
	"path"
	"strings"

	"github.com/klauspost/compress/zstd"
	"github.com/ulikunitz/xz"
)

// archiveFile is a regular file in an archive.
type archiveFile struct {
	name     string    // clean, with slashes
	contents io.Reader // valid until the next file
	sameAs   string    // for a hard link, which has no contents: the name of an earlier file
}

// archiveFiles yields the regular files of an archive, and ends at the first error.
type archiveFiles = iter.Seq2[archiveFile, error]

func cleanName(name string) string { return path.Clean("/" + strings.ReplaceAll(name, `\`, "/"))[1:] }

// unsupported is the error for input that is recognized, but cannot be read. Its text continues the input's name.
type unsupported string

func (e unsupported) Error() string { return string(e) }

// tarFiles reads a tar archive of any flavour, which may be compressed.
func tarFiles(in io.Reader) archiveFiles {
	return func(yield func(archiveFile, error) bool) {
		plain, err := decompress(bufio.NewReader(in))
		if err != nil {
			yield(archiveFile{}, err)
			return
		}
		defer plain.Close()
		for archive := tar.NewReader(plain); ; {
			header, err := archive.Next()
			if err != nil {
				_ = err == io.EOF || yield(archiveFile{}, err)
				return
			}
			file := archiveFile{name: cleanName(header.Name), contents: archive}
			switch header.Typeflag {
			case tar.TypeLink:
				file.sameAs = cleanName(header.Linkname)
			case tar.TypeReg, tar.TypeGNUSparse, tar.TypeCont:
			default:
				continue
			}
			if !yield(file, nil) {
				return
			}
		}
	}
}

// decompress goes by the first bytes, because standard input has no name and downloads often have the wrong one.
func decompress(in *bufio.Reader) (io.ReadCloser, error) {
	const tarMagicAt = 257
	start, _ := in.Peek(512) // the next read reports an error
	begins := func(magic string) bool { return bytes.HasPrefix(start, []byte(magic)) }
	switch {
	case len(start) > tarMagicAt && bytes.HasPrefix(start[tarMagicAt:], []byte("ustar")):
	case begins("\x1f\x8b"):
		return gzip.NewReader(in)
	case begins("\x28\xb5\x2f\xfd"), begins("\x50\x2a\x4d\x18"): // pzstd begins with a skippable frame
		plain, err := zstd.NewReader(in, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(1<<31)) // as for zstd --long=31
		if err != nil {
			return nil, err
		}
		return plain.IOReadCloser(), nil
	case begins("BZh"):
		return io.NopCloser(bzip2.NewReader(in)), nil
	case begins("\xfd7zXZ\x00"):
		plain, err := xz.NewReader(in)
		return io.NopCloser(plain), err
	case begins("\x04\x22\x4d\x18"):
		return nil, unsupported("is compressed with LZ4; pipe it through 'lz4 -d' to 'millrace restore -'")
	case begins("7z\xbc\xaf"):
		return nil, unsupported("is a 7z archive; unpack it first")
	case begins(zipMagic):
		return nil, unsupported("is a zip archive, which cannot be read from a pipe; give the name of its file")
	case begins("\xff\xfe"):
		return nil, unsupported("was converted to UTF-16 text, as > does in Windows PowerShell; back up again, and redirect the output in cmd.exe")
	}
	return io.NopCloser(in), nil
}

const zipMagic = "PK\x03\x04"

// isZip reports false for a pipe.
func isZip(in io.ReaderAt) bool {
	var start [len(zipMagic)]byte
	_, err := in.ReadAt(start[:], 0)
	return err == nil && string(start[:]) == zipMagic
}

// zipFiles reads a zip archive, as made by the Finder or by Windows.
func zipFiles(in io.ReaderAt, size int64) archiveFiles {
	return func(yield func(archiveFile, error) bool) {
		archive, err := zip.NewReader(in, size)
		if errors.Is(err, zip.ErrFormat) { // the list of files comes last
			err = unsupported("is not a finished backup: it is cut short")
		}
		if err != nil {
			yield(archiveFile{}, err)
			return
		}
		for _, f := range archive.File {
			if !f.Mode().IsRegular() {
				continue
			}
			contents, err := f.Open()
			if err != nil {
				yield(archiveFile{}, err)
				return
			}
			more := yield(archiveFile{name: cleanName(f.Name), contents: contents}, nil)
			contents.Close()
			if !more {
				return
			}
		}
	}
}
