package search

import (
	"encoding/binary"
	"math/bits"
	"strings"
)

const (
	// caseBit tells the cases of an ASCII letter apart. A probe ignores it in all bytes.
	caseBit = 0x20
	// maxFalseStarts is how many places a probe compares in vain before it gives up. That keeps a search linear in any text.
	maxFalseStarts = 16
)

// probe rules out that a text contains a pattern, without converting the text. It compares four of the pattern's bytes at many places at once.
type probe struct {
	offsets [4]int  // in the pattern
	values  [4]byte // at those offsets
	pattern []byte
}

// newProbe takes the last byte of each quarter of a pattern, or its last digit: the digits tell an id from the other ids of its kind.
func newProbe(pattern []byte) probe {
	p := probe{pattern: pattern}
	for i := range p.offsets {
		from := i * len(pattern) / 4
		to := max((i+1)*len(pattern)/4, from+1)
		at := to - 1
		if digit := strings.LastIndexAny(string(pattern[from:to]), digits); digit >= 0 {
			at = from + digit
		}
		p.offsets[i], p.values[i] = at, pattern[at]
	}
	return p
}

// mayBeIn reports false only if text does not contain the pattern, in any case.
func (p *probe) mayBeIn(text []byte) bool {
	for range maxFalseStarts {
		starts := len(text) - len(p.pattern) + 1
		if starts <= 0 {
			return false
		}
		at := p.index(text, starts)
		if at < 0 || p.begins(text[at:]) {
			return at >= 0
		}
		text = text[at+1:]
	}
	return true
}

func (p *probe) begins(text []byte) bool {
	for i, c := range p.pattern {
		if (text[i]^c)&^caseBit != 0 {
			return false
		}
	}
	return true
}

// indexPortable returns the first of some places in text at which the four bytes fit, or -1. The pattern has room at each of them.
func (p *probe) indexPortable(text []byte, starts int) int {
	const ones, high = 0x0101010101010101, 0x8080808080808080
	a, b, c, d := text[p.offsets[0]:], text[p.offsets[1]:], text[p.offsets[2]:], text[p.offsets[3]:]
	if starts < 8 {
		for i := range starts {
			if ((a[i]^p.values[0])|(b[i]^p.values[1])|(c[i]^p.values[2])|(d[i]^p.values[3]))&^caseBit == 0 {
				return i
			}
		}
		return -1
	}
	wantA, wantB, wantC, wantD := ones*uint64(p.values[0]), ones*uint64(p.values[1]), ones*uint64(p.values[2]), ones*uint64(p.values[3])
	for next := 0; next < starts; next += 8 {
		i, le := min(next, starts-8), binary.LittleEndian // the last step overlaps the one before
		x := (le.Uint64(a[i:i+8]) ^ wantA) | (le.Uint64(b[i:i+8]) ^ wantB) | (le.Uint64(c[i:i+8]) ^ wantC) | (le.Uint64(d[i:i+8]) ^ wantD)
		x &^= ones * caseBit
		if zeros := (x - ones) &^ x & high; zeros != 0 { // the lowest bit marks the first zero byte
			return i + bits.TrailingZeros64(zeros)/8
		}
	}
	return -1
}
