//go:build !linux

package brokertest

import (
	"os"
	"testing"
)

func openTerminal(t testing.TB) (master, screen *os.File) {
	t.Skip("needs Linux's pseudo-terminals")
	return nil, nil
}
