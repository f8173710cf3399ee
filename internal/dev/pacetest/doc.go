// Package pacetest checks that background work yields the disk to clients, as package pace describes. It starts no goroutines.
//
// All tests of a process share their disk, so a test that uses this package must not be parallel.
//
//	pacetest.WantSteps(t, dir, size, func() { … })
package pacetest
