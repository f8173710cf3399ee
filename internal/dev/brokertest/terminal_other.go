//go:build !linux

package brokertest

import (
	"os"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/lane"
)

func openTerminal(t testing.TB) (master, screen *os.File) {
	lane.Unsupported(t, "needs Linux's pseudo-terminals")
	return nil, nil
}
