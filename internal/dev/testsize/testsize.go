package testsize

import (
	"os"
	"testing"
)

// Pick returns quick under -short or if MILLRACE_QUICK is 1, otherwise soak if MILLRACE_SOAK is 1, and otherwise normal.
// Pick reads a test flag, so it must not be called while package variables are initialized.
func Pick[T any](quick, normal, soak T) T {
	switch {
	case testing.Short(), os.Getenv("MILLRACE_QUICK") == "1":
		return quick
	case os.Getenv("MILLRACE_SOAK") == "1":
		return soak
	}
	return normal
}

// NeedsCompiler skips a test in quick runs because it compiles or links much of the program again. CI runs it at the default size.
func NeedsCompiler(t testing.TB) {
	t.Helper()
	if Pick(true, false, false) {
		t.Skip("compiles the program again; skipped in quick runs")
	}
}
