package bodies

import (
	"archive/zip"
	"bytes"
	"compress/bzip2"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"unicode/utf8"

	"github.com/andybalholm/brotli"
	"github.com/klauspost/compress/flate"
	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zlib"
	"github.com/klauspost/compress/zstd"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// IsCompression reports whether a content encoding is a compression. Not all of these are supported.
func IsCompression(name string) bool {
	switch name {
	case "gzip", "x-gzip", "deflate", "zlib", "zstd", "bzip2", "x-bzip2", "bz2", "br", "brotli", "zip",
		"lz4", "snappy", "x-snappy-framed", "xz", "lzma", "compress", "x-compress":
		return true
	}
	return false
}

// celeryHeader is where Celery names the compression. celeryNames has its values; what it calls gzip is zlib.
const celeryHeader = "compression"

var celeryNames = map[string]string{
	"application/x-gzip": "zlib", "application/x-bz2": "bzip2", "application/x-lzma": "xz", "application/x-brotli": "br", "application/zstd": "zstd",
}

func celeryCompression(h *amqp.Header) string {
	table, _ := h.Headers()
	if !bytes.Contains(table, []byte(celeryHeader)) { // searching is faster than parsing
		return ""
	}
	value, _, _ := table.Lookup(celeryHeader)
	name, _ := value.Longstr()
	return celeryNames[string(name)]
}

// Compressions returns the compressions that a message names, in the order in which they were applied.
func Compressions(h *amqp.Header) []string {
	if names := parseLabel("", string(h.Shortstr(amqp.PropertyContentEncoding))).compressions; names != nil {
		return names
	}
	if name := celeryCompression(h); name != "" {
		return []string{name}
	}
	return nil
}

// compressionOf recognizes compressed data by its signature. That of zlib has two bytes, which other data may have too.
func compressionOf(data []byte) string {
	switch {
	case hasPrefix(data, "\x1f\x8b\x08"):
		return "gzip"
	case hasPrefix(data, "\x28\xb5\x2f\xfd"):
		return "zstd"
	case hasZlibHeader(data):
		return "zlib"
	case hasPrefix(data, "BZh") && hasPrefix(data[min(4, len(data)):], "1AY&SY"):
		return "bzip2"
	case hasPrefix(data, "\xfd7zXZ\x00"):
		return "xz"
	case hasPrefix(data, "\x04\x22\x4d\x18"):
		return "lz4"
	case hasPrefix(data, "\xff\x06\x00\x00sNaPpY"), hasPrefix(data, "\x82SNAPPY\x00"):
		return "snappy"
	}
	return ""
}

// hasZlibHeader reports whether data begins as RFC 1950, 2.2 says: deflate with any window, no preset dictionary, and the check bits.
func hasZlibHeader(data []byte) bool {
	const deflate, maxWindow, presetDictionary = 8, 7, 1 << 5
	return len(data) >= 2 && data[0]&0x0f == deflate && data[0]>>4 <= maxWindow && data[1]&presetDictionary == 0 && binary.BigEndian.Uint16(data)%31 == 0
}

// beginsAnObject reports whether data starts as most JSON does, and as no compression does.
func beginsAnObject(data []byte) bool { return hasPrefix(data, `{"`) }

// inflater decompresses. It reuses its decoders and memory.
type inflater struct {
	gzip    *gzip.Reader
	zlib    io.ReadCloser
	zstd    *zstd.Decoder
	brotli  *brotli.Reader
	decoded [2]bytes.Buffer // one is read while the other is written
}

// errLimit says that a decompressed body is too long.
var errLimit = errors.New("longer than the limit")

// decompress undoes the compressions that a message names, or else the one that its body begins with: MQTT has no content encoding.
func (f *inflater) decompress(b *Body, l *label, h *amqp.Header, limit int) {
	if l.compressions != nil && (b.Section == "" || !utf8.Valid(b.Data)) {
		f.undoAll(b, l.compressions, limit)
		return
	}
	if beginsAnObject(b.Data) {
		return
	}
	name := celeryCompression(h)
	named := name != ""
	if signed := compressionOf(b.Data); signed != "" && (signed != "zlib" || !named) {
		name = signed
	}
	if name == "" {
		return
	}
	before := *b
	f.undoAll(b, []string{name}, limit)
	// Only the checksum at its end proves that a body is zlib. One that was cut before it is taken for zlib unless it is text.
	if name == "zlib" && !named && (b.From == "" || b.Unread != "" && utf8.Valid(before.Data)) {
		*b = before
	}
	// The short signatures occur in encrypted bodies too. The real thing yields some bytes even if it is damaged.
	if !named && b.From == before.From && f.decoded[0].Len() == 0 && (name == "gzip" || name == "zstd") {
		b.Unread = before.Unread
	}
}

// undoAll undoes compressions, the last one first. It stops at one that fails, and cuts a body that is too long.
func (f *inflater) undoAll(b *Body, names []string, limit int) {
	for i, name := range slices.Backward(names) {
		into := &f.decoded[i&1]
		into.Reset()
		switch err := f.undo(name, b.Data, into, limit); {
		case errors.Is(err, errLimit):
			b.undid(name, wholeCharacters(into.Bytes()[:limit]))
			b.fail(fmt.Sprintf("cut: %s decodes to more than %d bytes", name, limit))
			return
		case err != nil:
			b.fail(fmt.Sprintf("not decoded: %s: %s", name, err))
			return
		}
		b.undid(name, into.Bytes())
	}
}

// wholeCharacters drops the beginning of a character at the end of a text that was cut there.
func wholeCharacters(text []byte) []byte {
	for i := len(text) - 1; i >= max(0, len(text)-utf8.UTFMax); i-- {
		if utf8.RuneStart(text[i]) {
			if !utf8.FullRune(text[i:]) {
				return text[:i]
			}
			break
		}
	}
	return text
}

func (f *inflater) undo(name string, data []byte, into *bytes.Buffer, limit int) error {
	from, err := f.open(name, bytes.NewReader(data), limit)
	if err != nil {
		return err
	}
	if _, err := io.Copy(into, io.LimitReader(from, int64(limit)+1)); err != nil {
		return err
	}
	if into.Len() > limit {
		return errLimit
	}
	return nil
}

func (f *inflater) open(name string, data *bytes.Reader, limit int) (_ io.Reader, err error) {
	switch name {
	case "gzip", "x-gzip":
		if f.gzip == nil {
			f.gzip = new(gzip.Reader)
		}
		return f.gzip, f.gzip.Reset(data)
	case "zlib":
		return f.openZlib(data)
	case "deflate": // the name means zlib's format; some programs send the bare one
		bare := *data
		if r, err := f.openZlib(data); err == nil {
			return r, nil
		}
		return flate.NewReader(&bare), nil
	case "zstd":
		if f.zstd == nil {
			// A frame may ask for a window of any size; this one also bounds what a small frame makes us allocate.
			if f.zstd, err = zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true),
				zstd.WithDecoderMaxWindow(uint64(min(max(4*limit, 8<<20), 64<<20)))); err != nil {
				return nil, err
			}
		}
		return f.zstd, f.zstd.Reset(data)
	case "bzip2", "x-bzip2", "bz2":
		return bzip2.NewReader(data), nil
	case "br", "brotli": // the format limits its window to 16 MiB
		if f.brotli == nil {
			f.brotli = brotli.NewReader(nil)
		}
		return f.brotli, f.brotli.Reset(data)
	case "zip":
		return openZip(data)
	}
	return nil, errors.New("this compression is not supported")
}

func (f *inflater) openZlib(data io.Reader) (io.Reader, error) {
	if used, ok := f.zlib.(zlib.Resetter); ok {
		return f.zlib, used.Reset(data, nil)
	}
	r, err := zlib.NewReader(data)
	if err == nil {
		f.zlib = r
	}
	return r, err
}

// openZip opens the one file of an archive, as Spring AMQP writes it.
func openZip(data *bytes.Reader) (io.Reader, error) {
	archive, err := zip.NewReader(data, data.Size())
	if err != nil {
		return nil, err
	}
	if len(archive.File) != 1 {
		return nil, fmt.Errorf("the archive has %d files", len(archive.File))
	}
	return archive.File[0].Open()
}
