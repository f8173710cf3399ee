package logscan

import (
	"sync"

	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/millrace-mq/millrace/internal/message/copies"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/wal"
)

const (
	// maxOriginals is how many steps of a message's way are listed. A longer loop through unselected queues is not recognized.
	maxOriginals = 16
	// Links are read for runLength records at once, because the originals of neighbours tend to be neighbours.
	runLength = 32
	maxRuns   = 1 << 15
)

// Lineage finds the records of which a message is a copy. It reads them itself, because a scan may skip them. It is safe for concurrent use.
type Lineage struct {
	log  *wal.Reader
	from segment.LSN

	mu   sync.Mutex
	runs map[segment.LSN]*[runLength]segment.LSN // the original of each record, or 0
	// files has the records of the files that were read whole; runs omits those without a copy. It is nil unless the log is a backup.
	files *roaring64.Bitmap
}

// NewLineage returns a Lineage that reads no record before from.
func NewLineage(r *Reader, from segment.LSN) *Lineage {
	l := &Lineage{log: r.Log, from: from, runs: make(map[segment.LSN]*[runLength]segment.LSN)}
	if r.job.Backup != nil {
		l.files = roaring64.New()
	}
	return l
}

// Originals returns the originals of a record, the nearest first. A nil Lineage finds none.
func (l *Lineage) Originals(r segment.Record) (all []segment.LSN) {
	if l == nil {
		return nil
	}
	for lsn := OriginalOf(r); lsn != 0 && len(all) < maxOriginals; lsn = l.originalAt(lsn) {
		all = append(all, lsn)
	}
	return all
}

func (l *Lineage) originalAt(lsn segment.LSN) segment.LSN {
	if lsn < l.from {
		return 0
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.files != nil && !l.files.Contains(uint64(lsn)) {
		l.readFile(lsn)
	}
	first := lsn - lsn%runLength
	if run := l.runs[first]; run != nil {
		return run[lsn-first]
	} else if l.files != nil {
		return 0
	}
	run, cursor := new([runLength]segment.LSN), l.log.Cursor(max(first, l.from))
	defer cursor.Close()
	for cursor.Next() {
		if cursor.LSN() >= first+runLength { // only a complete run is kept: the log may grow
			if len(l.runs) == maxRuns {
				clear(l.runs)
			}
			l.runs[first] = run
			break
		}
		run[cursor.LSN()-first] = OriginalOf(cursor.Record())
	}
	return run[lsn-first]
}

// readFile reads all links in the file of a record. A backup might otherwise fetch that file again for each run.
func (l *Lineage) readFile(lsn segment.LSN) {
	if len(l.runs) >= maxRuns {
		clear(l.runs)
		l.files.Clear()
	}
	var file wal.SegmentInfo
	for file = range l.log.SegmentsBackward(lsn) {
		break
	}
	l.files.AddRange(uint64(file.Base), uint64(file.Last)+1)
	cursor := l.log.Cursor(file.Base)
	defer cursor.Close()
	for cursor.LSN() < file.Last && cursor.Next() {
		if original, at := OriginalOf(cursor.Record()), cursor.LSN()%runLength; original != 0 {
			first := cursor.LSN() - at
			if l.runs[first] == nil {
				l.runs[first] = new([runLength]segment.LSN)
			}
			l.runs[first][at] = original
		}
	}
}

// OriginalOf returns the record that a publish is a direct copy of, or 0.
func OriginalOf(r segment.Record) segment.LSN {
	if r.Kind() != segment.KindPublish || r.Flags()&(segment.FlagMoved|segment.FlagForwarded|segment.FlagDeadLettered) == 0 && !IsReplay(r) {
		return 0
	}
	return copies.OriginalOf(r)
}

// IsReplay reports whether a record is a message that an operator has sent again from the log.
func IsReplay(r segment.Record) bool {
	publish, _ := r.Publish() // a malformed one has no link
	link, _ := publish.Link()
	return link.Kind == segment.LinkReplay
}
