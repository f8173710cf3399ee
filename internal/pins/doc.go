// Package pins says which records the log keeps below its history floor. The floor and its holds keep whole files, so their cost grows
// with all traffic. A pin keeps single records through compaction, and costs only their bytes. Three things are pinned:
//
//   - the audit trail, with the topology records that an undo needs;
//   - the messages that an operator has purged, discarded or deleted, or that a new policy may remove;
//   - all records of a queue that has the policy key history-time.
//
// A [Set] follows from the log alone, so all nodes agree on it. Losses are added as their records are applied. Everything else is a
// [Change], which the leader decides and logs with a history floor. The package does no I/O and reads no clock.
//
//	set.Add(pins.Loss{Kind: pins.Removed, Record: purge, Queue: id, Span: messages}, now)
//	set.Apply(change)
//	set.Expire(floor, released)
package pins
