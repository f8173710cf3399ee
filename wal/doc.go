// Package wal implements the commit log of one shard.
//
// It appends batches of records to segment files, syncs them, and finds records by number (LSN) or time. After a crash it
// finds the end of the log. The broker appends and reads through a [Log]. Tools read through a [Reader], even while a
// broker is running, and check a log with [Verify]. The broker checks its own in small steps, with [Log.Scrub].
//
// The package does not interpret records or track which are still needed: the caller passes a floor to [Log.Retire]. A
// Log never repairs synced data and never deletes unknown files. [Repair] runs only at an operator's request. It keeps
// the damaged files aside and replaces them with compacted files. Those may lack any record, so no other code needs to
// know about repairs.
//
// # Goroutines
//
// Start starts up to four goroutines and Close stops them.
//
//   - The syncer does group commit: each fdatasync covers everything appended during the previous one. A lone append
//     waits for one sync; under load one sync covers hundreds. Only [Log.SyncWithin] delays a sync. The syncer calls
//     OnSynced and OnFailure. After a rotation it syncs each file on a short-lived goroutine.
//   - The preallocator creates spare segments, writes long topology snapshots into them in advance (see [SnapshotAhead]),
//     and seals full segments.
//   - The page releaser unmaps pages that were read, so that they do not count as the process's memory. It also drops
//     the cached pages of a backlog behind its consumers.
//   - The flusher creates and frees the write buffer, and writes batches from it that no sync waits for.
//
// A Log is safe for concurrent use; a View or Cursor is not. One mutex orders appends and is never held across a sync. An
// append that needs a new segment when no spare is ready releases the mutex and waits for the preallocator. An append
// that finds the write buffer or its segment full flushes the buffer with the mutex held.
//
// # Writing
//
// Appends use pwrite, not a writable mapping. A mapping saves a system call, but each sync write-protects its pages
// again, which triples the cost of a synced write (make bench PKG=./wal BENCH=WriteWay). A mapping also reports a
// full disk with a signal instead of an error.
//
// Unlike socket calls, pwrite and fdatasync go through Go's scheduler, although that wakes a thread. Otherwise a hung
// disk would hold a processor, and the next garbage collection would stop the process. Kernel AIO only moves the cost to
// kernel threads. Timer slack does reduce it: see cmd/millrace/timer_slack.go.
//
// # Direct writes
//
// At high rates, up to half of a broker's CPU time would go to the page cache: allocating, clearing, tracking and
// dropping its pages. With Config.Direct, appends are then copied into a write buffer, which is written with O_DIRECT.
// Readers that keep up are served from that buffer through the segment's own mapping: see writebuffer.go. Others read
// from the disk. direct_rule.go says when this pays. Dropping cached pages close behind the writer was tried instead: it
// avoids only the cost of unused memory, and gained less than a tenth with consumers that keep up.
//
// A backlog whose queues are interleaved stays in the write buffer until [Log.Regroup] has written it again: see Config.KeepsScattered.
// A follower cannot know of backlogs, so it decides by the rate alone. Other backlogs bypass the page cache too. Writing them
// through it takes up to five times the CPU time on a virtual machine, which pays much for memory that it has not used lately.
//
// A batch is only in this process until it is flushed: before each sync, after 1 MiB, or after 10 ms. So a kill can lose
// unsynced records as a power cut can, and a Reader sees them that much later. The files are still written in order.
//
// The log uses the page cache at SyncOS, on file systems other than ext4 and XFS, and after the kernel has refused
// a direct write.
//
// # Sharing the disk
//
// Compaction, spares, footers, deletions, checks and copies work in small steps, and rest while syncs or reads wait for
// the disk. After [Sharing.FavourSyncs], readers keep only a few milliseconds of reads in flight. Package internal/sys/pace
// has both rules, and lists all background work. Callers that append much throttle themselves: see [Log.Behind].
//
// # Topology snapshots
//
// A segment begins with a topology snapshot so that older segments can be deleted. If a long snapshot is not ready in
// time, the segment begins without one and the log keeps its older files longer. A snapshot is never added to a segment
// later, because no record after its place could be confirmed until then. Nor is there one full snapshot followed by
// differences, because it would have to be copied forward again and again.
//
// # Reading
//
// Reads go through read-only mappings, except for small records far apart (scattered.go, fetch.go). sparse.go decides
// how much is read from the disk. Sealed files are mapped on demand, and may be read only under a lease: see mappings.go.
// A file that cannot be mapped is unreadable for now, like one on a failing disk; it never counts as retired.
//
// A goroutine that serves many clients asks [View.InMemory] before each read. A reader that knows its records in advance calls
// [View.Preload], which reads them in batches from both kinds of file (preload.go).
//
// A failed read is not cached: when a file was skipped for a second after an error,
// a brief fault cost thousands of messages. Checksums are skipped only for records in the write buffer and for recent,
// unsynced ones (see recent in file.go), which saves 7% of CPU time with small messages. Synced records at the end of a
// file must be checked; without that, damaged ones were delivered.
//
// A Reader takes no lock and writes nothing. Only [Cursor.Sift] starts goroutines, which read and test chunks of a file ahead.
//
// A Reader shares its code for files, tables, views and cursors
// with Log, but must expect a writer to retire, compact or reuse any file at any time. These rules keep it from returning
// a wrong record:
//
//   - It copies a record first, then checks the copy's LSN and checksum. LSNs are never reused, so bytes from a later use
//     of the file cannot pass the check. Old-generation files are only removed, never rewritten.
//   - The writer renames a file and syncs the directory before it overwrites any byte. So after a mismatch, or after
//     reading a file's metadata, the Reader checks the name to distinguish damage from deletion.
//   - A replacement file gets its name before the replaced files lose theirs. So the Reader lists the directory until
//     nothing is missing or two listings are equal. Files missing at that point are really missing.
//   - The log ends after the last complete batch; a later Refresh picks up a batch that is still being written. Unsynced
//     batches are visible too, although a power cut may undo them.
//
// # Following
//
// A follower's log (Config.Follows) holds the same records in the same segments as its leader's, topology snapshots and
// route sets included. [Reader.Entries] reads the leader's batches, and [Log.Adopt] writes them. Retirement and
// compaction are the follower's own. After a restart it continues its newest segment in a copy: see resume.go.
//
// In a cluster (Config.Member) each batch also has a raft term and index. [Cut] removes an uncommitted suffix while the log is
// closed, and no file is retired or compacted on the strength of a record that may still be cut. [RepairFile] replaces damaged records by
// those of other members, [Heads.Refill] fetches missing files, and an [Assembly] builds one log from the files of two. [Heads]
// lets a member open its log without reading the older files.
//
// # A full disk
//
// If there is no room for the next segment, Append writes nothing and returns ErrFull. The caller may retry the same
// batch later. One spare is reserved for vital batches: those that free space, such as acknowledgements, and those that
// cannot be refused. Consumers free space, so they must never wait for it. Compaction may use the last free blocks,
// because it frees more than it takes. Two 1 MiB files are reserved for the next start: see spares_start.go.
//
// A write into an existing segment can also run out of space, if the file system copies on write (btrfs), compresses or
// overcommits. The log then deletes spares to make room, the reserved one only for a vital batch. A footer that does not
// fit is written later. A sync that fails for lack of space is fatal, like any failed sync.
//
// Running out of descriptors or memory counts as a full disk. Any other error in creating a segment stops the log.
//
// # Files
//
//	00000000000000000001.seg                   a segment, named after its first record
//	<first>-<last>.old                         an old-generation file: the records of this range that compaction kept, or all
//	<first>-<last>.retired                     the files of this range are being deleted, this one last
//	spare-3.seg                                zeroed or used blocks that will become a segment
//	start-reserve-0                            blocks reserved for a start on a full disk
//	00000000000000000900.seg.dropped-<epoch>   set aside by recovery: it lay past the end of the log
//
// CopyTo copies a live log, with hard links where files no longer change. No file is deleted between Hold and its
// release. A retired file with a second link is unlinked instead of reused, so a copy never changes. So is a file with
// the sticky bit, whose pages a socket may still hold: see send.go.
//
// If another program removes a file, [Log.WriteBack] and Close restore it from its mapping. If it has none, the log stops.
//
// # Crash safety
//
// A record counts as synced once its segment, all earlier segments and, for a new segment, the directory are on disk.
// Each batch stores the sync watermark at the time it was written, so the disk itself shows how much was promised.
// Recovery scans the unsealed segments for damage:
//
//   - A bad batch past the highest watermark was never promised. The log ends before it. No watermark covers the last
//     sync, though, so recovery warns if the batch looks damaged rather than unfinished: see garbled.go.
//   - Damage at or below the watermark is a media fault. Recovery quarantines and reports the record, and keeps all later
//     ones.
//
// Only Cut truncates synced data. Start always begins a new segment, so torn bytes are never overwritten. A full disk can
// leave part of a batch behind. The next batch overwrites it and zeros cover the rest, so it is never read as a later
// record.
//
// A footer is written only after its segment is synced, so a segment with a valid footer needs no scan. Open reads only
// the footer's fixed-size head; the tables are rebuilt if they point to a wrong place. Each footer is synced before the
// next is written, so a power cut can tear only the newest. Open checks that footer's tables, and Start rewrites it.
//
// A spare becomes a segment through a header write and a rename. A crash in between leaves a spare, or a file without a
// header, which recovery treats as unused. A topology snapshot written in advance is a torn batch until all its records
// have LSNs and the batch has its header. A used file becomes a spare through a rename that is synced before the header
// is wiped.
//
// Some segments depend on the topology snapshot of an older one. A single rename deletes such a group: see
// retireTogether. A snapshot counts once it is synced. If nothing follows it, a crash may have truncated it, so its file
// is marked as depending on an older snapshot.
//
// Compaction reads only the records that may survive (compact_input.go), and groups them by queue (oldview.go).
// It writes and syncs its file under a temporary name, which recovery removes. It asks the caller whether to
// proceed, renames the file and syncs the directory. Only then does it delete the replaced files. A crash leaves the old
// files, the new one, or both. If Open finds both, it reads the whole new file and uses it if it is intact, otherwise the
// old ones. A failed write or sync of the temporary file aborts only that compaction. [Log.Regroup] is a compaction that keeps every
// record, and [Eraser.Rewrite] one that also leaves out erased messages: see erase.go. [Eraser.Scour] clears the unused bytes of reused files.
//
// The log assumes that fdatasync works, that renames within a directory stay in order, and that a writeback error is
// reported to the next descriptor that syncs. A failed write or fdatasync stops the log permanently. It is never retried:
// the kernel may have dropped the pages, and a second fdatasync would then succeed.
//
// # Example
//
//	l, err := wal.Open(wal.Config{Dir: dir})
//	// replay l.Cursor(mark + 1) ...
//	err = l.Start()
//	err = l.Append(&batch, func(first segment.LSN) { apply(first) })
//	err = l.SyncTo(ctx, l.Last())
//
// At the same time, in another process:
//
//	r, err := wal.OpenReader(dir)
//	c := r.Cursor(r.Find(since))
//	for c.Next() { show(c.LSN(), c.Time(), c.Record()) }
//	// for newer records: r.Refresh(), then c.Next() again
package wal
