// Package testsize chooses how much work a test does: how many seeds, rounds or messages.
//
// There is one size for each lane of .ci/run. The Makefile passes it in the variable MILLRACE_TEST_SIZE:
//
//	make test                # quick
//	make test SIZE=nightly
//	make test SIZE=release
//
// A test makes the same assertions at every size, and plays every cell of its table. Only tests import this package, and it starts
// no goroutines.
//
//	for seed := range testsize.Pick(1, 10, 200) {
//		runModel(t, seed)
//	}
package testsize
