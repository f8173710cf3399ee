package amqp1_test

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"math"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"testing"

	. "github.com/millrace-mq/millrace/internal/wire/amqp1"
)

// unhex decodes hexadecimal digits, which may have spaces between them.
func unhex(text string) []byte {
	b, err := hex.DecodeString(strings.Join(strings.Fields(text), ""))
	if err != nil {
		panic(err)
	}
	return b
}

func wantCondition(t *testing.T, what string, err error, want Symbol) {
	t.Helper()
	if got, ok := errors.AsType[*Error](err); !ok || got.Condition != want || got.Description == "" {
		t.Errorf("%s: got %v, want %s with a description", what, err, want)
	}
}

// decodeAll decodes input that holds exactly one value.
func decodeAll(b []byte) (any, error) {
	v, rest, err := Split(b)
	if err != nil {
		return nil, err
	}
	if len(rest) > 0 {
		return nil, errors.New("the value ends before the input")
	}
	return v.Decode()
}

// values has every constructor (A1-TYPE-01 to A1-TYPE-22). The first encoding is the one that Append writes.
var values = []struct {
	kind      string
	value     any
	encodings []string
}{
	{"null", nil, []string{"40"}},
	{"boolean", true, []string{"41", "56 01"}},
	{"boolean", false, []string{"42", "56 00"}},
	{"ubyte", uint8(255), []string{"50 ff"}},
	{"ushort", uint16(0xfffe), []string{"60 fffe"}},
	{"uint", uint32(0), []string{"43", "52 00", "70 00000000"}},
	{"uint", uint32(255), []string{"52 ff", "70 000000ff"}},
	{"uint", uint32(256), []string{"70 00000100"}},
	{"uint", uint32(math.MaxUint32), []string{"70 ffffffff"}},
	{"ulong", uint64(0), []string{"44", "53 00", "80 0000000000000000"}},
	{"ulong", uint64(255), []string{"53 ff", "80 00000000000000ff"}},
	{"ulong", uint64(256), []string{"80 0000000000000100"}},
	{"ulong", uint64(math.MaxUint64), []string{"80 ffffffffffffffff"}},
	{"byte", int8(-2), []string{"51 fe"}},
	{"short", int16(-2), []string{"61 fffe"}},
	{"int", int32(-128), []string{"54 80", "71 ffffff80"}},
	{"int", int32(128), []string{"71 00000080"}},
	{"int", int32(-129), []string{"71 ffffff7f"}},
	{"long", int64(127), []string{"55 7f", "81 000000000000007f"}},
	{"long", int64(-1), []string{"55 ff", "81 ffffffffffffffff"}},
	{"long", int64(math.MinInt64), []string{"81 8000000000000000"}},
	{"float", float32(1.5), []string{"72 3fc00000"}},
	{"double", math.Inf(-1), []string{"82 fff0000000000000"}},
	{"decimal", Decimal{1, 2, 3, 4}, []string{"74 01020304"}},
	{"decimal", Decimal{1, 2, 3, 4, 5, 6, 7, 8}, []string{"84 0102030405060708"}},
	{"decimal", Decimal("0123456789abcdef"), []string{"94 30313233343536373839616263646566"}},
	{"char", Char('😀'), []string{"73 0001f600"}},
	{"timestamp", Timestamp(-1000), []string{"83 fffffffffffffc18"}},
	{"uuid", UUID{0: 1, 15: 2}, []string{"98 01000000000000000000000000000002"}},
	{"binary", []byte{}, []string{"a0 00", "b0 00000000"}},
	{"binary", make([]byte, 255), []string{"a0 ff" + strings.Repeat("00", 255)}},
	{"binary", make([]byte, 256), []string{"b0 00000100" + strings.Repeat("00", 256)}},
	{"string", "é", []string{"a1 02 c3a9", "b1 00000002 c3a9"}},
	{"string", "\xff", []string{"a1 01 ff"}}, // A1-TYPE-37: only names must be UTF-8
	{"symbol", Symbol("a"), []string{"a3 01 61", "b3 00000001 61"}},
	{"list", List{}, []string{"45", "c0 01 00", "d0 00000004 00000000"}},
	{"list", List{true, nil}, []string{"c0 03 02 41 40", "d0 00000006 00000002 41 40"}},
	{"list", make(List, 254), []string{"c0 ff fe" + strings.Repeat("40", 254)}},
	{"list", make(List, 255), []string{"d0 00000103 000000ff" + strings.Repeat("40", 255)}},
	{"map", Map{}, []string{"c1 01 00", "d1 00000004 00000000"}},
	{"map", Map{{"b", true}, {"a", nil}}, []string{"c1 09 04 a10162 41 a10161 40", "d1 0000000c 00000004 a10162 41 a10161 40"}},
	{"described", Described{uint64(1), nil}, []string{"00 5301 40", "00 800000000000000001 40"}},
	{"described", Described{Symbol("a"), Described{uint64(0), true}}, []string{"00 a30161 00 44 41"}},

	// A1-TYPE-32
	{"array", Array{}, []string{"e0 02 00 40", "e0 02 00 a3", "f0 00000005 00000000 70", "e0 01 00"}},
	{"array", Array{true, false}, []string{"e0 04 02 56 01 00", "f0 00000007 00000002 56 01 00"}},
	{"array", Array{true, true}, []string{"e0 04 02 56 01 01", "e0 02 02 41"}},
	{"array", make(Array, 256), []string{"f0 00000005 00000100 40"}},
	{"array", Array{uint32(0), uint32(0)}, []string{"e0 0a 02 70 00000000 00000000", "e0 04 02 52 00 00", "e0 02 02 43"}},
	{"array", Array{Symbol("a"), Symbol("")}, []string{"e0 0b 02 b3 0000000161 00000000", "e0 05 02 a3 0161 00"}},
	{"array", Array{List{}, List{}}, []string{"e0 12 02 d0 0000000400000000 0000000400000000", "e0 06 02 c0 0100 0100", "e0 02 02 45"}},
	{"array", Array{Map{{nil, nil}}}, []string{"e0 0c 01 d1 00000006 00000002 4040", "e0 06 01 c1 03 02 4040"}},
	{"array", Array{Array{uint8(7)}}, []string{"e0 0c 01 f0 00000006 00000001 50 07", "e0 06 01 e0 03 01 50 07"}},
	{"array", Array{Described{uint64(9), uint8(1)}, Described{uint64(9), uint8(2)}}, []string{"e0 07 02 00 5309 50 01 02"}},
}

func TestEveryEncodingIsReadAndTheShortestWritten(t *testing.T) { // A1-TYPE-31
	for _, c := range values {
		if got, want := Append([]byte{9}, c.value), unhex("09"+c.encodings[0]); !bytes.Equal(got, want) {
			t.Errorf("%#v is encoded as %x, want %x", c.value, got[1:], want[1:])
		}
		for _, text := range c.encodings {
			b := unhex(text)
			got, err := decodeAll(b)
			if kind := Value(b).Kind().String(); kind != c.kind {
				t.Errorf("%s has the kind %s, want %s", text, kind, c.kind)
			}
			for n := range len(b) {
				_, _, err := Split(b[:n])
				wantCondition(t, "a prefix of "+text, err, DecodeError)
			}
			clear(b) // the result must not borrow
			if err != nil || !reflect.DeepEqual(got, c.value) {
				t.Errorf("%s is decoded as %#v (%v), want %#v", text, got, err, c.value)
			}
		}
	}
}

func TestOtherConstructorsAreRefused(t *testing.T) {
	known := map[byte]bool{}
	for _, c := range values {
		for _, text := range c.encodings {
			known[unhex(text)[0]] = true
		}
	}
	if len(known) != 40 {
		t.Errorf("the table has %d constructors, but the standard has 40", len(known))
	}
	for c := range 256 {
		if !known[byte(c)] {
			_, _, err := Split(append([]byte{byte(c)}, make([]byte, 32)...))
			wantCondition(t, hex.EncodeToString([]byte{byte(c)}), err, DecodeError)
		}
	}
}

func TestAccessorsReadOnlyTheirKinds(t *testing.T) {
	for _, c := range values {
		want := map[string]any{}
		switch r := reflect.ValueOf(c.value); {
		case c.kind == "boolean":
			want["Bool"] = c.value
		case c.kind == "string", c.kind == "symbol":
			want["Text"] = r.String()
		case r.CanFloat():
			want["Float"] = r.Float()
		case r.CanInt():
			want["Int"] = r.Int()
		case r.CanUint():
			if want["Uint"] = r.Uint(); c.kind != "char" && r.Uint() <= math.MaxInt64 {
				want["Int"] = int64(r.Uint())
			}
		}
		for _, text := range c.encodings {
			v, got := Value(unhex(text)), map[string]any{}
			if b, ok := v.Bool(); ok {
				got["Bool"] = b
			}
			if s, ok := v.Text(); ok {
				got["Text"] = string(s)
			}
			if f, ok := v.Float(); ok {
				got["Float"] = f
			}
			if n, ok := v.Int(); ok {
				got["Int"] = n
			}
			if n, ok := v.Uint(); ok {
				got["Uint"] = n
			}
			if !reflect.DeepEqual(got, want) {
				t.Errorf("%s: got %v, want %v", text, got, want)
			}
		}
	}
}

// malformed has values whose size and count disagree (A1-TYPE-30).
var malformed = map[string]string{
	"no count":                      "c0 00",
	"half a count":                  "d0 00000002 0000",
	"too few items":                 "c0 03 02 5201",
	"too many items":                "c0 03 01 40 40",
	"items in an empty list":        "c0 02 00 40",
	"an item beyond the size":       "c0 03 01 a105",
	"an odd map":                    "c1 02 01 40",
	"an unknown item":               "c0 02 01 ff",
	"a malformed item":              "c0 04 01 c00105",
	"a malformed descriptor":        "00 c00105 40",
	"a malformed described value":   "00 44 c00105",
	"a huge list":                   "d0 00000005 ffffffff 40",
	"a huge map":                    "d1 00000006 fffffffe 40 40",
	"a huge array":                  "f0 00000006 ffffffff 50 00",
	"a huge array of nulls":         "f0 00000005 ffffffff 40",
	"65,537 booleans without data":  "f0 00000005 00010001 41",
	"two arrays of 65,536 nulls":    "c0 15 02 f0000000050001000040 f0000000050001000040",
	"a huge binary":                 "b0 ffffffff 00",
	"a huge size":                   "d0 ffffffff 00000001 40",
	"an array without constructor":  "e0 01 01",
	"an array of an unknown type":   "e0 03 01 ff 00",
	"an array described by a list":  "e0 04 00 00 45 40",
	"an array with only descriptor": "e0 03 00 00 44",
	"an array with too much data":   "e0 04 01 50 00 00",
	"an array with too little data": "e0 05 02 60 0000 00",
	"an array of nulls with data":   "e0 03 01 40 00",
	"a malformed list in an array":  "e0 04 01 c0 01 05",
}

// allocated returns the bytes that f allocates. No other test may run meanwhile.
func allocated(f func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

// mostAllocated is what decoding a few bytes may take: the limit of items without data, and some.
const mostAllocated = 4 << 20

func TestMalformedValuesAreRefusedBeforeAllocating(t *testing.T) {
	for name, text := range malformed {
		var err error
		if n := allocated(func() { _, err = decodeAll(unhex(text)) }); n > mostAllocated {
			t.Errorf("%s: %d bytes were allocated", name, n)
		}
		wantCondition(t, name, err, DecodeError)
	}
	if got, err := decodeAll(unhex("f0 00000005 00010000 41")); err != nil || len(got.(Array)) != 1<<16 {
		t.Errorf("65,536 booleans without data: %v", err)
	}
}

// compound returns the long form of a list, map or array.
func compound(constructor byte, count int, content ...[]byte) []byte {
	items := slices.Concat(content...)
	b := binary.BigEndian.AppendUint32([]byte{constructor}, uint32(len(items)+4))
	return append(binary.BigEndian.AppendUint32(b, uint32(count)), items...)
}

func TestDepthIsLimited(t *testing.T) { // A1-TYPE-33
	for name, wrap := range map[string]func([]byte) []byte{
		"lists":       func(b []byte) []byte { return compound(0xd0, 1, b) },
		"map keys":    func(b []byte) []byte { return compound(0xd1, 2, b, []byte{0x40}) },
		"map values":  func(b []byte) []byte { return compound(0xd1, 2, []byte{0x40}, b) },
		"arrays":      func(b []byte) []byte { return compound(0xf0, 1, b) },
		"described":   func(b []byte) []byte { return append([]byte{0, 0x44}, b...) },
		"descriptors": func(b []byte) []byte { return slices.Concat([]byte{0}, b, []byte{0x40}) },
	} {
		b := []byte{0x40}
		for range MaxDepth {
			b = wrap(b)
		}
		if _, err := decodeAll(b); err != nil {
			t.Errorf("%d %s: %v", MaxDepth, name, err)
		}
		_, err := decodeAll(wrap(b))
		wantCondition(t, name, err, DecodeError)
	}
	_, _, err := Split(make([]byte, 16<<20))
	wantCondition(t, "16 MiB of descriptors", err, DecodeError)
	_, err = decodeAll(compound(0xf0, 1, bytes.Repeat([]byte{0, 0x44}, 1<<16), []byte{0x40}))
	wantCondition(t, "an array with many descriptors", err, DecodeError)
}

func TestLastOfEqualKeysCounts(t *testing.T) { // A1-TYPE-38
	m := Map{{"k", uint8(1)}, {uint64(7), uint8(2)}, {Symbol("k"), uint8(3)}, {[]byte("k"), uint8(4)}}
	v := Encode(m)
	if got, ok := m.Get("k"); !ok || got != uint8(3) {
		t.Errorf("Get returns %v", got)
	}
	if got := v.Lookup("k"); !bytes.Equal(got, Encode(uint8(3))) {
		t.Errorf("Lookup returns %x", got)
	}
	if _, ok := m.Get("other"); ok || v.Lookup("other") != nil {
		t.Error("a missing key is found")
	}
	if got, err := v.Decode(); err != nil || !reflect.DeepEqual(got, m) {
		t.Errorf("decoded as %v (%v)", got, err)
	}
}
