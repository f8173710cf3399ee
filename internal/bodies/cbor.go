package bodies

import (
	"errors"
	"io"
	"math"
	"math/big"
	"sync"
	"time"

	"github.com/fxamacker/cbor/v2"
)

// cborSignature is the tag of self-described CBOR (RFC 8949, 3.4.6).
const cborSignature = "\xd9\xd9\xf7"

// The major types and tags of RFC 8949.
const (
	cborBytes, cborArray, cborMap, cborTag = 2, 4, 5, 6

	cborTagEpoch, cborTagNegativeBignum, cborTagDecimal, cborTagUUID = 1, 3, 4, 37
	// These refer to an earlier value by its number, which must not pass for the value.
	cborTagStringReference, cborTagSharedReference = 25, 29

	cborIndefinite, cborBreak = 31, 0xff
)

var cborMode = sync.OnceValue(func() cbor.DecMode {
	mode, _ := cbor.DecOptions{ // the options are valid
		MaxNestedLevels: maxDepth, MaxArrayElements: math.MaxInt32, MaxMapPairs: math.MaxInt32, UTF8: cbor.UTF8DecodeInvalid,
	}.DecMode()
	return mode
})

// cborChecked writes the first value of data, if it is well-formed.
func (w *writer) cborChecked(data []byte) ([]byte, error) {
	switch _, err := cborMode().UnmarshalFirst(data, new(cbor.RawMessage)); {
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return nil, errTruncated
	case errors.As(err, new(*cbor.MaxNestedLevelError)):
		return nil, w.count(maxDepth + 1)
	case err != nil:
		return nil, err
	}
	return w.cbor(data, 0)
}

func (w *writer) cborSequence(data []byte) (err error) {
	w.raw("[")
	for len(data) > 0 && err == nil {
		w.next()
		data, err = w.cborChecked(data)
	}
	w.raw("]")
	return err
}

// cborHead reads the length or tag number of a well-formed value. An indefinite length is the largest number.
func cborHead(data []byte) (n uint64, rest []byte) {
	info := data[0] & 31
	switch {
	case info < 24:
		return uint64(info), data[1:]
	case info == cborIndefinite:
		return math.MaxUint64, data[1:]
	}
	end := 1 + 1<<(info-24)
	for _, c := range data[1:end] {
		n = n<<8 | uint64(c)
	}
	return n, data[end:]
}

// cbor writes a well-formed value.
func (w *writer) cbor(data []byte, depth int) ([]byte, error) {
	if err := w.count(depth); err != nil {
		return nil, err
	}
	switch data[0] >> 5 {
	case cborArray:
		return w.cborElements(data, depth, "[", "]")
	case cborMap:
		return w.cborElements(data, depth, "{", "}")
	case cborTag:
		return w.cborTagged(data, depth)
	}
	return w.cborScalar(data)
}

func (w *writer) cborScalar(data []byte) ([]byte, error) {
	const singlePrecision = 0xfa
	var value any
	rest, err := cborMode().UnmarshalFirst(data, &value)
	if err != nil {
		return nil, err
	}
	switch v := value.(type) {
	case float64:
		if data[0] == singlePrecision {
			value = float32(v) // 21.3, not 21.299999237060547
		}
	case time.Time:
		if tag, _ := cborHead(data); tag == cborTagEpoch {
			value = v.Round(time.Microsecond) // a float has no more digits
		}
	}
	return rest, w.scalar(value)
}

func (w *writer) cborElements(data []byte, depth int, open, end string) (rest []byte, err error) {
	n, rest := cborHead(data)
	w.raw(open)
	for ; n > 0 && err == nil; n-- {
		if rest[0] == cborBreak {
			rest = rest[1:]
			break
		}
		w.next()
		start := len(w.json)
		if rest, err = w.cbor(rest, depth+1); err == nil && data[0]>>5 == cborMap {
			w.endKey(start)
			rest, err = w.cbor(rest, depth+1)
		}
	}
	w.raw(end)
	return rest, err
}

// cborTagged writes times, big numbers, decimals and UUIDs as such. Of other tags it writes the content (RFC 8949, 6.1).
func (w *writer) cborTagged(data []byte, depth int) ([]byte, error) {
	switch tag, content := cborHead(data); {
	case tag <= cborTagNegativeBignum:
		return w.cborScalar(data)
	case tag == cborTagDecimal:
		return w.cborDecimal(content)
	case tag == cborTagUUID && content[0] == cborBytes<<5|16:
		return content[17:], w.scalar([16]byte(content[1:]))
	case tag == cborTagStringReference, tag == cborTagSharedReference:
		return nil, errors.New("references to earlier values are not supported")
	default:
		return w.cbor(content, depth+1)
	}
}

func (w *writer) cborDecimal(data []byte) ([]byte, error) {
	var n struct {
		_        struct{} `cbor:",toarray"`
		Exponent int64
		Mantissa big.Int
	}
	rest, err := cborMode().UnmarshalFirst(data, &n)
	if err != nil {
		return nil, errors.New("a decimal is malformed")
	}
	if -maxScale <= n.Exponent && n.Exponent <= 0 && n.Mantissa.BitLen() <= maxNumberBits {
		unit := new(big.Int).Exp(big.NewInt(10), big.NewInt(-n.Exponent), nil)
		return rest, w.decimal(new(big.Rat).SetFrac(&n.Mantissa, unit), int(-n.Exponent))
	}
	err = w.scalar(n.Mantissa)
	w.raw("e")
	w.int(n.Exponent)
	return rest, err
}
