package segment

import (
	"hash/crc32"
	"math/rand/v2"
	"testing"
)

func TestChecksumInThirdsEqualsTheStandardOne(t *testing.T) {
	data := make([]byte, thirdsBelow)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data)
	for n := 24; n < thirdsBelow; n++ {
		if p := data[len(data)-n:]; extendInThirds(uint32(n), p) != crc32.Update(uint32(n), castagnoli, p) {
			t.Fatalf("%d bytes", n)
		}
	}
}

func BenchmarkChecksumInThirds(b *testing.B) {
	p := make([]byte, 925)
	b.Run("thirds", func(b *testing.B) {
		for b.Loop() {
			extendInThirds(0, p)
		}
	})
	b.Run("standard", func(b *testing.B) {
		for b.Loop() {
			crc32.Update(0, castagnoli, p)
		}
	})
}
