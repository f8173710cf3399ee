package search

import "golang.org/x/sys/cpu"

func (p *probe) index(text []byte, starts int) int {
	if starts >= 32 && cpu.X86.HasAVX2 {
		return indexAVX2(&text[0], starts, &p.offsets, &p.values)
	}
	return p.indexPortable(text, starts)
}

// indexAVX2 is indexPortable for at least 32 places, and tests that many in a step.
//
//go:noescape
func indexAVX2(text *byte, starts int, offsets *[4]int, values *[4]byte) int
