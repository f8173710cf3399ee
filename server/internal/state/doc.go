// Package state holds what the log's records describe: users, virtual hosts, exchanges, bindings, policies, queues and their messages. It
// applies records and encodes topology snapshots. It knows no clients and no log files, and applying a record reads no clock, so the same
// records always give the same state. Only [Replayer.LoadIndex] starts a goroutine, and waits for it. Package broker documents the lock order.
//
// A leader changes the state through [Host.Commit] and [Batch.Commit], which append records and then apply them. Each host's [Leader]
// makes deliveries whenever the state lock is released. Recovery and index rebuilds use a [Replayer]:
//
//	r := s.NewReplayer()
//	defer r.Close()
//	_, err := r.Run(cursor, state.Filter{}) // or r.Apply for each record
//	err = r.Flush()
//
// A follower recovers likewise, and then applies its leader's batches with the Replayer of [State.Follow]. A [Digest] shows whether two
// states agree.
//
// A virtual host has one state lock rather than one per queue. A publish to many queues takes it once, and a channel's consumers share a
// prefetch limit across queues.
//
// A replay does not restore delivery counts from logged returns. The index may have counted them already, and counting them twice would
// dead-letter messages too early.
package state
