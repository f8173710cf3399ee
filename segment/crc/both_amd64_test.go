package crc

import (
	"fmt"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/lane"
)

func TestWideFoldAgreesWithTheNarrowOne(t *testing.T) {
	if !HasWideMultiply {
		lane.Unsupported(t, "the processor has no VPCLMULQDQ")
	}
	data := randomBytes(100 * block)
	for blocks := 2; blocks < 99; blocks++ {
		var narrow, wide [block]byte
		p := data[blocks:][:blocks*block]
		fold(&narrow, p, &factors)
		foldWide(&wide, p, &factors)
		if wide != narrow {
			t.Fatalf("the folds of %d blocks differ", blocks)
		}
	}
}

// BenchmarkFold reads a bundle that is in the processor's cache.
func BenchmarkFold(b *testing.B) {
	if !HasWideMultiply {
		b.Skip("the processor has no VPCLMULQDQ")
	}
	data := randomBytes(64 << 10)
	for i, f := range []func(*[block]byte, []byte, *[2]uint64){fold, foldWide} {
		b.Run(fmt.Sprint("register=", 16<<i), func(b *testing.B) {
			b.SetBytes(int64(len(data)))
			for rest := new([block]byte); b.Loop(); {
				f(rest, data, &factors)
			}
		})
	}
}
