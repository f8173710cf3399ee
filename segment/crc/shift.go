package crc

import "hash/crc32"

// Polynomial computes with the checksums of one polynomial. Immutable.
type Polynomial struct {
	table  *crc32.Table
	powers [4][256]uint32 // [i][n] is the factor that shifts by n<<(8*i) bytes
}

// The polynomials of records and of chunks.
var (
	Castagnoli = newPolynomial(crc32.Castagnoli)
	IEEE       = newPolynomial(crc32.IEEE)
)

func newPolynomial(bits uint32) *Polynomial {
	const one = 1 << 31 // a checksum has the lowest term in its highest bit
	p, step := &Polynomial{table: crc32.MakeTable(bits)}, uint32(one>>8)
	for i := range p.powers {
		power := uint32(one)
		for n := range p.powers[i] {
			p.powers[i][n], power = power, p.multiply(power, step)
		}
		step = power
	}
	return p
}

// Shift returns what a checksum contributes to the checksum that also covers n further bytes. Contributions add up by XOR.
// n must fit in 32 bits.
func (p *Polynomial) Shift(sum uint32, n int) uint32 {
	for i := 0; n > 0; i, n = i+1, n>>8 {
		sum = p.multiply(sum, p.powers[i][byte(n)])
	}
	return sum
}

// multiply returns the remainder of a carry-less product. It multiplies every fourth bit at once: the carries stay in the gaps.
func (p *Polynomial) multiply(a, b uint32) uint32 {
	const m0, m1, m2, m3 = 0x1111111111111111, 0x2222222222222222, 0x4444444444444444, 0x8888888888888888
	x, y := uint64(a), uint64(b)<<1
	x0, x1, x2, x3 := x&m0, x&m1, x&m2, x&m3
	y0, y1, y2, y3 := y&m0, y&m1, y&m2, y&m3
	product := (x0*y0^x1*y3^x2*y2^x3*y1)&m0 | (x0*y1^x1*y0^x2*y3^x3*y2)&m1 | (x0*y2^x1*y1^x2*y0^x3*y3)&m2 | (x0*y3^x1*y2^x2*y1^x3*y0)&m3
	for range 4 {
		product = product>>8 ^ uint64(p.table[byte(product)])
	}
	return uint32(product)
}
