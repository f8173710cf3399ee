// Package crcfile keeps one small value of a fixed size in a file: its fields in little-endian order, and then their CRC-32 (IEEE).
//
//	err := crcfile.Write(file, position)
//	position = crcfile.Read[Position](path)
//
// The value is overwritten in place, which needs no free space on most file systems. A crash may tear it, so the caller must be able to
// do without it. The package does not sync, and runs no goroutines.
package crcfile
