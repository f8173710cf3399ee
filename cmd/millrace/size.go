package main

import (
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/millrace-mq/millrace/server"
)

// size is a flag's number of bytes, written with a binary unit.
type size int64

// sizeUnits has the units in which sizes are shown, followed by those that are only read.
var sizeUnits = []struct {
	suffix string
	factor int64
}{
	{"TiB", 1 << 40},
	{"GiB", 1 << 30},
	{"MiB", 1 << 20},
	{"KiB", 1 << 10},
	{"GB", 1e9},
	{"MB", 1e6},
	{"B", 1},
	{"TB", 1e12},
	{"kiB", 1 << 10},
	{"kB", 1e3},
	{"KB", 1e3},
	{"Ki", 1 << 10},
	{"Mi", 1 << 20},
	{"Gi", 1 << 30},
	{"Ti", 1 << 40},
	{"k", 1 << 10},
	{"M", 1 << 20},
	{"G", 1 << 30},
}

const shownUnits = 7

// sizeVar sets a number of bytes to its default and returns it as a flag's value.
func sizeVar(bytes *int64, standard int64) *size {
	*bytes = standard
	return (*size)(bytes)
}

// Set implements pflag.Value.
func (s *size) Set(text string) error {
	number, factor := strings.TrimSpace(text), int64(1)
	written := strings.TrimLeft(number, "-+0123456789. ")
	for _, unit := range sizeUnits {
		if written == unit.suffix {
			number, factor = strings.TrimSpace(strings.TrimSuffix(number, written)), unit.factor
		}
	}
	n, err := strconv.ParseInt(number, 10, 64)
	if err != nil || n < 0 || n > math.MaxInt64/factor {
		return fmt.Errorf("%q is not a size such as 512KiB, 64MiB or 1GiB", text)
	}
	*s = size(n * factor)
	return nil
}

// String implements pflag.Value.
func (s *size) String() string {
	shortest := ""
	for _, unit := range sizeUnits[:shownUnits] {
		if n := int64(*s); n%unit.factor == 0 {
			text := strconv.FormatInt(n/unit.factor, 10) + unit.suffix
			if shortest == "" || len(text) < len(shortest) {
				shortest = text
			}
		}
	}
	if *s == 0 {
		return "0"
	}
	return shortest
}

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
		bytes := size(m.Bytes)
		return bytes.String()
	}
	return strconv.FormatFloat(m.Share, 'g', -1, 64)
}

// Type implements pflag.Value.
func (m *memoryLimit) Type() string { return "limit" }
