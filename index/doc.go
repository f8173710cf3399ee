// Package index answers one question: who still needs which record?
//
// A queue is an index over the log: a sequence of entries, each the number of a
// record (LSN), the size of its body and perhaps a deadline. The log is the truth.
// The index is a view of it that can be thrown away and rebuilt by a replay.
//
//   - A Store keeps the view in Pebble as of a checkpoint. Its mark says up to which
//     record the view is complete.
//   - A Queue is the live form of one queue. It touches the disk only to page a chunk in.
//
// It does not know what a message is: bodies, files, consumers, names and clocks
// belong to other packages. It never deletes what it cannot read: it reports
// ErrCorrupt, and the caller decides to delete the folder and replay the log.
//
// # Callers and goroutines
//
// The broker calls it. A Store is safe for concurrent use. A Queue is not: the lock
// of its owner guards it. One goroutine at a time uses a Checkpoint. Its Queue method
// is called under the lock of the queue's owner and only copies. Its Commit is called
// without locks and does the encoding and the I/O.
//
// Pebble starts goroutines of its own (log flusher, compactions, deletion of files),
// and Close ends them. This package starts one for each call that writes, so that the
// caller can give up on a call that Pebble never ends. Another one closes the database
// that Resume has replaced; Close waits for it.
//
// # Failing disks
//
// Pebble cannot go on after a failed write, be it for want of room or a descriptor, or because
// the disk is bad. So the error is hidden from Pebble: see disk. The folder stays as the write
// found it, stored entries can be read as before, and Commit returns the error. Resume reopens
// the folder. Checkpoints work again after it, and the first one stores all that is missing. The
// caller retries Resume, with pauses, until it succeeds.
//
// With Config.Reserve the store reserves disk space and descriptors. So it can be opened, and
// some checkpoints be stored, when others have taken the rest.
//
// A failed read stops only the queue that needs it: Queue.Err returns the error, and Queue.Retry
// lets the queue read again. Entries that were settled or requeued meanwhile are not lost. A failed
// compaction is retried after a pause.
//
// # Damage
//
// Damage that is found while queues are served stops only the queues that need the damaged part. The view is
// rebuilt while the others work (Store.Rebuild). Its folder is set aside, what can be read is copied to a new one, and
// the caller finds the rest in the log. Chunks keep their numbers, so positions of entries stay valid.
//
//	r, err := store.Rebuild(aside)
//	r.Queue(q)                               // each queue, under the lock of its owner
//	err = r.Copy()
//	lost, err := r.Commit()
//	ok := q.Restore(lost[0], items, waiting) // what the log tells, under the lock
//	store.MarkRebuilt()                            // Queue.Retry works from now on; a checkpoint makes the view whole
//
// # Use
//
//	store, err := index.Open(index.Config{Dir: dir, Logger: log})
//	q, err := store.LoadQueue(7)
//	q.Push(index.Item{LSN: lsn, Size: size}) // replay of the log from store.Mark()
//	q.Recover(false)
//	entry, ok := q.Next()                    // deliver entry.LSN
//	q.Settle(entry.Position)                 // acknowledged
//	entry, ok = q.Due(now)                   // expired: to be settled as well
//
//	c := store.Checkpoint()
//	c.Queue(q)                               // under the lock of q's owner
//	err = c.Commit(mark)
//	for err != nil { pause(); err = store.Resume() } // and another checkpoint
//
// # Chunks
//
// Entries live in chunks of up to 4096. A position is a chunk's number times 4096 plus the slot. Numbers grow and are
// never used twice, so a position held by a consumer names its entry for ever; they need not be dense. A chunk ends
// early when its LSNs span more than 32 bits, when the queue runs empty, and when the queue is loaded. So the stored
// entries of a sealed chunk never change. Insert replaces the chunks that get entries: see insert.go.
//
// Of each chunk a small struct (its directory entry: range of LSNs, counts, bytes) is always resident. Its page (entries
// and bitmaps) is resident while it has changes that no checkpoint has stored. So are the pages of the open chunk, the
// chunk under the cursor and a few recently used ones. Others are read when needed. So 100 million entries of backlog
// cost a few MB of memory, and counts, head and recovery read no page.
//
// Deadlines are a column of the page that only chunks with deadlines have, and the directory entry has the least of
// them. So a search for due entries pages in only chunks that have some, wherever they are in the backlog. Deadlines
// come in any order, so the least one is only a lower bound once entries have left. It is made exact when that is cheap:
// when Due has searched a chunk, when the chunk is paged out, and when it is copied for a checkpoint. A queue is told
// its deadlines when entries are pushed; Retime replaces the deadlines of a chunk as a whole, which is then stored
// again.
//
// The ready bitmap is not stored: after a restart all live entries are ready. So a page with entries in flight keeps its
// bitmaps (1 KiB) in memory, and its counts of returns (16 KiB). Only chunks with a counted return have these. A crash
// loses the changes of both since the last checkpoint. A view that is rebuilt from the log has no counts.
//
// # Keys and values
//
// Integers in keys are big endian, so that keys sort as numbers do.
//
//	"f"                            format: magic, version of the layout
//	"m"                            mark: LSN
//	"o" kind:1 id:8                an object of the broker's (topology), opaque
//	"q" queue:8 level:1 "m"        meta: last pushed LSN, horizon, counts
//	"q" queue:8 level:1 "d" no:8   directory entry of a chunk
//	"q" queue:8 level:1 "e" no:8   entries of a chunk: LSNs, sizes, deadlines
//	"q" queue:8 level:1 "b" no:8   bitmaps of a chunk and counts of returns
//
// The level is 0 but for priority queues, each level of which is an index of its own.
// A chunk whose entries are all live, and neither transient nor redelivered nor
// counted as returned, has no bitmaps stored.
//
//	value   = version:1 payload crc:4      CRC32C over key, version, payload
//
// Numbers in payloads are uvarints unless a width is given:
//
//	meta    = last horizon redeliveredTo next chunks live liveBytes
//	dir     = base last-base lowest-base n live transient liveBytes least flags
//	          least deadline, 0 = none; flags: 1 bitmaps are stored
//	entries = base n flags size0 (lsn delta, zigzag size delta) * (n-1) deadlines
//	          flags: 1 deadlines follow, for each of the n entries 0 = none, else
//	          1 + zigzag of the distance from the deadline before
//	bitmaps = n which:1 words:8* for each bitmap named in which (1 live,
//	          2 redelivered, 4 transient), little endian; 8 returns follow:
//	          how many, for each (slots skipped, count - 1), of the live
//
// Pebble's checksums cover its blocks; ours bind a value to its key as well, and
// are checked on every read. A version above the known one, of a value or of the
// layout, is ErrVersion. A layout below the known one is ErrOutdated: there is no
// conversion, since the log has it all.
//
// # Crash argument
//
//  1. A checkpoint is one synced Pebble batch, so the stored view changes from one
//     checkpoint to the next as a whole. Keys of chunks that vanished are deleted
//     in the same batch that stores what took their place.
//  2. A checkpoint is fuzzy: queues are copied one after another while others work,
//     so a stored queue may be ahead of the mark, never behind it. Each carries its
//     last pushed LSN, and settling twice is settling once; so a replay from the
//     mark arrives at the same state.
//  3. A stored queue must not be ahead of what the log has synced, since the
//     numbers of lost records are given out again: the caller syncs the log up to
//     its last record after the last Checkpoint.Queue and before Commit.
//  4. Chunk numbers given out after the checkpoint are given out again by the
//     replay; no position survives a restart, so none can be mistaken.
package index
