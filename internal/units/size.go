package units

import (
	"fmt"
	"strings"
)

var sizeUnits = map[string]int64{
	"": 1, "b": 1, "byte": 1, "bytes": 1,
	"kb": 1e3, "mb": 1e6, "gb": 1e9, "tb": 1e12, "pb": 1e15,
	"kib": 1 << 10, "mib": 1 << 20, "gib": 1 << 30, "tib": 1 << 40, "pib": 1 << 50,
	"ki": 1 << 10, "mi": 1 << 20, "gi": 1 << 30, "ti": 1 << 40,
	"k": 1 << 10, "m": 1 << 20, "g": 1 << 30, "t": 1 << 40,
}

// ParseSize reads a number of bytes with an optional unit in any case: 4096, 10MB, 1.5GiB. A bare k, M or G is binary.
func ParseSize(text string) (int64, error) {
	plain := strings.TrimPrefix(strings.ToLower(strings.TrimSpace(text)), "+")
	if part := quantity.FindStringSubmatch(plain); part != nil && part[0] == plain {
		factor := sizeUnits[part[2]]
		if n, ok := scale(part[1], factor); ok && (factor > 1 || !strings.Contains(plain, ".")) {
			return n, nil
		}
	}
	return 0, fmt.Errorf("%q is not a size such as 512KiB, 64MiB or 1GiB", text)
}

// Size writes a setting exactly, in the unit that makes it shortest: 64MiB, 50MB.
func Size(bytes int64) string {
	if bytes == 0 {
		return "0"
	}
	shortest := ""
	for _, unit := range [...]string{"TiB", "GiB", "MiB", "KiB", "GB", "MB", "B"} {
		factor := sizeUnits[strings.ToLower(unit)]
		if text := fmt.Sprint(bytes/factor, unit); bytes%factor == 0 && (shortest == "" || len(text) < len(shortest)) {
			shortest = text
		}
	}
	return shortest
}

// RoundSize writes a measured size in decimal units, with at most three digits: 512 B, 1.5 kB, 268 MB.
func RoundSize[N ~int | ~int64 | ~uint64 | ~float64](bytes N) string {
	n, names := float64(bytes), []string{"B", "kB", "MB", "GB", "TB", "PB"}
	for n >= 999.5 && len(names) > 1 {
		n, names = n/1000, names[1:]
	}
	if names[0] == "B" || n >= 99.95 {
		return fmt.Sprintf("%.0f %s", n, names[0])
	}
	return fmt.Sprintf("%.1f %s", n, names[0])
}
