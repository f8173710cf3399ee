// Package crc avoids passes over data that has checksums. Records have a CRC-32C, and the stream protocol's chunks an IEEE CRC-32.
//
//	ofBoth := crc.IEEE.Shift(ofFirst, len(second)) ^ ofSecond
//
// Its checksums are those of hash/crc32. It starts no goroutines.
package crc
