package bodies

import (
	"encoding/base64"
	"errors"
	"fmt"
	"math"
	"math/big"
	"strconv"
	"time"
	"unicode/utf8"
	"uuid"
)

const (
	// maxDepth is how deeply values may nest.
	maxDepth = 64
	// bytesPerValue derives the limit on values from that on bytes.
	bytesPerValue = 32
	// maxNumberBits bounds a big number, whose conversion to digits takes more than linear time.
	maxNumberBits = 4096
)

var errTruncated = errors.New("the body ends in the middle of a value")

// limitError says that a body may be sound, but is too large to decode.
type limitError struct {
	unit string
	most int
}

func (e limitError) Error() string { return fmt.Sprintf("over the limit of %d %s", e.most, e.unit) }

// writer builds the JSON of one body, and enforces the limits.
type writer struct {
	json   []byte
	limit  int // bytes
	values int // read so far
}

func (w *writer) reset(limit int) { *w = writer{json: w.json[:0], limit: limit} }

// undo takes back the output of a failed attempt. Its work still counts.
func (w *writer) undo(start int) {
	w.values += (len(w.json) - start) / bytesPerValue
	w.json = w.json[:start]
}

// count must be called before each value, with the number of values that contain it.
func (w *writer) count(depth int) error {
	if depth > maxDepth {
		return limitError{"levels of nesting", maxDepth}
	}
	w.values++
	return w.check()
}

func (w *writer) check() error {
	switch {
	case len(w.json) > w.limit:
		return limitError{"bytes of JSON", w.limit}
	case w.values > w.limit/bytesPerValue:
		return limitError{"values", w.limit / bytesPerValue}
	}
	return nil
}

func (w *writer) raw(text string) { w.json = append(w.json, text...) }

// next begins an element of an array or object.
func (w *writer) next() {
	if last := w.json[len(w.json)-1]; last != '[' && last != '{' {
		w.raw(",")
	}
}

func (w *writer) key(name string) {
	w.next()
	w.text(name)
	w.raw(":")
}

// endKey turns the value that was written from start on into a key. Any key but a string becomes its JSON text.
func (w *writer) endKey(start int) {
	if w.json[start] != '"' {
		text := string(w.json[start:])
		w.json = w.json[:start]
		w.text(text)
	}
	w.raw(":")
}

// text writes a string. It escapes only what JSON requires, so that a search finds the text as it is typed.
func (w *writer) text(text string) {
	if !utf8.ValidString(text) {
		w.bytes([]byte(text))
		return
	}
	w.raw(`"`)
	for i := 0; i < len(text) && len(w.json) <= w.limit; i++ {
		switch c := text[i]; {
		case c == '"' || c == '\\':
			w.json = append(w.json, '\\', c)
		case c >= ' ':
			w.json = append(w.json, c)
		case c == '\n':
			w.raw(`\n`)
		case c == '\t':
			w.raw(`\t`)
		default:
			w.json = append(w.json, '\\', 'u', '0', '0', '0'+c>>4, "0123456789abcdef"[c&15])
		}
	}
	w.raw(`"`)
}

// bytes writes binary data in the form that headers have.
func (w *writer) bytes(data []byte) {
	w.raw(`{"base64":"`)
	w.json = base64.StdEncoding.AppendEncode(w.json, data)
	w.raw(`"}`)
}

func (w *writer) int(n int64) { w.json = strconv.AppendInt(w.json, n, 10) }

func (w *writer) float(f float64, bits int) {
	switch size := math.Abs(f); {
	case math.IsNaN(f) || math.IsInf(f, 0):
		w.text(strconv.FormatFloat(f, 'g', -1, bits))
	case size != 0 && size < 1e-6 || size >= 1e21:
		w.json = strconv.AppendFloat(w.json, f, 'e', -1, bits)
	default:
		w.json = strconv.AppendFloat(w.json, f, 'f', -1, bits)
		if f == math.Trunc(f) {
			w.raw(".0") // a selector divides integers differently
		}
	}
}

// time writes milliseconds as the log's own times have them, and more digits only if there are any.
func (w *writer) time(t time.Time, zone string) {
	layout := "2006-01-02T15:04:05.000"
	if t.Nanosecond()%1e6 != 0 {
		layout = "2006-01-02T15:04:05.999999999"
	}
	w.text(t.UTC().Format(layout) + zone)
}

// decimal writes a number exactly, with scale digits after the point.
func (w *writer) decimal(n *big.Rat, scale int) error {
	if n.Num().BitLen() > maxNumberBits {
		return limitError{"bits in a number", maxNumberBits}
	}
	w.raw(n.FloatString(scale))
	return nil
}

// scalar writes a value that a library has decoded.
func (w *writer) scalar(value any) error {
	switch v := value.(type) {
	case nil:
		w.raw("null")
	case bool:
		w.json = strconv.AppendBool(w.json, v)
	case int32:
		w.int(int64(v))
	case int64:
		w.int(v)
	case uint32:
		w.int(int64(v))
	case uint64:
		w.json = strconv.AppendUint(w.json, v, 10)
	case float32:
		w.float(float64(v), 32)
	case float64:
		w.float(v, 64)
	case string:
		w.text(v)
	case []byte:
		w.bytes(v)
	case [16]byte:
		w.text(uuid.UUID(v).String())
	case time.Time:
		w.time(v, "Z")
	case big.Int:
		return w.decimal(new(big.Rat).SetInt(&v), 0)
	default:
		w.text(fmt.Sprint(v))
	}
	return nil
}
