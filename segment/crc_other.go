//go:build !amd64

package segment

import "hash/crc32"

func extend(crc uint32, p []byte) uint32 { return crc32.Update(crc, castagnoli, p) }
