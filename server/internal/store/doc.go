// Package store opens a data folder, recovers its state, and keeps it small. A [Store] holds the log, the index and the [state.State]
// that they describe. It knows no protocols and no clients; it only asks each host's [state.Leader] which records are still being sent.
//
//	s := store.New(state.New(…), store.Config{Data: folder, …})
//	err := s.Open()
//	go s.Checkpoints.Run(stop)
//	go s.Compactor.Run(stop)
//	go s.TTLUpdater.Run(stop)
//	go s.Scrubber.Run(stop)
//	go s.Filters.Run(stop)
//	go s.Erasures.Run(stop)
//
// Those are its goroutines. The comments on [Checkpointer] and [Compactor] explain why a crash in either loses nothing.
//
// # Parts
//
// The [Store] itself opens, recovers and closes the folder. Each part has its own state, and only its files use that:
//
//   - [IndexFolder] opens the index, and marks it as damaged or unfinished.
//   - [Disk] measures the room on all voters' disks, and the pressure that follows from it.
//   - [HistoryFloor] lists the claims, and decides on the floor, the pins and the bound. It asks the Disk how much must yield.
//   - [Backups] copies the folder or its index.
//
// # Recovery
//
//  1. Open the index. An unusable one is set aside, since the log has everything.
//  2. Open the log, which finds its end, and check that the index belongs to it.
//  3. Load the topology from the last checkpoint, or without one from the log's newest topology snapshot.
//  4. Replay the records after the checkpoint. Drop transient messages, and requeue those that were in flight. A long replay
//     marks the index as unusable, and then moves entries to it as it goes: see spill.go.
//  5. Begin a new segment with a topology snapshot. The log now accepts appends.
//
// A follower's store requeues nothing and begins no segment: see package follower. After a change of role the index is open already:
// see [Carryover].
//
// # Why a file stays
//
// A record stays while a claim covers it: see package claims, and allClaims for the list. [Checkpointer.Write] retires the unclaimed files at
// the start of the log. The [Compactor] replaces others once that frees enough: see filePicker and pressure. [Store.DiskUse] lists each
// file's claims. When room is short, the history and the pins yield: see floor_yield.go.
//
// The Compactor rewrites files for five reasons, and plan.go chooses between their wants: erased messages (sweep.go), history beyond an age
// (history_bound.go), dead records (compact_dead.go), cold segments (compress_cold.go) and scattered backlogs (regroup.go).
//
// # Design notes
//
//   - A checkpoint stores only the changes to a large topology, until they reach a quarter of its size. Otherwise, with 100,000 queues,
//     one client connecting per second would cost 15% of a CPU and 9 MB/s of writes.
//   - Compaction picks files by their live share, and accepts fuller ones as the disk fills: see disk_pressure.go. Among equals it then takes
//     the newest, because the oldest are the next to empty by themselves.
//   - A dead file in the middle of the log is compacted, never just deleted: its settlements must outlive the messages in older files.
//   - Live segments are compressed only once they are cold, so the write path and the drain of a recent backlog pay nothing for it.
//   - A pinned message names the queues that it has left as former ones, which a replay ignores. So no compacted file can bring back a
//     message that had left its queue, which the rules for dropping settlements rely on.
//   - The audit trail pins the log's oldest file, so dead files are usually compacted instead of retired. That reads only their footers.
//   - Backups use hard links for files that no longer change.
package store
