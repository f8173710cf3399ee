package load

import (
	"bytes"
	"encoding/hex"
	"maps"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// A body that must arrive intact has its stamp in a header, as a mark and 32 hexadecimal digits. The mark finds the stamp in the
// encoding of any protocol, without decoding the other headers.
const (
	stampHeader = "millrace-bench"
	stampMark   = "~stamp~"
	blankDigits = "00000000000000000000000000000000"
	blankStamp  = stampMark + blankDigits
)

// mark returns what precedes the digits of a stamp, or nil if stamps are in the body. An existing topology may hold the messages of
// other runs, so there each run has its own mark.
func (w *Workload) mark() []byte {
	switch {
	case w.Existing != nil:
		return []byte("~" + w.Run + "~")
	case w.stampInHeader():
		return []byte(stampMark)
	}
	return nil
}

// withStampHeader returns a copy of the headers that has room for a stamp.
func withStampHeader(headers amqp.Table, mark []byte) amqp.Table {
	all := amqp.Table{}
	maps.Copy(all, headers)
	all[stampHeader] = string(mark) + blankDigits
	return all
}

// stampOffset returns the place of the digits in an encoded message that has a blank stamp.
func stampOffset(encoded, mark []byte) int {
	return bytes.Index(encoded, append(mark[:len(mark):len(mark)], blankDigits...)) + len(mark)
}

func (s stamp) putDigits(dst []byte) {
	var raw [stampSize]byte
	s.put(raw[:])
	hex.Encode(dst, raw[:])
}

// findStamp decodes the stamp in encoded headers into room. If there is none, it returns one that every ledger counts as foreign.
func findStamp(room *[stampSize]byte, mark, encoded []byte) []byte {
	for {
		_, encoded, _ = bytes.Cut(encoded, mark)
		if len(encoded) < 2*stampSize {
			stamp{sequence: 1<<sequenceBits - 1}.put(room[:])
			return room[:]
		}
		if _, err := hex.Decode(room[:], encoded[:2*stampSize]); err == nil {
			return room[:]
		}
	}
}
