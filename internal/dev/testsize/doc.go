// Package testsize chooses how much work a test does: how many seeds, rounds or messages.
//
// There are three sizes of test run:
//
//	quick    go test -short ./...
//	default  go test ./...
//	soak     MILLRACE_SOAK=1 go test ./...
//
// MILLRACE_QUICK=1 chooses the quick sizes too, but unlike -short it also runs the tests that start processes. `make test` and the
// race targets set it.
// `make soak` runs the largest sizes, which CI does not.
//
// In .ci/run, `make unit` leaves out the tests that have passed in `make test` and never ask for the size. So ask in a test file, through this
// package or testing.Short.
//
// A test makes the same assertions at every size. Only tests import this package, and it starts no goroutines.
//
//	for seed := range testsize.Pick(1, 10, 200) {
//		runModel(t, seed)
//	}
package testsize
