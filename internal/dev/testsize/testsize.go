package testsize

import "os"

// Variable is the environment variable that holds the size. If it is empty, the size is quick.
const Variable = "MILLRACE_TEST_SIZE"

// Pick returns the value for the size of this run.
func Pick[T any](quick, nightly, release T) T {
	switch size := os.Getenv(Variable); size {
	case "", "quick":
		return quick
	case "nightly":
		return nightly
	case "release":
		return release
	default:
		panic("unknown test size " + size + "; the sizes are quick, nightly and release")
	}
}

// IsQuick reports whether this run has the smallest size.
func IsQuick() bool { return Pick(true, false, false) }
