package store

import (
	"iter"
	"time"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/wal"
)

// Each checkpoint decides on the floor, so that decision must not visit every file. It concerns only held files and the oldest files of
// the history. Each run of other files is described as one.

// fileSource is the part of a [wal.Log] that describes its files.
type fileSource interface {
	First() segment.LSN
	SegmentsFrom(segment.LSN) iter.Seq[wal.SegmentInfo]
	TotalsFrom(segment.LSN) wal.Totals
}

// floorIn returns the result of floor for a log, but no less than the present floor, and the files to pass to release.
func (r *retention) floorIn(log fileSource, kept *state.History, now time.Time) (segment.LSN, []logFile) {
	for oldest := 8; ; oldest *= 4 {
		files, rest := historyFiles(log, kept, oldest)
		if floor := r.floor(files, now); rest == 0 || floor < rest {
			return max(floor, kept.Floor), files
		}
	}
}

// historyFiles lists the held files, and at least the given number of files from the floor on. If there are more, the last entry stands for
// all of them, and rest is its first record. That entry begins with a topology snapshot, so the floor can stop before it.
func historyFiles(log fileSource, kept *state.History, oldest int) (files []logFile, rest segment.LSN) {
	next := log.First()
	add := func(info wal.SegmentInfo) {
		if next < info.Base && info.Base <= kept.Floor { // or the messages in between would be counted for this file
			files = append(files, logFile{first: next, last: info.Base - 1})
		}
		if next <= info.Base {
			files, next = append(files, logFileOf(info)), info.Last+1
		}
	}
	for _, hold := range kept.Holds {
		for info := range log.SegmentsFrom(max(hold.From, next)) {
			if info.Base > hold.To || info.Last >= kept.Floor {
				break
			}
			add(info)
		}
	}
	for info := range log.SegmentsFrom(kept.Floor) {
		if oldest <= 0 && !info.Continues {
			return append(files, logFile{first: info.Base, last: ^segment.LSN(0), size: log.TotalsFrom(info.Base).Bytes}), info.Base
		}
		add(info)
		oldest--
	}
	return files, 0
}

// logFileOf describes a file. An unsealed one gets the highest possible last record, so it is never picked.
func logFileOf(info wal.SegmentInfo) logFile {
	f := logFile{
		first: info.Base, last: info.Last, size: info.Size, needed: info.Size, raw: info.Size, written: info.End - segment.HeaderSize,
		old: info.Old, compacted: info.Compacted(), messages: info.MessagesOnly, continues: info.Continues, newest: info.MaxTime,
		interleaved: info.Scattered,
	}
	if info.Old {
		f.raw = info.Bytes
	}
	if !info.Sealed {
		f.last = ^segment.LSN(0)
	}
	return f
}

// logFiles lists the log's files, oldest first.
func logFiles(log *wal.Log) []logFile {
	files := make([]logFile, 0, log.TotalsFrom(0).Files)
	for info := range log.SegmentsFrom(0) {
		f := logFileOf(info)
		f.path, f.epoch, f.lastRead = info.Path, info.Epoch, log.LastRead(info.Base)
		files = append(files, f)
	}
	return files
}
