package uvarint

import (
	"encoding/binary"
	"math"
)

// Append appends numbers.
func Append(dst []byte, numbers ...uint64) []byte {
	for _, n := range numbers {
		dst = binary.AppendUvarint(dst, n)
	}
	return dst
}

// AppendBytes appends the length of text, and then text.
func AppendBytes[T string | []byte](dst []byte, text T) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(text))), text...)
}

// Reader decodes a slice. After a failure Rest is empty and every read returns zero, so the caller checks only once, at the end.
type Reader struct {
	Rest   []byte // the unread input
	failed bool
}

// Number reads a number, and fails if it is above limit.
func (r *Reader) Number(limit uint64) uint64 {
	n, used := binary.Uvarint(r.Rest)
	if used <= 0 || n > limit {
		r.Fail()
		return 0
	}
	r.Rest = r.Rest[used:]
	return n
}

// Count reads the number of items that follow, and fails unless at least one byte is left for each.
func (r *Reader) Count() int {
	n := int(r.Number(math.MaxInt32))
	if n > len(r.Rest) {
		r.Fail()
		return 0
	}
	return n
}

// Bytes is the inverse of [AppendBytes]. The result borrows from the input.
func (r *Reader) Bytes() []byte {
	n := r.Count()
	text := r.Rest[:n:n]
	r.Rest = r.Rest[n:]
	return text
}

// Fail marks the input as malformed.
func (r *Reader) Fail() { r.Rest, r.failed = nil, true }

// Failed reports whether the input is malformed so far.
func (r *Reader) Failed() bool { return r.failed }

// Complete reports whether the whole input was read without a failure.
func (r *Reader) Complete() bool { return !r.failed && len(r.Rest) == 0 }
