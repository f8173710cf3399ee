// Package copies decides which records of a log are the same message.
//
// The broker writes a message again when it dead-letters, moves or replays it, and when a delayed or recent-history exchange forwards it.
// Each such copy names its original. A record is the same message as its originals and its copies, through any number of steps. Two dead
// letters of one original are not each other's copies: they report failures in different queues. The messages of a bundle share a record,
// so a caller asks once for all of them. Other links, such as that of a trace, join different messages: see [Original].
//
// Undo, seek, backfill, rescue, replay and import all use this rule to bring each message back once. The package does no I/O and starts no
// goroutines, and its types are not safe for concurrent use.
//
//	var links copies.Links
//	links.Add(7, 5) // record 5 was dead-lettered
//	links.Add(9, 7) // and has returned to its queue
//	sent := copies.NewSet(&links)
//	sent.Add(5)
//	sent.Has(9) // true
package copies
