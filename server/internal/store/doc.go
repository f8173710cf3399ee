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
//
// Those are its goroutines. The comments on [Checkpointer] and [Compactor] explain why a crash in either loses nothing.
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
// [Checkpointer.Write] retires files, but only from the start of the log. The [Compactor] replaces the others. Take a file's record range
// from 'millrace log ls', and go down this list. In that output, "retained" means only that no queue has a message in the file, and
// "held by" ("pins" in JSON) names queues, not holds or pins. No command lists those by file.
//
// A whole file keeps all its records, though it may be regrouped (regroup.go), if:
//
//  1. It reaches the history floor, as the active file always does. See the last history.floor in 'log cat --kind topology'. The floor
//     keeps --retain-bytes, --retain-time and what a continuous backup lacks (see 'status'), back to a topology snapshot.
//     floor.go: decideFloor, SetUploaded; pick_files.go: retention.floor.
//  2. A hold covers it: a record at or above the floor has removed unconsumed messages, for example by a purge, rejection or expiry. Look
//     for that record in 'log cat --from FLOOR'. A purge holds all files from its first message to its last.
//     state/apply_history.go: holdRemoval, holdSettled. pick_files.go: retention.release ends holds early.
//  3. No checkpoint has passed it. Wait for --checkpoint-every, or look for the error "checkpoint failed". compactor.go: compactableBelow.
//  4. A follower needs it, or it reaches the last committed record. See the lag in 'cluster status'.
//     wal/member.go: KeptFrom; cluster/opening.go: needed.
//  5. An operation is using the log. A backup, a copy for a member and an index rebuild call wal/copy.go: Hold (unrelated to 2). An undo,
//     rescue, seek or backfill calls store.go: KeepHistory, and a restore from a continuous backup calls KeepAll.
//
// A file and all later ones cannot be retired, but may be compacted, if it has:
//
//  6. A message in a queue or stream, even an unacked one: see "held by". Unsent deliveries count too, but are not shown.
//     checkpoint.go: scanQueues.
//  7. A pinned record: the audit trail ([AuditTime]), messages that an operator removed (--undo-time), or a queue's history-time. See
//     'audit', 'undo --queue NAME --dry-run' and 'policy ls'. pick_pins.go: pinPicker.pick; floor_pins.go: retirableBelow.
//  8. The topology snapshot that later files depend on. See 'log cat --kind topology-snapshot'. wal/retire.go: retirable.
//
// Compaction leaves a file that cannot be retired if:
//
//  9. Over 25% of it is needed; 50% if no consumer is draining it, and up to 96% as the disk fills. Besides "live" bytes, that counts pinned
//     records and the settlements of messages still in older files. pick_files.go: mostlyDead; live_bytes.go: setNeeded; pressure.go.
//  10. Too little would be freed: as a rule, under half a segment from fewer than 8 neighbouring files. So small .old files stay, even
//     with 0 records. pick_files.go: filePicker.pick.
//  11. It is damaged, or the new file cannot be written. See 'log verify' and the warning "compaction of log files failed".
//     replace_files.go: noteFailure.
//  12. The disk is nearly full, and a backup has a hard link to the file. See the link count in ls -l. compact_dead.go: waitsForBackup.
//
// Reasons 1, 2 and 7 give way as the disk fills: see [HistoryAllowance]. A removed segment may stay as spare-N.seg, which 'log ls' omits
// (wal/spares.go: recycle). Package wal lists the folder's other files.
//
// # Design notes
//
//   - A checkpoint stores only the changes to a large topology, until they reach a quarter of its size. Otherwise, with 100,000 queues,
//     one client connecting per second would cost 15% of a CPU and 9 MB/s of writes.
//   - Compaction picks files by their live share, and accepts fuller ones as the disk fills: see pressure.go. Among equals it then takes
//     the newest, because the oldest are the next to empty by themselves.
//   - A dead file in the middle of the log is compacted, never just deleted: its settlements must outlive the messages in older files.
//   - Live segments are compressed only once they are cold, so the write path and the drain of a recent backlog pay nothing for it.
//   - A pinned message names the queues that it has left as former ones, which a replay ignores. So no compacted file can bring back a
//     message that had left its queue, which the rules for dropping settlements rely on.
//   - The audit trail pins the log's oldest file, so dead files are usually compacted instead of retired. That reads only their footers.
//   - Backups use hard links for files that no longer change.
package store
