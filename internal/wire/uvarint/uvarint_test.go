package uvarint_test

import (
	"bytes"
	"math"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/wire/uvarint"
)

func TestMalformedInputFailsAllLaterReads(t *testing.T) {
	for name, input := range map[string]string{
		"empty":            "",
		"truncated number": "\x80",
		"overflow":         strings.Repeat("\xff", 10) + "\x01\x01a",
		"above the limit":  "\x08\x01a",
		"truncated string": "\x07\x02a",
	} {
		r := uvarint.Reader{Rest: []byte(input)}
		r.Number(7)
		if len(r.Bytes()) > 0 || !r.Failed() || r.Complete() || r.Number(math.MaxUint64) != 0 {
			t.Errorf("%s: the reader continues: %+v", name, r)
		}
	}
}

func FuzzReader(f *testing.F) {
	f.Add(uint64(0), []byte{})
	f.Add(uint64(math.MaxUint64), []byte("\x01\x02ab\xff"))
	f.Fuzz(func(t *testing.T, n uint64, data []byte) {
		r := uvarint.Reader{Rest: uvarint.AppendBytes(uvarint.Append(nil, n), data)}
		if r.Number(n) != n || r.Complete() || !bytes.Equal(r.Bytes(), data) || !r.Complete() {
			t.Errorf("%d and %q do not survive a round trip", n, data)
		}
		for r = (uvarint.Reader{Rest: data}); len(r.Rest) > 0; r.Bytes() {
			if got := r.Number(n); got > n {
				t.Errorf("got %d, above the limit of %d", got, n)
			}
		}
	})
}
