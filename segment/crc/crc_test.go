package crc

import (
	"hash/crc32"
	"math/rand/v2"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/testsize"
)

func randomBytes(n int) []byte {
	data := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data) // it never fails
	return data
}

func TestShiftJoinsChecksums(t *testing.T) {
	data := randomBytes(1<<24 + 1000)
	for _, p := range []*Polynomial{Castagnoli, IEEE} {
		for at, n := range []int{1, 0, 2, 255, 256, 257, 54_321, 1<<16 - 1, 1 << 16, 1<<24 + 300} {
			got := p.Shift(crc32.Checksum(data[:at], p.table), n) ^ crc32.Checksum(data[at:at+n], p.table)
			if want := crc32.Checksum(data[:at+n], p.table); got != want {
				t.Errorf("%d and %d bytes: got %08x, want %08x", at, n, got, want)
			}
		}
	}
}

func TestBothAgreesWithTheStandardLibrary(t *testing.T) {
	data := randomBytes(300_000)
	for size := 0; size < len(data)-64; size += 1 + size/300 {
		p := data[size%64:][:size]
		castagnoli, ieee, n := Both(p)
		if castagnoli != crc32.Checksum(p[:n], Castagnoli.table) || ieee != crc32.ChecksumIEEE(p[:n]) {
			t.Fatalf("wrong checksums for %d of %d bytes", n, size)
		}
	}
}

// BenchmarkPasses reads bundles that are not in the processor's cache.
func BenchmarkPasses(b *testing.B) {
	const piece = 64 << 10
	data := randomBytes(testsize.Pick(piece, 128<<20, 128<<20))
	for _, passes := range []string{"one", "two"} {
		b.Run(passes, func(b *testing.B) {
			b.SetBytes(piece)
			for at, n := 0, 0; b.Loop(); at = (at + piece) % len(data) {
				p := data[at : at+piece]
				if passes == "one" {
					_, _, n = Both(p)
				}
				crc32.Checksum(p[n:], Castagnoli.table)
				crc32.ChecksumIEEE(p[n:])
			}
		})
	}
}
