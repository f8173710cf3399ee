// Package lab has what the benchmark programs share: signals, exit codes, the choice of parts, the checked run and the name of the machine.
// It starts no goroutines.
package lab
