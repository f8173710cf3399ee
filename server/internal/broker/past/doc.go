// Package past searches the log for older messages to restore to a queue: messages that the queue lost by accident
// (undo), that a new binding would have matched (backfill), that no binding matched (rescue), or that a queue has received
// since a time (seek).
//
// It only reads, in the caller's goroutine, and a result takes a few bytes per message. Package topology keeps the log
// from dropping records during the search, and then writes one restore record that lists the messages. Publishing them
// again instead would store them twice and put them behind newer messages.
//
// Two links in the log keep a restore from giving a queue a message twice. A copy that the broker published names its original, and a
// queue that an undo brought back names its predecessors: see ledger.go and received.go.
//
// A search finds only messages that its user may read (reader.go), and none of a deleted exchange for a new one of the same name
// (incarnations.go), except those that were still delayed (abandoned.go).
//
//	history := past.History{Log: log, Host: host, Stop: stop}
//	loss, err := history.Loss(past.Query{Queue: "billing"}) // the most recent one
//	found, err := history.Lost(loss)
package past
