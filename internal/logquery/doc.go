// Package logquery defines a question to a log, and the frames of its answer. It reads no log itself.
//
// Flags and URL parameters both parse into a [Query]. A [Runner] answers it for one raft group: in the command's own process, in the
// broker's worker process, at a remote broker, or at another node. Warnings and errors are values, so no caller reads a text.
//
// Views that need the topology of each record render their output beside the log, and send it as bytes. The others send rows, which the
// caller merges across groups and renders last.
//
//	q, err := logquery.Parse(logquery.Search, url.Values{"argument": {"4711"}, "since": {"1h"}})
//	q.Scope, q.Output.Rows = logquery.WholeLog, true
//	err = run(ctx, q, func(f logquery.Frame) error { … })
//
// The package starts no goroutines.
package logquery
