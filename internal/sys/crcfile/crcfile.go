package crcfile

import (
	"encoding/binary"
	"hash/crc32"
	"os"
)

// Read returns the value in a file, or the zero value if the file is missing, unreadable or damaged.
func Read[T any](path string) T {
	var value, zero T
	data, _ := os.ReadFile(path)
	n, err := binary.Decode(data, binary.LittleEndian, &value)
	if err != nil || len(data) < n+crc32.Size || binary.LittleEndian.Uint32(data[n:]) != crc32.ChecksumIEEE(data[:n]) {
		return zero
	}
	return value
}

// Open opens a file for Write, and creates it if it is missing.
func Open(path string) (*os.File, error) { return os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o640) }

// Write replaces the value in a file.
func Write(file *os.File, value any) error {
	data, err := binary.Append(nil, binary.LittleEndian, value)
	if err == nil {
		_, err = file.WriteAt(binary.LittleEndian.AppendUint32(data, crc32.ChecksumIEEE(data)), 0)
	}
	return err
}
