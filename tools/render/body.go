package render

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime"
	"strings"
	"unicode/utf8"

	"github.com/klauspost/compress/flate"
	"github.com/klauspost/compress/gzip"
	"github.com/klauspost/compress/zlib"
	"github.com/klauspost/compress/zstd"

	"github.com/millrace-mq/millrace/internal/message/sections"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/amqp"
)

// body is a message's body as it is shown.
type body struct {
	data []byte // borrowed from the record or the decoders, until the next one
	json bool   // with decoding: data are JSON, as its content type says
	note string // what could not be done; empty if all is well
	// section names the section of AMQP 1.0 whose content data is, unless that is a data section.
	section string
}

// bodies decodes. Its decoders and memory are used again.
type bodies struct {
	limit   int
	gzip    *gzip.Reader
	zstd    *zstd.Decoder
	decoded [2]bytes.Buffer // one is read while the other is written
}

// errLimit says that a decoded body is longer than it may be.
var errLimit = errors.New("longer than the limit")

// body returns a message's body as it is shown. JSON shows a value of AMQP 1.0 even without decoding, because no reader could use its bytes.
func (r *Renderer) body(p *segment.Publish, flags segment.Flags) body {
	if !r.cfg.Decode && (r.cfg.Format != JSON || flags&segment.FlagAMQP1 == 0) {
		return body{data: p.Body}
	}
	header, err := amqp.ParseHeader(p.Header)
	if err != nil {
		return body{data: p.Body, note: "not decoded: " + err.Error()}
	}
	if value, ok := sections.BodyOf(&header, p.Body); ok {
		return body{data: value.Data, json: value.JSON, section: value.Section}
	}
	if !r.cfg.Decode {
		return body{data: p.Body}
	}
	contentType, contentEncoding := string(header.Shortstr(amqp.PropertyContentType)), string(header.Shortstr(amqp.PropertyContentEncoding))
	out := r.bodies.unpack(contentEncoding, p.Body)
	if r.cfg.Format == Hex || r.cfg.Format == Raw && !r.cfg.Terminal { // data were asked for
		return out
	}
	text, note := inUTF8(contentType, contentEncoding, out.data)
	out.data = text
	out.note = cmp.Or(out.note, note)
	out.json = isJSON(contentType) && utf8.Valid(text) && json.Valid(text)
	return out
}

// unpack undoes the content encodings, the last one first. What cannot be decoded is left as it is, with a note; what is
// too long is cut.
func (b *bodies) unpack(contentEncoding string, data []byte) body {
	out := body{data: data}
	encodings := strings.Split(contentEncoding, ",")
	for i := len(encodings) - 1; i >= 0; i-- {
		encoding := strings.ToLower(strings.TrimSpace(encodings[i]))
		into := &b.decoded[i&1]
		into.Reset()
		switch err := b.undo(encoding, out.data, into); {
		case errors.Is(err, errNoEncoding):
			continue
		case errors.Is(err, errLimit):
			out.data = wholeCharacters(into.Bytes()[:b.limit])
			out.note = fmt.Sprintf("cut: %s decodes to more than %d bytes", encoding, b.limit)
			return out
		case err != nil:
			out.note = fmt.Sprintf("not decoded: %s: %s", encoding, err)
			return out
		}
		out.data = into.Bytes()
	}
	return out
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

func (b *bodies) undo(encoding string, data []byte, into *bytes.Buffer) error {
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
				zstd.WithDecoderMaxWindow(max(zstd.MinWindowSize, 64<<20))); err != nil {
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
	if _, err := io.Copy(into, io.LimitReader(from, int64(b.limit)+1)); err != nil {
		return err
	}
	if into.Len() > b.limit {
		return errLimit
	}
	return nil
}

// isJSON reports whether a content type says JSON: application/json, application/vnd.x+json and the like.
func isJSON(contentType string) bool {
	kind, _, err := mime.ParseMediaType(contentType)
	return err == nil && (kind == "application/json" || kind == "text/json" || strings.HasSuffix(kind, "+json"))
}

// BodyDecoder makes bodies searchable. The zero value is ready for use, by one goroutine.
type BodyDecoder struct{ bodies bodies }

// Decode decompresses up to 16 MiB of a body and converts UTF-16 to UTF-8. A value of AMQP 1.0 becomes text or JSON. Any other body is
// returned as it is, without allocating. The result is valid until the next call.
func (d *BodyDecoder) Decode(header *amqp.Header, data []byte) []byte {
	if value, ok := sections.BodyOf(header, data); ok {
		return value.Data
	}
	contentType, encoding := header.Shortstr(amqp.PropertyContentType), header.Shortstr(amqp.PropertyContentEncoding)
	if len(encoding) > 0 && !bytes.EqualFold(encoding, []byte("utf-8")) {
		d.bodies.limit = defaultMaxDecoded
		data = d.bodies.unpack(string(encoding), data).data
	}
	if marker := []byte("-16"); bytes.Contains(contentType, marker) || bytes.Contains(encoding, marker) {
		data, _ = inUTF8(string(contentType), string(encoding), data)
	}
	return data
}
