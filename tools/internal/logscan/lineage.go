package logscan

import (
	"sync"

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
}

// NewLineage returns a Lineage that reads no record before from.
func NewLineage(log *wal.Reader, from segment.LSN) *Lineage {
	return &Lineage{log: log, from: from, runs: make(map[segment.LSN]*[runLength]segment.LSN)}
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
	first := lsn - lsn%runLength
	if run := l.runs[first]; run != nil {
		return run[lsn-first]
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

// OriginalOf returns the record that a publish is a direct copy of, or 0.
func OriginalOf(r segment.Record) segment.LSN {
	if r.Kind() != segment.KindPublish || r.Flags()&(segment.FlagMoved|segment.FlagForwarded|segment.FlagDeadLettered) == 0 {
		return 0
	}
	publish, _ := r.Publish() // a malformed one has no link
	link, _ := publish.Link()
	return link.Original
}
