package segment

import (
	"bytes"
	"encoding/hex"
	"errors"
	"math"
	"reflect"
	"slices"
	"testing"
)

var someErased = []Erased{
	{LSN: 3, Time: 1700000000000},
	{LSN: 4, Time: 1699999999999, Offsets: []uint64{0, 1, 300}}, // a clock may go back
	{LSN: 200, Time: 1700000000005, Keep: 9},
}

func onlyRecord(t testing.TB, b *Batch, lsn LSN) Record {
	t.Helper()
	r, err := RecordAt(bytes.Clone(b.Seal(lsn, testEpoch, 0, 0)), BatchHeaderSize)
	if err = errors.Join(err, b.Err()); err != nil {
		t.Fatal(err)
	}
	return r
}

func secretPublish(t testing.TB) Record {
	var b Batch
	b.BeginPublish(&PublishHead{
		Time: 1700000000001, Flags: FlagTransient, VHost: 3, Queues: []QueueID{12, 11}, Streams: []QueueID{11},
		Keys: []byte("\x00\x0asecret key"), Header: []byte("secret header"), BodySize: 11,
	})
	b.AppendBody([]byte("secret body"))
	b.EndPublish()
	b.SetStreamOffsets(0, []uint64{77})
	return onlyRecord(t, &b, 9)
}

func TestTheFormatsOfErasureAreTheDocumentedOnes(t *testing.T) {
	var b Batch
	b.AppendErasure(1700000000006, someErased)
	erasure := onlyRecord(t, &b, 201)
	if got, err := erasure.Erasure(); err != nil || !reflect.DeepEqual(got, someErased) {
		t.Errorf("got %+v, %v", got, err)
	}
	golden(t, "erasure.hex", hexDump(erasure))
	golden(t, "erased.hex", hexDump(secretPublish(t).Erase(false)))
}

func TestAnErasedRecordKeepsOnlyItsRouteAndSizes(t *testing.T) {
	original := secretPublish(t)
	erased := original.Erase(false)
	if !bytes.Equal(original, secretPublish(t)) {
		t.Error("the original has changed")
	}
	if bytes.Contains(erased, []byte("secret")) || erased.Kind() != KindErased || erased.LSN() != 9 || erased.Time() != original.Time() ||
		erased.VHost() != 3 || erased.Flags() != original.Flags() {
		t.Errorf("the record is %q", erased)
	}
	if _, err := erased.Publish(); !errors.Is(err, ErrErased) || errors.Is(err, ErrCorrupt) {
		t.Errorf("reading the message: %v", err)
	}
	before, _ := original.Publish()
	if after, err := erased.Routed(); err != nil || !bytes.Equal(after.Route, before.Route) {
		t.Errorf("the route is %x, want %x: %v", after.Route, before.Route, err)
	}
	if body, rest, err := erased.ErasedSizes(); err != nil || body != 11 || rest != 12+13 {
		t.Errorf("the sizes are %d and %d: %v", body, rest, err)
	}
	if !bytes.Equal(erased.Erase(false), erased) {
		t.Error("a second erasure changes the record")
	}
}

func TestABadListOfErasedMessagesIsRefused(t *testing.T) {
	for name, text := range map[string]string{
		"record 0":              "00000000",
		"the erasure itself":    "0a000000",
		"a later record":        "0b000000",
		"a record twice":        "0100000000000000",
		"a cut entry":           "010000",
		"an offset twice":       "010000020500",
		"more offsets than fit": "0100007f01",
		"an offset that wraps":  "0100000202ffffffffffffffffff01",
		"too much to keep":      "0100ffffffffff0100",
	} {
		payload, _ := hex.DecodeString(text)
		if all, err := DecodeErased(payload, 10); !errors.Is(err, ErrCorrupt) {
			t.Errorf("%s: got %+v, %v", name, all, err)
		}
	}
}

// FuzzDecodeErased checks that a valid list ascends, precedes its record, and survives a round trip.
func FuzzDecodeErased(f *testing.F) {
	valid := AppendErased(nil, someErased)
	for cut := range len(valid) + 1 {
		f.Add(valid[:cut], uint64(201))
	}
	f.Add(valid, uint64(200))
	f.Add(valid, uint64(0))
	f.Add(AppendErased(nil, []Erased{{LSN: math.MaxUint64 - 1, Time: math.MinInt64, Offsets: []uint64{math.MaxUint64}}}), uint64(math.MaxUint64))
	f.Add(bytes.Repeat([]byte{0xFF}, 20), uint64(math.MaxUint64))
	f.Fuzz(func(t *testing.T, payload []byte, record uint64) {
		all, err := DecodeErased(payload, LSN(record))
		if err != nil {
			if !errors.Is(err, ErrCorrupt) {
				t.Fatal(err)
			}
			return
		}
		last := LSN(0)
		for _, e := range all {
			distinct := slices.Compact(slices.Sorted(slices.Values(e.Offsets)))
			if e.LSN <= last || e.LSN >= LSN(record) || e.Keep < 0 || !slices.Equal(distinct, e.Offsets) {
				t.Fatalf("record %d erases %+v after %d", record, e, last)
			}
			last = e.LSN
		}
		if again, err := DecodeErased(AppendErased(nil, all), LSN(record)); err != nil || !reflect.DeepEqual(again, all) {
			t.Fatalf("%+v comes back as %+v, %v", all, again, err)
		}
	})
}

// FuzzErasedSizes reads its input as an erased message, and erases it as a publish.
func FuzzErasedSizes(f *testing.F) {
	erased := secretPublish(f).Erase(false).Payload()
	for cut := range len(erased) + 1 {
		f.Add(uint16(0), erased[:cut])
	}
	f.Add(uint16(12), secretPublish(f).Payload())
	f.Add(uint16(0), append(make([]byte, publishFixed), bytes.Repeat([]byte{0xFF}, 11)...))
	f.Fuzz(func(t *testing.T, keys uint16, payload []byte) {
		if body, rest, err := hostile(KindErased, keys, payload).ErasedSizes(); err == nil && (min(body, rest) < 0 || max(body, rest) > MaxRecord) {
			t.Fatalf("the sizes are %d and %d", body, rest)
		}
		r := hostile(KindPublish, keys, payload)
		if _, _, err := r.ErasedSizes(); err == nil {
			t.Fatal("a publish passes for an erased message")
		}
		if p, err := r.Publish(); err == nil {
			if body, rest, err := r.Erase(false).ErasedSizes(); err != nil || body != len(p.Body) || rest != len(p.Keys)+len(p.Header) {
				t.Fatalf("the sizes are %d and %d: %v", body, rest, err)
			}
		}
	})
}
