package inspect

import (
	"cmp"
	"slices"
	"time"

	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
	"github.com/millrace-mq/millrace/tools/internal/search"
	"github.com/millrace-mq/millrace/tools/selection"
	"github.com/millrace-mq/millrace/wal"
)

// searcher searches the files of a log from the newest to the oldest. It reads each file forwards, which suits the disk and the
// compressed blocks of compacted files, in up to three passes:
//
//   - scan tests the term on every message, on all cores. It ignores the topology, which is slow to decode if there are many queues.
//   - choose reads the candidates again, with their file's topology, to apply the filter and find names.
//   - show reads the chosen messages, newest first. Until then only their record numbers and names are held in memory.
type searcher struct {
	log       *logscan.Reader
	term      *search.Term
	filter    *selection.Filter
	limit     uint64 // 0 is none. A search resumes at a record, so it shows all matches in its last one.
	bundles   message.Unbundler
	published *roaring64.Bitmap // the records of the wanted publisher; nil is any
	emit      logquery.Emit

	sieves    []wal.Sieve
	termSieve wal.Sieve
	end       segment.LSN       // of the filter's range
	queues    []segment.QueueID // scratch

	found, searched uint64
	next            segment.LSN // all newer records are done; 0 if the search is complete
	reached         time.Time   // about when that record was written
	done, total     int64       // bytes of records
	reported        time.Time
}

// progressBytes is how much is scanned between two checks of the clock and of Ctrl-C.
const progressBytes = 64 << 10

func (s *searcher) run() error {
	start, coldEnd := s.filter.Start(s.log.Log.Find), s.log.ColdEnd()
	from := max(start, coldEnd+1)
	scan := logscan.Scan{
		Reader: s.log, Filter: s.filter, Known: s.log.Topology, Only: s.published,
		NewTerm: func() logscan.Term { return s.term.Clone() },
	}
	s.sieves, s.termSieve, s.end = scan.Sieves(from), scan.TermSieve(), s.filter.End(s.log.Log.Find, s.log.Log.Last())
	files := slices.DeleteFunc(s.log.Log.Files(), func(f wal.SegmentInfo) bool {
		return f.Last < from || s.filter.Past(f.Base, f.MinTime)
	})
	s.total = s.log.ColdBytes()
	for _, file := range files {
		s.total += logscan.RecordBytes(file)
	}
	for i, file := range slices.Backward(files) {
		s.next, s.reached = file.Last, cmp.Or(s.log.File(file.Last).MaxTime, file.MaxTime) // a backup learns its times as it is read
		doneAfter := s.done + logscan.RecordBytes(file)
		found, err := s.scan(max(from, file.Base), file.Last, doneAfter)
		if err != nil {
			return err
		}
		s.done = doneAfter
		hits, more, err := s.choose(file, found)
		if err != nil {
			return err
		}
		if ended, err := s.showAll(hits, more, i > 0 || coldEnd != 0); ended || err != nil {
			return err
		}
	}
	if coldEnd != 0 {
		return s.runCold(start, coldEnd)
	}
	s.next = 0
	return nil
}

// showAll shows the hits of a file, newest first, and reports whether that ends the search. more says that the limit has cut off others,
// and hasOlder that there is more to search.
func (s *searcher) showAll(hits []searchHit, more, hasOlder bool) (ended bool, _ error) {
	if len(hits) > 0 { // a merge of several logs may stop at any result, and then needs the count that includes it
		if err := s.emitProgress(); err != nil {
			return true, err
		}
	}
	for _, hit := range slices.Backward(hits) {
		if s.limit > 0 && s.found >= s.limit {
			return true, nil
		}
		if err := s.show(hit); err != nil {
			return true, err
		}
	}
	if more {
		s.next = hits[0].lsn - 1
	}
	return more || s.filter.Done() || s.limit > 0 && s.found >= s.limit && hasOlder, nil
}

// report passes on the progress if that is due, and returns an error if the search must stop.
func (s *searcher) report() error {
	if err := s.log.Interrupted(); err != nil || time.Since(s.reported) < progressEvery {
		return err
	}
	return s.emitProgress()
}

func (s *searcher) emitProgress() error {
	defer func() { s.reported = time.Now() }() // emit waits while other groups are searched
	return s.emit(logquery.Frame{Progress: &logquery.Progress{
		Kind: "progress", Percent: 100 * s.done / max(s.total, 1), Searched: s.searched, Next: uint64(s.next), Time: display.Time(s.reached),
		Done: s.done, Total: s.total,
	}})
}

// candidates are the records of a file that may match, in ascending order.
type candidates struct {
	lsns   []segment.LSN
	passed []bool // for each: see [selection.Filter.MatchTested]
}

// scan returns the messages in a range that contain the term, and may pass the filter. Progress does not go beyond doneAfter.
func (s *searcher) scan(from, to segment.LSN, doneAfter int64) (found candidates, err error) {
	cursor := s.log.Log.Cursor(from)
	defer cursor.Close()
	cursor.Sift(min(to, s.end), s.sieves...)
	for unreported := int64(progressBytes); ; {
		if unreported >= progressBytes {
			if err := s.report(); err != nil {
				return found, err
			}
			unreported = 0
		}
		more := cursor.Next()
		s.searched += cursor.Dropped().Messages
		if !more || cursor.LSN() > to || s.filter.Bounded() && s.filter.Past(cursor.LSN(), cursor.Time()) {
			break
		}
		read := cursor.Dropped().Bytes + int64(len(cursor.Record()))
		s.done, unreported = min(s.done+read, doneAfter), unreported+read
		v := s.verdict(cursor)
		s.searched += uint64(v.Messages)
		if !v.Drop {
			found.lsns, found.passed = append(found.lsns, cursor.LSN()), append(found.passed, v.Matches)
		}
	}
	return found, cmp.Or(s.log.Interrupted(), cursor.Err())
}

// verdict tests a cursor's record, unless a worker has.
func (s *searcher) verdict(cursor *wal.Cursor) wal.Verdict {
	if v := cursor.Verdict(); v.Tested {
		return v
	}
	if cursor.Record().Kind() != segment.KindPublish {
		return wal.Verdict{Drop: true}
	}
	var err error
	if s.queues, err = cursor.Queues(s.queues[:0]); err != nil && s.log.Restricted() {
		return wal.Verdict{Drop: true}
	}
	return s.termSieve.Test(cursor.Record(), s.queues)
}

// choose returns the newest candidates that pass the filter, oldest first, and whether the limit has cut off others.
func (s *searcher) choose(file wal.SegmentInfo, found candidates) (hits []searchHit, more bool, err error) {
	if len(found.lsns) == 0 {
		return nil, false, nil
	}
	reader, last := s.log, found.lsns[len(found.lsns)-1]
	if file.MessagesOnly { // its names come from a later file
		reader.BeginAt(file.Base)
	} else {
		reader.Begin(found.lsns[0]) // in a backup, file may span several
	}
	reader.SkimTo(file, found.lsns)
	var offsets []uint64
	oldest := 0 // once hits is full, it is a ring
	for !s.filter.Done() && reader.Next() && reader.LSN() <= last {
		if reader.CheckDue() {
			if err := s.report(); err != nil {
				return nil, false, err
			}
		}
		i, isCandidate := slices.BinarySearch(found.lsns, reader.LSN())
		if !isCandidate || reader.IsInternal() {
			continue
		}
		if offsets = s.appendMatches(offsets[:0], found.passed[i]); len(offsets) == 0 {
			continue
		}
		if s.limit == 0 || uint64(len(hits)) < s.limit-s.found {
			hits = append(hits, searchHit{})
			s.describe(&hits[len(hits)-1], offsets)
			continue
		}
		s.describe(&hits[oldest], offsets)
		oldest, more = (oldest+1)%len(hits), true
	}
	if s.filter.Done() { // newer matches of this file are unknown
		return nil, false, reader.Interrupted()
	}
	return slices.Concat(hits[oldest:], hits[:oldest]), more, cmp.Or(reader.Interrupted(), reader.Err())
}

// appendMatches appends an offset for each message of the current candidate that has the term and passes the filter.
func (s *searcher) appendMatches(offsets []uint64, passed bool) []uint64 {
	reader := s.log
	single := !reader.Record().IsBundle()
	if err := s.bundles.Each(reader.Record(), func(r segment.Record) bool {
		p, _ := r.Publish()
		hasTerm := passed || s.term.In(&p, r.Flags())
		switch {
		case !hasTerm && s.term.Failure() != "":
			s.countUndecoded(r)
		case !hasTerm && !single: // in a single message, scan may have found it in a part that was cleaned since
		case s.filter.MatchTested(r, reader.Time, reader.Queues, passed):
			_, offset := p.StreamOffsets().First()
			offsets = append(offsets, offset)
		}
		return true
	}); err != nil {
		reader.Fault(err)
	}
	return offsets
}

// countUndecoded counts a selected message whose body the term could not decode, unless the filter does.
func (s *searcher) countUndecoded(r segment.Record) {
	before := s.filter.Undecoded().Bodies
	if s.filter.Match(r, s.log.Time, s.log.Queues) && s.filter.Undecoded().Bodies == before {
		s.filter.CountUndecoded(r.LSN(), s.term.Failure())
	}
}

// describe notes the position and names of the current record.
func (s *searcher) describe(hit *searchHit, offsets []uint64) {
	reader := s.log
	hit.lsn, hit.when, hit.queues, hit.queueIDs = reader.LSN(), reader.Time, hit.queues[:0], hit.queueIDs[:0]
	hit.vhost, _ = reader.VHostName(reader.Record().VHost())
	hit.retained, hit.offsets = false, append(hit.offsets[:0], offsets...)
	for _, id := range reader.Queues {
		if q := reader.Topology.Queue(id); q != nil && q.HoldsClientState() {
			hit.retained = true
			continue
		}
		name, known := reader.QueueName(id)
		if !known {
			name = "#" + name
		}
		hit.queues, hit.queueIDs = append(hit.queues, name), append(hit.queueIDs, uint64(id))
	}
}

// show prints the matches in a record, unless the broker has removed it from the log in the meantime.
func (s *searcher) show(hit searchHit) error {
	stored := hit.record
	if stored == nil {
		cursor := s.log.Log.Cursor(hit.lsn)
		defer cursor.Close()
		if !cursor.Next() || cursor.LSN() != hit.lsn {
			return cursor.Err()
		}
		stored = cursor.Record()
	}
	for _, q := range s.log.RestoresOf(stored, s.filter) {
		if !slices.Contains(hit.queues, q.Name) { // the undo of a deletion makes a new queue with the same name
			hit.queues, hit.queueIDs = append(hit.queues, q.Name), append(hit.queueIDs, uint64(q.ID))
		}
	}
	for i, offset := range slices.Backward(hit.offsets) {
		var line *logquery.Hit
		record, err := s.log.MessageAt(stored, &offset)
		if err == nil {
			line, err = newHit(hit, record, s.term, s.log.Restricted())
		}
		if err != nil {
			s.log.Fault(err)
			continue
		}
		line.VHostDeleted, line.More = s.log.Former.Count(record, hit.vhost), i > 0
		s.found, s.next = s.found+1, hit.lsn-1
		if err := cmp.Or(s.log.Interrupted(), s.emit(logquery.Frame{Hit: line})); err != nil {
			return err
		}
	}
	return nil
}
