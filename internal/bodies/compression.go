package bodies

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/klauspost/compress/flate"
	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zlib"
	"github.com/klauspost/compress/zstd"
)

// inflater decompresses. It reuses its decoders and memory.
type inflater struct {
	gzip    *gzip.Reader
	zstd    *zstd.Decoder
	decoded [2]bytes.Buffer // one is read while the other is written
}

// errLimit says that a decompressed body is too long.
var errLimit = errors.New("longer than the limit")

// compressionOf recognizes compressed data by its signature.
func compressionOf(data []byte) string {
	switch {
	case hasPrefix(data, "\x1f\x8b\x08"):
		return "gzip"
	case hasPrefix(data, "\x28\xb5\x2f\xfd"):
		return "zstd"
	}
	return ""
}

// undoAll undoes the content encodings, the last one first. It stops at one that fails, and cuts a body that is too long.
func (b *inflater) undoAll(body *Body, encodings string, limit int) {
	turn := 0
	for _, encoding := range slices.Backward(strings.Split(encodings, ",")) {
		encoding = strings.ToLower(strings.TrimSpace(encoding))
		into := &b.decoded[turn&1]
		into.Reset()
		switch err := b.undo(encoding, body.Data, into, limit); {
		case errors.Is(err, errNoEncoding):
			continue
		case errors.Is(err, errLimit):
			body.undid(encoding, wholeCharacters(into.Bytes()[:limit]))
			body.fail(fmt.Sprintf("cut: %s decodes to more than %d bytes", encoding, limit))
			return
		case err != nil:
			body.fail(fmt.Sprintf("not decoded: %s: %s", encoding, err))
			return
		}
		body.undid(encoding, into.Bytes())
		turn++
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

// errNoEncoding is for names that change nothing: many programs give that of a character set.
var errNoEncoding = errors.New("unknown encoding")

func (b *inflater) undo(encoding string, data []byte, into *bytes.Buffer, limit int) error {
	var from io.Reader
	switch encoding {
	case "gzip", "x-gzip":
		if b.gzip == nil {
			b.gzip = new(gzip.Reader)
		}
		if err := b.gzip.Reset(bytes.NewReader(data)); err != nil {
			return err
		}
		from = b.gzip
	case "zstd":
		if b.zstd == nil {
			var err error
			// A frame may ask for a window of any size; this one also bounds what a small frame makes us allocate.
			if b.zstd, err = zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(true),
				zstd.WithDecoderMaxWindow(uint64(min(max(4*limit, 8<<20), 64<<20)))); err != nil {
				return err
			}
		}
		if err := b.zstd.Reset(bytes.NewReader(data)); err != nil {
			return err
		}
		from = b.zstd
	case "deflate":
		// The name means zlib's format; some programs send the bare one.
		if r, err := zlib.NewReader(bytes.NewReader(data)); err == nil {
			from = r
		} else {
			from = flate.NewReader(bytes.NewReader(data))
		}
	default:
		return errNoEncoding
	}
	if _, err := io.Copy(into, io.LimitReader(from, int64(limit)+1)); err != nil {
		return err
	}
	if into.Len() > limit {
		return errLimit
	}
	return nil
}
