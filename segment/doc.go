// Package segment defines the format of one log file.
//
// It has the record number (LSN), builders and decoders for every part of a file, a scan that continues past damage, and
// a read-only mapping with leases. docs/spec/format.md gives the layouts byte by byte.
//
// The package does not open, create, name or delete files, and does not interpret queues or topology. It does not decide
// where a log ends: it finds damage and proposes a cut (Scan.Cut), which package wal applies.
//
// It starts no goroutines. A Batch is not safe for concurrent use. Offsets allows one writer and many readers. Any
// goroutine that holds a lease may use a Mapping, Footer or Record.
//
// # Layout
//
//	0        header, one page: magic, version, features, shard, epoch, base LSN, checksum
//	4096     batches: a 72-byte header, then records, each padded to eight bytes
//	end      zeros, or stale bytes from an earlier use of the file
//	n        footer: offsets and flags of all records, route-set records, summary
//	size-64  trailer: offset of the footer, checksums
//
// Compaction writes old-generation files (OldWriter, OldFooter, ScanOld), which hold the still needed records of an LSN
// range:
//
//	0        header, one page: magic, version, features, shard, epoch, first and last LSN, checksum
//	4096     blocks: a 72-byte header, then records of the same queues compressed together
//	n        footer: offsets of all blocks and records, summary
//	size-64  trailer
//
// The payload of a topology record is an AMQP field table. Such records are rare, and a table can gain fields without a
// new format.
//
// # Crash safety
//
// The header is written first, alone in its page. A batch is one write. The batch header's checksum covers the length and
// checksum of each record, and each record's checksum covers the record. A batch torn at any byte is therefore detected.
//
// Files are reused by overwriting them. Each use has its own epoch, whose low half is random, and every batch carries it.
// So neither stale bytes nor a client's message body can pass for a batch. The footer and trailer are written after the
// data is synced and only save a scan. Package wal uses an old-generation file only if it is complete.
//
// # Example
//
//	var b segment.Batch
//	b.BeginPublish(&segment.PublishHead{Queues: []segment.QueueID{7}, Keys: keys, Header: header, BodySize: len(body)})
//	b.AppendBody(body)
//	b.EndPublish()
//	bytes := b.Seal(1, epoch, nowMs, 0)
//
// # Adding a record kind
//
//  1. Give it a number and a name in types.go, and a file like publishers.go: an Append method of Batch, and a decoder that checks every
//     bound and returns ErrCorrupt. Pin its bytes and fuzz it, as publishers_test.go does. Describe it in docs/spec/format.md.
//  2. Decode it in wal/verify.go, which reports unknown kinds.
//  3. Say when compaction drops it in server/internal/store/live_records.go. By default it is kept.
//  4. Name it in tools/history/kind.go, and print it in tools/render/human.go and json.go.
//  5. If it changes state, apply it idempotently in server/internal/state/apply_record.go, and add a required feature bit to the segment
//     header. In a cluster, write it only from a feature level on: see internal/dev/releases.md.
package segment
