package crc

import (
	"hash/crc32"
	"math/bits"
	"sync"

	"golang.org/x/sys/cpu"
)

// Data that is reduced modulo the product of two polynomials keeps its remainder for each of them. That product has degree 64, which
// still fits the carry-less multiplication. So two checksums cost as much as one.

// block is the number of bytes that fold takes in each step, and leaves at the end.
const block = 128

// HasWideMultiply says that the processor has carry-less multiplication for registers of 32 bytes. It is constant after start.
var HasWideMultiply = cpu.X86.HasAVX2 && hasVPCLMULQDQ()

// hasVPCLMULQDQ asks the processor, which must have AVX2. Package cpu reports the instruction only together with AVX-512.
func hasVPCLMULQDQ() bool

// Both returns the two checksums of the first n bytes of p, from one pass. The caller extends them over the rest. n is 0 if the
// processor has no faster way than two passes.
func Both(p []byte) (castagnoli, ieee uint32, n int) {
	if len(p) < 2*block || !cpu.X86.HasAVX || !cpu.X86.HasPCLMULQDQ || cpu.X86.HasAVX512VPCLMULQDQ {
		return 0, 0, 0
	}
	n = len(p) &^ (block - 1)
	rest := blocks.Get().(*[block]byte)
	defer blocks.Put(rest)
	if HasWideMultiply {
		foldWide(rest, p[:n], &factors)
	} else {
		fold(rest, p[:n], &factors)
	}
	return Castagnoli.finish(rest, n), IEEE.finish(rest, n), n
}

// blocks avoids an allocation: the argument of crc32.Update escapes.
var blocks = sync.Pool{New: func() any { return new([block]byte) }}

// finish returns the checksum of n bytes that were folded into rest. The initial ones belong before those n bytes, not before rest.
func (p *Polynomial) finish(rest *[block]byte, n int) uint32 {
	const ones = 1<<32 - 1
	return crc32.Update(ones, p.table, rest[:]) ^ p.Shift(ones, n)
}

// factors move the two halves of a register forward by one block. Multiplying reflected numbers adds one to the exponent.
var factors = [2]uint64{power(8*block + 63), power(8*block - 1)}

// power returns x to the n, modulo the product of the two polynomials, in reflected form.
func power(n int) uint64 {
	a, b := 1<<32|uint64(bits.Reverse32(crc32.Castagnoli)), 1<<32|uint64(bits.Reverse32(crc32.IEEE))
	var product uint64 // without its highest term
	for i := range 33 {
		product ^= (a << i) * (b >> i & 1)
	}
	rest := uint64(1)
	for range n {
		rest = rest<<1 ^ product*(rest>>63)
	}
	return bits.Reverse64(rest)
}

// fold reduces p, which has two or more whole blocks, to one block with the same remainder.
//
//go:noescape
func fold(rest *[block]byte, p []byte, factors *[2]uint64)

// foldWide is fold in registers of 32 bytes, which takes half as many multiplications.
//
//go:noescape
func foldWide(rest *[block]byte, p []byte, factors *[2]uint64)
