package store

import (
	"fmt"
	"runtime"
	"slices"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// The compactor finds the live bytes of a file in up to three steps, each more exact and more expensive than the one before:
//
//  1. It estimates them for all files without reading anything. The estimate is far off if messages differ in size or come in bursts.
//  2. It measures them in the index, for the files that the estimate would have it rewrite.
//  3. It reads an old-generation file that it would rewrite alone, until it finds a dead record. Such a file is already compressed, and
//     the index knows only the sizes of bodies, so nothing else proves a gain.

// overhead is roughly the size of a record without its body.
const overhead = 96

func bytesOf(share index.Share) int64 { return share.Bytes + overhead*share.Records }

// measurement is the result of step 2. It holds while the file's estimate stays the same.
type measurement struct {
	last           segment.LSN
	estimate, live int64
}

// estimateLive sets the estimate of each file, and returns the lowest live record.
func (s *Store) estimateLive(files []logFile) segment.LSN {
	ends, shares := endsOf(files), make([]index.Share, len(files))
	lowest := s.scanQueues(^segment.LSN(0), func(_ *state.Host, q *queue.Queue) {
		for level := range q.Levels() {
			level.Spread(ends, shares)
		}
	})
	for i := range files {
		files[i].estimate = bytesOf(shares[i])
	}
	return lowest
}

func endsOf(files []logFile) []segment.LSN {
	ends := make([]segment.LSN, len(files))
	for i := range files {
		ends[i] = files[i].last
	}
	return ends
}

// estimateNeeded estimates the space that each file needs, and returns the lowest live record.
func (r *Compactor) estimateNeeded(files []logFile, snapshot segment.LSN) segment.LSN {
	lowest := r.store.estimateLive(files)
	disk, all := int64(0), int64(0)
	known, measured := make(map[segment.LSN]compactedFile), make(map[segment.LSN]measurement)
	for i := range files {
		f, live := &files[i], files[i].estimate
		if was, ok := r.files[f.first]; ok && was.last == f.last {
			known[f.first] = was
		}
		// An estimate of 0 does not change when the last message leaves.
		if m, ok := r.measured[f.first]; ok && m.last == f.last && m.estimate == f.estimate && m.estimate > 0 {
			measured[f.first], live = m, m.live
		}
		f.needed, f.suspicion = r.needed(f, live, snapshot), r.suspects[f.first]
		disk += f.size
		all += f.estimate
	}
	r.files, r.measured = known, measured
	r.mu.Lock()
	r.mu.stats.Disk, r.mu.stats.Needed = disk, all
	r.mu.Unlock()
	return lowest
}

// needed returns the disk space that a file needs for its live bytes. The header does not count, because merged files share one.
// Otherwise files with little more than a header would look fully live, and would pile up.
func (r *Compactor) needed(f *logFile, live int64, snapshot segment.LSN) int64 {
	was, ok := r.files[f.first]
	records := f.size - segment.HeaderSize
	switch {
	case !ok || was.last != f.last || f.hasDeadTopology(snapshot):
		return min(live, f.size)
	case was.needed == 0: // it holds no message
		return records
	}
	return int64(float64(records) * min(1, float64(live)/float64(was.needed)))
}

// pickMeasured returns the groups that are worth compacting according to the measured live bytes of all their files.
func (r *Compactor) pickMeasured(picker *filePicker, files []logFile) ([]fileGroup, error) {
	unmeasured := func(f logFile) bool { _, ok := r.measured[f.first]; return !ok }
	for {
		groups, final := picker.pick(files), true
		for _, v := range groups {
			group := within(files, v.from, v.to)
			if !slices.ContainsFunc(group, unmeasured) {
				continue
			}
			shares, err := r.store.measureLive(group)
			if err != nil {
				return nil, err
			}
			for i := range group {
				f, live := &group[i], bytesOf(shares[i])
				f.needed = r.needed(f, live, picker.snapshot)
				r.measured[f.first] = measurement{last: f.last, estimate: f.estimate, live: live}
			}
			final = false
		}
		if final {
			return groups, nil
		}
	}
}

// measureLive returns the queues' exact share of each of some neighbouring files. It holds a state lock for one index chunk at a time.
func (s *Store) measureLive(files []logFile) ([]index.Share, error) {
	ends, shares := endsOf(files), make([]index.Share, len(files))
	var levels []*index.Queue
	for _, h := range s.Hosts() {
		for q := range h.QueuesInTurn {
			levels = slices.AppendSeq(levels[:0], q.Levels())
			for _, level := range levels {
				for from := files[0].first; from != 0 && !q.Deleted(); {
					var err error
					if from, err = level.Measure(from, ends, shares); err != nil {
						s.MarkIndexDamaged(err)
						return nil, fmt.Errorf("virtual host %q: queue %q: %w", h.Name, q.Name, err)
					}
					if from != 0 {
						h.UnlockQuiet()
						runtime.Gosched()
						h.LockQueues()
					}
				}
			}
		}
	}
	return shares, nil
}

// skipIfAllLive reports whether the range of live is one old-generation file from which compaction would drop nothing. The file is then
// not picked again until messages have left it.
func (r *Compactor) skipIfAllLive(files []logFile, live *liveRecords) bool {
	s, group := r.store, within(files, live.from, live.to)
	if len(group) != 1 || !group[0].old || group[0].hasDeadTopology(s.Log.SnapshotLSN()) {
		return false
	}
	defer live.rewind()
	cursor := s.Log.Cursor(live.from)
	defer cursor.Close()
	var queues []segment.QueueID
	keeps := true
	check := func(record segment.Record) (err error) {
		if queues = queues[:0]; record.Kind() == segment.KindPublish {
			queues, err = cursor.Queues(queues)
		}
		_, keeps = live.filter(record, queues)
		return err
	}
	for cursor.LSN() < live.to && cursor.Next() && cursor.LSN() <= live.to {
		if err := cursor.Use(check); err != nil || !keeps {
			return false // the compaction meets the same error, and reports it
		}
	}
	if cursor.Err() != nil || cursor.Skipped() > 0 || live.missing() > 0 {
		return false
	}
	// Its records may still name queues that the messages have left, so it is no cleaner than before.
	asOf := max(live.to, r.files[live.from].asOf)
	r.files[live.from] = compactedFile{last: live.to, asOf: asOf, needed: live.needed}
	return true
}
