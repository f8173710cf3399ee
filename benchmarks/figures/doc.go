// Command figures measures Millrace in named parts, and renders the manual's figures. Run it from the repository's root.
//
//	go run ./benchmarks/figures -millrace bin/millrace -commit 0123abc -only failover -store
//
// Each part prints its tables and targets. With -store, a part that succeeds also replaces docs/results/PART.json, even if it missed a
// target. The pages depend only on those files. benchmarks/README.md describes the methods.
//
// The exit code is 1 if a target was missed, and 2 if a measurement failed. Parts run one at a time, and each waits for its goroutines.
package main
