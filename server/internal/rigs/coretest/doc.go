// Package coretest runs a broker without front ends or sockets. The tests of broker, deadletter, past, state and topology share it.
// A test binary that imports it does not link the protocols, the API or the cluster.
//
//	f := coretest.Open(t)
//	c := f.Client()
//	c.SendConfirmed(c.Durable("q"), "a", "b")
//	f.Crash()
//	coretest.Want(t, "after a crash", f.Client().Ready("q"), 2)
//
// The broker stops when the test ends, and its log and index are then verified. A helper that only one package needs belongs in
// that package's tests.
package coretest
