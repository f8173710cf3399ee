//go:build !amd64

package search

func (p *probe) index(text []byte, starts int) int { return p.indexPortable(text, starts) }
