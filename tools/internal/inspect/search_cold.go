package inspect

import (
	"bytes"
	"cmp"
	"time"

	"github.com/millrace-mq/millrace/segment"
)

// runCold searches the records up to last, for which it needs the cold parts of streams. It takes windows from the newest to the oldest,
// and reads each forwards, once. start is the log's first selected record.
func (s *searcher) runCold(start, last segment.LSN) error {
	s.reached = cmp.Or(s.reached, time.Now())
	for last > 0 {
		window, hasCold := s.log.ColdWindow(last)
		if !hasCold { // the log may have older messages, of other queues
			window = segment.Range{From: max(start, s.log.Log.First()), To: last}
		}
		if file := s.log.File(last); file.Base > window.From { // bounds the hits
			window.From, hasCold = file.Base, true
		}
		if err := s.log.Interrupted(); err != nil {
			return err
		} else if window.From > last {
			break
		}
		s.next = last
		hits, more, err := s.chooseIn(window)
		if err != nil {
			return err
		}
		if ended, err := s.showAll(hits, more, hasCold); ended || err != nil {
			return err
		}
		if last = window.From - 1; !hasCold {
			break
		}
	}
	s.next = 0
	return nil
}

// chooseIn is scan and choose for a window.
func (s *searcher) chooseIn(window segment.Range) (hits []searchHit, more bool, _ error) {
	reader := s.log
	first := max(window.From, reader.Log.First())
	if file := reader.File(first); file.MessagesOnly { // its names come from a later file
		reader.BeginAt(file.Base)
	} else {
		reader.Begin(first)
	}
	reader.MergeCold(window)
	var offsets []uint64
	for !s.filter.Done() && reader.Next() && reader.LSN() <= window.To && !s.filter.Past(reader.LSN(), reader.Time) {
		if err := s.report(); err != nil {
			return nil, false, err
		}
		r := reader.Record()
		if r.Kind() != segment.KindPublish || r.LSN() < window.From || reader.Hidden() || s.filter.Before(r.LSN(), reader.Time) {
			continue
		}
		v := s.termSieve.Test(r, reader.Queues)
		s.searched, s.done = s.searched+uint64(v.Messages), min(s.done+int64(len(r)), s.total)
		if v.Drop || reader.IsInternal() {
			continue
		}
		if offsets = s.appendMatches(offsets[:0], false); len(offsets) == 0 {
			continue
		}
		hit := searchHit{record: bytes.Clone(r)}
		s.describe(&hit, offsets)
		if len(reader.InCold) > 0 {
			hit.coldStream, _ = reader.QueueName(reader.InCold[0])
		}
		if hits = append(hits, hit); s.limit > 0 && uint64(len(hits)) > s.limit-s.found {
			hits, more = hits[1:], true
		}
	}
	if s.filter.Done() { // newer matches of this window are unknown
		return nil, false, reader.Interrupted()
	}
	return hits, more, cmp.Or(reader.Interrupted(), reader.Err())
}
