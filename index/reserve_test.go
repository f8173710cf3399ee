package index

import (
	"math"
	"testing"
)

func TestReserveLeavesSmallDisksToTheLog(t *testing.T) {
	for _, disk := range []uint64{100 << 20, 200 << 20, 500 << 20, 2 << 30, math.MaxUint64} {
		s, reserves := sizeOn(disk)
		reserved := uint64(largeSpares*s.large + smallSpares*smallRoom)
		if !reserves || reserved > min(disk/50, 21<<20) || s.large <= int64(s.memory) {
			t.Errorf("a disk of %d bytes reserves %d, with sizes %+v", disk, reserved, s)
		}
	}
}
