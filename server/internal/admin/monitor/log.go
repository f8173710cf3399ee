package monitor

import (
	"time"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/wal"
)

// Log is a snapshot of the log's statistics.
type Log struct {
	wal.Stats
	broker.SerialTimes
	Last  segment.LSN
	Files map[FileState]Files
	// Unsynced is what a power cut would take, Unsaved what a restart would replay because no checkpoint has it.
	Unsynced, Unsaved Lag
	Compacted         Compacted
	Needed            int64  // bytes that messages in queues take, as the last compaction has estimated
	Damaged           uint64 // records, at least: the background check stops at the first of each file
}

// FileState is what a file of the log is for.
type FileState string

// The states of files.
const (
	Active        FileState = "active"    // it is being written
	Full          FileState = "full"      // it waits for its footer
	Sealed        FileState = "sealed"    // it does not change any more
	CompactedFile FileState = "compacted" // it has what compaction has kept of others
	Spare         FileState = "spare"     // it will be used next
)

// Files counts files and their bytes.
type Files struct {
	Number int
	Bytes  int64
}

// Lag is an end of the log that something has yet to deal with: how many records, and the age of the first.
type Lag struct {
	Records uint64
	Age     time.Duration
}

// Compacted is what compaction has done since the start.
type Compacted struct {
	Runs, Files             int
	Read, Written, Returned int64   // bytes
	Amplification           float64 // bytes written for each that was appended
}

// Log looks at the log.
func (m *Monitor) Log() Log {
	b := m.broker
	l := Log{Stats: b.Log().Stats(), SerialTimes: b.SerialTimes(), Files: make(map[FileState]Files)}
	l.Damaged = max(b.Recovery().Log.Lost(), uint64(len(b.DamagedFiles())))
	l.Unsynced = m.LagFrom(b.Log().Durable() + 1)
	l.Unsaved = m.LagFrom(b.Checkpointed() + 1)
	l.Last = b.Log().Last()
	l.addFiles(b.Log())
	l.add(Spare, l.Spares, l.SpareBytes)
	c := b.CompactionStats()
	l.Compacted = Compacted{Runs: c.Runs, Files: c.Files, Read: c.Read, Written: c.Written, Returned: c.Returned, Amplification: c.Amplification()}
	l.Needed = c.Needed
	return l
}

// addFiles visits only the files without a footer, which are the newest.
func (l *Log) addFiles(log *wal.Log) {
	state := Active
	for f := range log.SegmentsBackward(log.Last() + 1) {
		if f.Sealed {
			break
		}
		l.add(state, 1, f.Size)
		state = Full
	}
	all, active, full := log.TotalsFrom(0), l.Files[Active], l.Files[Full]
	if all.OldFiles > 0 {
		l.add(CompactedFile, all.OldFiles, all.OldBytes)
	}
	if sealed := all.Files - all.OldFiles - active.Number - full.Number; sealed > 0 {
		l.add(Sealed, sealed, all.Bytes-all.OldBytes-active.Bytes-full.Bytes)
	}
}

func (l *Log) add(state FileState, number int, bytes int64) {
	f := l.Files[state]
	l.Files[state] = Files{f.Number + number, f.Bytes + bytes}
}

// LagFrom measures the log from a record on. It is zero for record 0, and for one that is yet to come.
func (m *Monitor) LagFrom(first segment.LSN) Lag {
	last := m.broker.Log().Last()
	if first == 0 || first > last {
		return Lag{}
	}
	l := Lag{Records: uint64(last-first) + 1}
	if at, ok := m.broker.Log().RecordTime(first); ok {
		l.Age = max(0, time.UnixMilli(m.broker.Now()).Sub(at))
	}
	return l
}
