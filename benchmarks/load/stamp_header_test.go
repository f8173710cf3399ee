package load

import (
	"bytes"
	"testing"
)

func FuzzStampIsFoundAmongOtherHeaders(f *testing.F) {
	f.Add([]byte("other"), uint32(7))
	f.Add([]byte(stampMark+"not digits"), uint32(0))
	f.Fuzz(func(t *testing.T, others []byte, n uint32) {
		var room [stampSize]byte
		l := ledger{producers: make([]*track, 1)}
		if _, ours := l.note(findStamp(&room, []byte(stampMark), others)); ours && !bytes.Contains(others, []byte(stampMark)) {
			t.Error("a message without a stamp is not foreign")
		}
		want := stamp{producer: 3, sequence: uint64(n), due: int64(n) << 8}
		encoded := append([]byte(stampMark+blankStamp), others...)
		want.putDigits(encoded[stampOffset(encoded, []byte(stampMark)):])
		if got := parseStamp(findStamp(&room, []byte(stampMark), encoded)); got != want {
			t.Errorf("got %+v, want %+v", got, want)
		}
	})
}
