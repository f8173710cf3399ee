// Package store answers: what in the data folder may go, and what must be copied?
//
// [Data] is a data folder in use: the log, the index, and the state that they describe. It writes checkpoints, retires and
// compacts files of the log, rebuilds a damaged index from the log, and copies all of it for a backup. It knows no protocols
// and no clients. The one exception are deliveries that connections have yet to send: a host's attendant names their records.
//
// It has two goroutines, which end when Config.Stop is closed. The [Checkpointer] stores the index. The [Compactor] replaces
// files of the log that are mostly dead by compressed ones. Their types explain why neither loses anything in a crash.
package store
