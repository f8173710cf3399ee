// Package dryrun predicts what a move, a replay, a commit or a release would do to queues: which messages their length limits would refuse or drop,
// which last values would be replaced, and where the dead letters would go. It changes nothing.
//
//	f := dryrun.New(host, read, reserve)
//	if full := f.Move(&m, route, source); full != nil { … }
//	err := f.EndBatch()
//	effects := f.Effects()
//
// The caller chooses and routes the messages with the code of the real operation, and calls a [Forecast] instead of appending a batch.
//
// A forecast assumes that no client acts meanwhile: a consumer takes what its prefetch count allows now, and acks nothing. It needs memory
// only for the messages of queues with a length limit or last values. One goroutine owns it, and holds no lock when it calls.
package dryrun
