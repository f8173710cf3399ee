// Package selection filters log records by position, time, kind, names, routing key, headers, body, a selector or an expression over
// all of these. It registers the flags for each command that reads records and compiles them into a [Filter]. The caller
// reads the log and passes each record to the filter.
//
//	s := selection.Flags(command.Flags())
//	…
//	filter, err := selection.Compile(s, time.Now(), topology)
//	cursor := reader.Cursor(filter.Start(reader.Find))
//	for !filter.Done() && cursor.Next() {
//		if filter.Past(cursor.LSN(), cursor.Time()) {
//			break
//		}
//		if filter.Match(cursor.Record(), cursor.Time(), queues) { … }
//	}
//
// The cheapest checks run first: kind and LSN, then names, key, headers, body and the expression. Headers are decoded
// only for an expression that uses them. A Filter is not safe for concurrent use. An expression that may be slow runs in
// its own goroutine, and Match waits at most five seconds for it.
package selection
