// Package lab runs the benchmark programs: it handles signals and exit codes, checks flags, and selects the parts to measure.
// It starts no goroutines.
package lab
