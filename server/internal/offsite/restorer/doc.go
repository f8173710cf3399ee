// Package restorer turns a continuous backup into a data folder. It also lists the times that can be restored, and verifies the backup.
// None of that writes to the bucket.
//
//	source, err := restorer.Open(cfg)
//	result, err := source.Restore(ctx, emptyFolder, since, until)
//
// For each group it downloads the newest base before the time, and gives the later batches to a follower. Batch times never decrease, so
// the result is a prefix of the log that ends with a whole batch: a state that a crash could have left. Like a one-off backup, the folder
// has no cluster membership.
//
// Groups are restored one at a time, which bounds memory. Group 0, the directory, comes last. Clocks differ between nodes, so it goes
// past the time if another group has already copied a later revision.
//
// # Losses
//
// A restore returns older data than the bucket once had only if the user asks for that with --until or --line. So every object must be
// missed if it is absent: a part by its base, a chunk by the next chunk, base or mark, a group by the others' bases and marks and by
// the directory, a description by the line's other objects, and a whole line by the note in its parent.
//
// # Reading in place
//
// For the log tools, a layout assigns each record to one chunk or file of a base, from listings alone. A [wal.Reader] then asks it for
// whole segments, because a record needs the topology snapshot and route sets at the start of its own. A time is found by bisection.
// Records that should exist and do not are part of the layout too, so they fail exactly the reads that need them.
//
// # Goroutines
//
// A few downloads run ahead of the follower. They and the follower's goroutines end before Restore returns.
// Those that run ahead of a reader end before the history is closed.
package restorer
