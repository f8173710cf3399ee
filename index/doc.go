// Package index tracks which log records each queue still needs.
//
// A queue is a sequence of entries. Each entry holds a record number (LSN), the body size and an optional deadline. The
// index is only a view of the log: it can be deleted and rebuilt by a replay.
//
//   - A [Store] keeps the view in Pebble as of the last checkpoint. Its mark is the LSN up to which the view is complete.
//   - A [Queue] is the live form of one queue. It reads the disk only to page in a chunk.
//
// The package knows nothing of bodies, log files, consumers, names or clocks. It never deletes data that it cannot read.
// It returns ErrCorrupt, and the caller decides whether to delete the folder and replay the log.
//
// # Concurrency
//
// A Store is safe for concurrent use. A Queue is not; its owner's lock guards it. A Checkpoint belongs to one goroutine
// at a time. Checkpoint.Queue runs under the queue owner's lock and only copies. Commit runs without locks and does the
// encoding and I/O.
//
// Pebble runs its own goroutines (log flushes, compactions, file deletion) until Close. This package starts one goroutine
// for each call that writes, so that the caller can abandon a call that hangs in Pebble. Another closes the database that
// Resume has replaced; Close waits for it.
//
// # Failing disks
//
// Pebble cannot continue after a failed write, whether the cause is a full disk, a lack of descriptors or bad hardware.
// So the disk type hides the error from Pebble. The folder stays as it was before the write, stored entries remain
// readable, and Commit returns the error. The caller retries Resume, with pauses, until it reopens the folder. The next
// checkpoint then stores everything that is missing.
//
// Config.Reserve sets aside disk space and descriptors. With it the store can open and write a few checkpoints after the
// rest is used up.
//
// A failed read stops only the queue that needed it. Queue.Err returns the error, and Queue.Retry lets the queue read
// again. Settlements and requeues made in the meantime are kept. A failed Pebble compaction is retried after a pause.
//
// # Damage
//
// Damage found at run time stops only the queues that need the damaged data. Store.Rebuild rebuilds the view while the
// others keep working. It sets the folder aside and copies all readable data to a new one; the caller recovers the rest
// from the log. Chunks keep their numbers, so entry positions stay valid.
//
//	r, err := store.Rebuild(aside)
//	r.Queue(q)                                 // for each queue, under its owner's lock
//	err = r.Copy()
//	lost, err := r.Commit()
//	ok := q.Restore(lost[0], items, postponed) // items come from the log; under the lock
//	store.MarkRebuilt()                        // Queue.Retry works again; the next checkpoint completes the view
//
// # Example
//
//	store, err := index.Open(index.Config{Dir: dir, Logger: log})
//	q, err := store.LoadQueue(7)
//	q.Push(index.Item{LSN: lsn, Size: size}) // replay the log from store.Mark()
//	q.Recover(false)
//	entry, ok := q.Next()                    // deliver entry.LSN
//	q.Settle(entry.Position)                 // acknowledged
//	entry, ok = q.Due(now)                   // expired; settle it too
//
//	c := store.Checkpoint()
//	c.Queue(q)                               // under the lock of q's owner
//	err = c.Commit(mark)
//	for err != nil { pause(); err = store.Resume() } // then checkpoint again
//
// # Chunks
//
// Entries are stored in chunks of up to 4096, at about two bytes each. One Pebble key per entry cost about 200 times as
// much CPU time. A position is the chunk number times 4096 plus the slot. Chunk numbers increase, may have gaps and are
// never reused, so a position that a consumer holds always names the same entry. A chunk is sealed early when its LSNs
// span more than 32 bits, when the queue becomes empty, and when the queue is loaded. The stored entries of a sealed
// chunk never change; Insert replaces whole chunks (see insert.go).
//
// Each chunk has a small directory entry (LSN range, counts, bytes) that is always in memory. Its page (entries and
// bitmaps) stays in memory while it has changes that no checkpoint has stored. So do the pages of the open chunk, the
// chunk under the cursor and a few recently used chunks. Other pages are read on demand. A backlog of 100 million entries
// therefore costs a few MB, and counting, finding the head and recovery read no page. A [Pager] bounds the pages that
// many queues read at once, and [Queue.PageOut] frees those of a queue early.
//
// Deadlines are an optional column of the page, and the directory entry holds the earliest one. A search for expired
// entries pages in only the chunks that have some, anywhere in the backlog. Deadlines are unordered, so the earliest one
// is only a lower bound once entries have left. It is recomputed when that is cheap: after Due searches the chunk, on
// page-out, and when a checkpoint copies the chunk. Push sets a deadline. Retime replaces all deadlines of a chunk, which
// is then stored again.
//
// Waits and keys are optional columns too (waits.go, entry_keys.go). They can change, so a checkpoint copies them, and a change stores
// the chunk's entries again. An entry that waits counts as in flight.
//
// The ready bitmap is not stored, because all live entries are ready after a restart. So a page with entries in flight
// keeps its bitmaps (1 KiB) in memory, and its return counts (16 KiB) if it has any. A crash loses changes to both since
// the last checkpoint. A view rebuilt from the log has no return counts. The log's return records are not replayed into
// them: the index may have counted those already, and messages would be dead-lettered too early.
//
// # Keys and values
//
// Integers in keys are big endian, so keys sort numerically.
//
//	"c" kind:1 id:8                opaque samples for the broker's charts
//	"f"                            format: magic, layout version
//	"m"                            mark: LSN
//	"o" kind:1 id:8                an opaque object of the broker (topology)
//	"q" queue:8 level:1 "m"        meta: last pushed LSN, horizon, counts
//	"q" queue:8 level:1 "d" no:8   directory entry of a chunk
//	"q" queue:8 level:1 "e" no:8   entries of a chunk: LSNs, sizes, deadlines
//	"q" queue:8 level:1 "b" no:8   bitmaps and return counts of a chunk
//
// The level is 0 except in priority queues, where each level is a separate index. A chunk stores no bitmaps if all its
// entries are live and none is transient, redelivered, counted as returned or has a wait. Numbers in payloads are
// uvarints unless a width is given:
//
//	value   = version:1 payload crc:4      CRC32C over key, version, payload
//	meta    = last horizon redeliveredTo next chunks live liveBytes [latestDue [gaps]]
//	          latestDue is 0 or missing if no entry has a wait
//	          gaps: as in a horizon record; level 0 has those of horizon, and level 1 those of redeliveredTo
//	dir     = base last-base lowest-base n live transient liveBytes least flags
//	          least: earliest deadline, 0 = none; flags: 1 bitmaps are stored, 2 the number of further messages in live bundles follows
//	entries = part (crc:4 part)*           later checkpoints append parts, each after the value's previous checksum
//	part    = base n flags size0 (lsn delta, zigzag size delta) * (n-1) deadlines waits keys
//	          flags: 1 deadlines follow, one for each entry: 0 = none, otherwise
//	          1 + zigzag of the difference from the previous deadline; 2 waits follow, in
//	          the same form; 4 keys follow: rule:8 key:8*n, little endian; 8 each entry's further messages follow;
//	          16 the lsn deltas are all 1, and are left out
//	bitmaps = n which:1 words:8* for each bitmap named in which (1 live,
//	          2 redelivered, 4 transient), little endian; 8 return counts follow:
//	          their number, then (slots skipped, count - 1) for each; live entries only
//
// Pebble's checksums cover its blocks. Ours also bind a value to its key, and every read checks them. A value or layout
// of a newer version gives ErrVersion. An older layout gives ErrOutdated; it is not converted, because the log can
// rebuild it.
//
// # Crash safety
//
//  1. A checkpoint is one synced Pebble batch, so the stored view moves atomically from one checkpoint to the next. The
//     batch that deletes a chunk's keys also stores its replacement.
//  2. A checkpoint is fuzzy: queues are copied one at a time while work continues. A stored queue may be ahead of the
//     mark, never behind it. Each queue stores its last pushed LSN and settling is idempotent, so a replay from the mark
//     reaches the same state.
//  3. A stored queue must not be ahead of the synced log, because the LSNs of lost records are assigned again. The caller
//     must sync the whole log after the last Checkpoint.Queue and before Commit.
//  4. A replay reassigns the chunk numbers that were assigned after the checkpoint. This is safe because no position
//     survives a restart.
package index
