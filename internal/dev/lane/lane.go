package lane

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/testsize"
)

const (
	nightly      = "waits for the night: "
	runByClients = "'make clients' runs it"
	unsupported  = "not on this machine: "
)

// Nightly skips the test at the quick size. It is for tests that need another broker, a stock client, a browser or a package.
func Nightly(t testing.TB, reason string) {
	t.Helper()
	if testsize.IsQuick() {
		t.Skip(nightly + reason)
	}
}

// RunByClients skips a test whose client programs only internal/dev/clients/run provides.
func RunByClients(t testing.TB) {
	t.Helper()
	t.Skip(runByClients)
}

// Unsupported skips a test that needs more than an installation can give, such as root, a kernel feature or an instruction set.
func Unsupported(t testing.TB, format string, args ...any) {
	t.Helper()
	t.Skip(unsupported + fmt.Sprintf(format, args...))
}

// Accepts reports whether a function of this package has written the message of a skipped test.
func Accepts(message string) bool {
	for _, reason := range []string{nightly, runByClients, unsupported} {
		if strings.Contains(message, reason) {
			return true
		}
	}
	return false
}
