// Package preload waits for the disk on behalf of a goroutine that serves many consumers. That goroutine reads only records that are in
// memory, so a reader of an old backlog never delays a consumer that needs no disk.
//
//	if !view.InMemory(records[0]) {
//		loader.Load(records, func() { serve(records) }) // and go on with other consumers
//	}
//	loader.Resume() // after each wake-up
//
// A [Loader] runs up to four goroutines while it has work, and Close waits for them.
package preload
