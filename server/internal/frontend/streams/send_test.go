package streams

import (
	"bytes"
	"hash/crc32"
	"testing"
)

func TestAChunksChecksumCoversPiecesOfAnySize(t *testing.T) {
	data := bytes.Repeat([]byte("a millrace!"), 20_000)
	var sum uint32
	at := 0
	for _, size := range []int{20_001, 0, 7, 16 << 10, 4000, 65_000} {
		sum, at = extendCRC(sum, data[at:at+size]), at+size
		if want := crc32.ChecksumIEEE(data[:at]); sum != want {
			t.Fatalf("after a piece of %d bytes: got %08x, want %08x", size, sum, want)
		}
	}
}
