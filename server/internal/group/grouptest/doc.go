// Package grouptest makes a term's Safe lag behind the local sync, as it does in a cluster. Only tests import it.
//
// Fixtures set a broker's Replicate to [Lag], which has an effect under `make lagging`. A test that shows that a promise waits uses a
// [Gate]:
//
//	var gate grouptest.Gate
//	b, err := broker.Open(broker.Config{Replicate: gate.Replicate, …})
//	release := gate.Hold(t)
//
// A test of what only a leader does sets the broker's Cluster to a [Cluster].
//
// Each commit runs in a short goroutine of its own. One that comes after the term has ended does nothing.
package grouptest
