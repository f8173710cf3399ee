package segment

import (
	"hash/crc32"

	"golang.org/x/sys/cpu"

	"github.com/millrace-mq/millrace/segment/crc"
)

// canFold says that this machine has what fold256 needs, and canFold512 that it also has AVX-512. Both are constant after start.
var (
	canFold    = crc.HasWideMultiply && cpu.X86.HasSSE42
	canFold512 = canFold && cpu.X86.HasAVX512F && cpu.X86.HasAVX512VL
)

// foldFrom is the length from which folding is faster. The standard library runs three streams of the CRC instruction, which takes two to
// three times as long, and joins them with tables of 8 KiB that messages push out of the cache.
const foldFrom = 256

// extend returns the checksum after p. The assembly functions take and return its state, which is its complement.
func extend(sum uint32, p []byte) uint32 {
	switch {
	case len(p) < foldFrom && cpu.X86.HasSSE42:
		return ^sumWords(^sum, p)
	case canFold512:
		return ^fold512(^sum, p)
	case canFold:
		return ^fold256(^sum, p)
	case len(p) < thirdsBelow && cpu.X86.HasSSE42 && cpu.X86.HasPCLMULQDQ:
		return extendInThirds(sum, p)
	}
	return crc32.Update(sum, castagnoli, p)
}

// thirdsBelow is the length from which the standard library is as fast as extendInThirds. Its three streams have fixed lengths, so it
// sums up to 500 bytes of each record in one.
const thirdsBelow = 4032

// wordShifts[n] moves a sum forward over n words, in sumThirds: it is the remainder of x^(64n-33). Constant after start.
var wordShifts = func() (shifts [2 * thirdsBelow / 24]uint32) {
	var word [8]byte
	shifts[1] = 1
	for n := 2; n < len(shifts); n++ {
		shifts[n] = ^crc32.Update(^shifts[n-1], castagnoli, word[:])
	}
	return shifts
}()

// extendInThirds is extend for at least 24 bytes, on a processor that cannot fold.
func extendInThirds(sum uint32, p []byte) uint32 {
	words := len(p) / 24
	return ^sumWords(sumThirds(^sum, &p[0], words, wordShifts[words], wordShifts[2*words]), p[24*words:])
}

// sumThirds runs the CRC instruction over three adjacent runs of words at once.
//
//go:noescape
func sumThirds(state uint32, p *byte, words int, shiftOne, shiftTwo uint32) uint32

// folds are what the low and the high half of sixteen bytes are multiplied with to fold them forward over a
// distance: the remainders of x^(distance+32) and x^(distance-32). The last four pairs are for the four quarters of a
// register, of which the last stays. Never written to.
var folds = [16]uint64{
	0x0dcb17aa4, 0x0b9e02b86, // 2048 bits
	0x0a87ab8a8, 0x0ab7aff2a, // 1536 bits
	0x06992cea2, 0x00d3b6092, // 1024 bits
	0x0740eef02, 0x09e4addf8, // 512 bits
	0x01c291d04, 0x1d82c63da, // 384 bits
	0x1384aa63a, 0x0ba4fc28e, // 256 bits
	0x0f20c0dfe, 0x14cd00bd6, // 128 bits
	0, 0,
}

// sumWords runs the CRC instruction over p. For a short record, the standard library's dispatch and alignment cost as much again.
//
//go:noescape
func sumWords(state uint32, p []byte) uint32

// fold512 folds four registers of 64 bytes at a time onto the following bytes, by carry-less multiplication. It folds the rest onto the
// last sixteen bytes, and reduces those with the CRC instruction.
//
//go:noescape
func fold512(state uint32, p []byte) uint32

// fold256 does the same in registers of 32 bytes.
//
//go:noescape
func fold256(state uint32, p []byte) uint32
