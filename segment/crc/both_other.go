//go:build !amd64

package crc

// Both computes two checksums in one pass on amd64. Here it covers no bytes.
func Both([]byte) (castagnoli, ieee uint32, n int) { return 0, 0, 0 }
