// Package deadletter republishes dead and delayed messages. A message is dead when it expires, is rejected or exceeds a
// queue's limit. A delayed message is republished when the exchange that holds it releases it. Both get a new record and
// pass package intake, like a publish. The package also replays an exchange's recent history to new bindings.
//
//	w := deadletter.New(deadletter.Config{State: s, …})
//	go w.Run(stop) // republishes pending messages after each call to Wake
//
// The new record and the record that removes the message from its old queue are one batch in the log. So even after a
// crash the message is in exactly one of the two places.
//
// The worker also empties a queue that dead-letters its messages when it is deleted: see [Worker.Evacuate].
//
// The [Worker] has one goroutine, and leaves waiting for the disk to package preload (cold.go). Everything else runs in the caller's
// goroutine. Package broker documents the lock order.
package deadletter
