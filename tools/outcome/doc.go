// Package outcome derives what became of each message in each of its queues: who published it, who handled it, how it ended and when.
// The log has these facts in four kinds of records, and stores nothing for this package.
//
// A [Ledger] reads the settles, consumers, publishers and restores once, and passes over the messages. It keeps their ranges, and so can
// answer for any message that the caller reads afterwards, in any order. If the ranges exceed its budget, it keeps those of a window of
// record numbers, and reads the log again when the caller leaves that window.
//
//	ledger := outcome.NewLedger(log, outcome.Options{Publishers: true})
//	for reader.Next() {
//		for _, o := range ledger.Of(outcome.Message{Record: reader.Record(), Time: reader.Time, Queues: reader.Queues}) { … }
//	}
//
// The package does no I/O of its own, reads no clock and starts no goroutines.
package outcome
