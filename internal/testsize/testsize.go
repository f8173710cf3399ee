package testsize

import (
	"os"
	"testing"
)

// Pick returns quick under -short, soak if MILLRACE_SOAK is 1, and normal otherwise. -short wins over MILLRACE_SOAK.
// Pick reads a test flag, so it must not be called while package variables are initialized.
func Pick[T any](quick, normal, soak T) T {
	switch {
	case testing.Short():
		return quick
	case os.Getenv("MILLRACE_SOAK") == "1":
		return soak
	}
	return normal
}
