package main

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/server"
)

// size is a flag's number of bytes, written with a unit.
type size int64

// sizeVar sets a number of bytes to its default and returns it as a flag's value.
func sizeVar(bytes *int64, standard int64) *size {
	*bytes = standard
	return (*size)(bytes)
}

// Set implements pflag.Value.
func (s *size) Set(text string) error {
	n, err := units.ParseSize(text)
	if err == nil {
		*s = size(n)
	}
	return err
}

// String implements pflag.Value.
func (s *size) String() string { return units.Size(int64(*s)) }

// Type implements pflag.Value.
func (s *size) Type() string { return "size" }

// memoryLimit is a flag that takes a size, or a share of the memory that the process may use.
type memoryLimit server.MemoryLimit

// Set implements pflag.Value.
func (m *memoryLimit) Set(text string) error {
	if share, err := strconv.ParseFloat(strings.TrimSpace(text), 64); err == nil && share <= 1 {
		limit := server.MemoryLimit{Share: share}
		*m = memoryLimit(limit)
		return limit.Validate()
	}
	var bytes size
	if bytes.Set(text) != nil {
		return fmt.Errorf("%q is not a size such as 512MiB or a fraction such as 0.6", text)
	}
	*m = memoryLimit{Bytes: uint64(bytes)}
	return nil
}

// String implements pflag.Value.
func (m *memoryLimit) String() string {
	if m.Bytes > 0 {
		return units.Size(int64(m.Bytes))
	}
	return strconv.FormatFloat(m.Share, 'g', -1, 64)
}

// Type implements pflag.Value.
func (m *memoryLimit) Type() string { return "limit" }
