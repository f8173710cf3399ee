// Package past finds the messages of the log's history that a queue is to get: those that it lost by an accident (undo), that a new
// binding would have matched (backfill), or that no binding matched (rescue).
//
// It only reads, in its caller's goroutine. Package topology calls it, keeps the log from giving up records meanwhile, and makes the
// restore. What is found takes a few bytes of memory a message.
//
//	history := past.History{Log: log, Host: host, Stop: stop}
//	loss, err := history.Loss(past.Query{Queue: "billing"}) // the last purge, deletion or series of rejections
//	found, err := history.Lost(loss)
package past
