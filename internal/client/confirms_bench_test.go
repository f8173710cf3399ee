package client

import "testing"

func BenchmarkConfirmsInOrder(b *testing.B) {
	c := NewConfirms(1000)
	for tag := uint64(1); b.Loop(); tag++ {
		_ = c.Settle(tag, false, tag)
	}
}
