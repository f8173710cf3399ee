package logscan

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/cold"
	"github.com/millrace-mq/millrace/internal/erasure"
	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/selection"
)

// lastRecord is a record number that no log reaches.
const lastRecord = segment.LSN(math.MaxInt64)

// ColdChoice says of which streams a reader reads the cold parts.
type ColdChoice struct {
	// Selected names the streams, and Filter has their range.
	Selected *logquery.Selection
	Filter   *selection.Filter
	// All chooses every stream if Selected names no queue. It includes the messages that the undo of a policy can bring back.
	All bool
	// Held replaces the names, unless it is nil. The reader then marks the cold messages that these queues had at the record At: see
	// [Reader.InCold].
	Held []*history.Queue
	At   segment.LSN
	// Failed gets the error of a stream whose other cold messages are then left out. If it is nil, the error ends the command.
	Failed func(error)
}

// coldParts is a reader's knowledge of the chosen cold parts.
type coldParts struct {
	ColdChoice
	store   cold.Store // nil if the cold parts are left out
	opened  bool
	streams []*coldStream     // those with messages that the reader needs
	names   *history.Topology // the newest; nil if no stream was looked for
	erased  *erasure.Set      // as of names
	asOf    segment.LSN       // the log's last record when streams was set
	err     error
	merge   *coldMerge // nil unless Next yields cold messages
}

// IncludeCold chooses cold parts for [Scan], [Reader.MergeCold] and [Reader.Gap]. It downloads nothing, and the reader stays where it is.
func (r *Reader) IncludeCold(choice ColdChoice) error {
	if len(choice.Selected.Queues) == 0 && !choice.All {
		return nil
	}
	r.cold = &coldParts{ColdChoice: choice}
	r.cold.choose(r)
	return r.cold.err
}

// WidenCold chooses all streams from now on, and all their messages since a time, if IncludeCold has chosen any. since may be zero.
func (r *Reader) WidenCold(since time.Time) (err error) {
	if p := r.cold; p != nil {
		r.endMerge()
		if p.Selected = new(logquery.Selection); !since.IsZero() {
			p.Selected.From = since.UTC().Format(time.RFC3339Nano)
		}
		if p.Filter, err = r.Filter(p.Selected); err == nil {
			p.choose(r)
		}
	}
	return err
}

// choose finds the streams whose cold messages are needed. The log's complete history needs no download.
func (p *coldParts) choose(r *Reader) {
	p.asOf, p.streams = r.Log.Last(), nil
	complete := r.completeEdge()
	if p.Held == nil && !r.Restricted() && gapBefore(p.Filter, complete) == nil {
		return
	}
	p.names = r.newestTopology()
	if r.job.Backup != nil && p.mayHaveStream() { // its log may end with the range, before the messages have left the disks
		if newest, err := r.job.NewestInBackup(); newest != nil && err == nil {
			p.names = newest.Topology
		}
	}
	for _, q := range p.chosen(r) {
		s := &coldStream{Queue: q, last: min(q.Cold.Local.Record, complete.Record-1)}
		if p.Held != nil {
			s.last = min(q.Cold.Local.Record, p.At)
		} else if r.Restricted() { // older records do not name the stream, so the log hides them
			s.last = max(s.last, min(q.Cold.Local.Record, segment.LSN(q.ID)))
		}
		if hasColdIn(q, p.Filter, s.last) {
			p.streams = append(p.streams, s)
		}
	}
	if len(p.streams) == 0 {
		return
	}
	var err error
	if p.erased, err = p.names.Erased(); err != nil {
		p.err = cmp.Or(p.err, err)
	} else if !p.opened {
		p.open(r)
	}
}

// mayHaveStream reports false if all selected names are known, and none is a stream's.
func (p *coldParts) mayHaveStream() bool {
	others := make(map[string]bool)
	for q := range p.names.Queues() {
		if q.Stream && slices.Contains(p.Selected.Queues, q.Name) {
			return true
		}
		others[q.Name] = true
	}
	return slices.ContainsFunc(p.Selected.Queues, func(name string) bool { return !others[name] })
}

func (p *coldParts) open(r *Reader) {
	var err error
	p.opened = true
	switch p.store, err = r.openCold(); {
	case errors.Is(err, errNoTarget) && p.Failed == nil: // the gap says that they are left out
		r.job.Warn(logquery.Skipped, "warning: %s", err)
	case err != nil:
		p.fail(r, p.streams[0], err)
	}
}

// chosen returns the chosen streams that have a cold part.
func (p *coldParts) chosen(r *Reader) (streams []*history.Queue) {
	if p.Held == nil {
		if streams = r.coldStreamsOf(p.names, p.Selected); p.All {
			return p.names.WithLimited(streams, r.isAmong(p.Selected), r.payloadOf)
		}
		return streams
	}
	for _, q := range p.Held {
		then := *q
		if now := p.names.Queue(q.ID); now != nil && now.Cold != nil { // messages may have left the disks since
			switch messages, _ := q.Cold.Size(); {
			case messages == 0:
				then.Cold = now.Cold
			case now.Cold.Undos != q.Cold.Undos:
				then.Cold = now.Cold.Since(q.Cold).With(&cold.Part{First: q.Cold.First, Undos: now.Cold.Undos})
			default:
				then.Cold = q.Cold.With(&cold.Part{Local: now.Cold.Local, Runs: now.Cold.Runs, Undos: now.Cold.Undos})
			}
		}
		if then.Cold != nil {
			p.names.AddStream(q)
			streams = append(streams, &then)
		}
	}
	return streams
}

// coldStreamsOf returns the streams with a cold part that a selection names, or all if it names none. It includes the deleted ones that an
// undo can bring back.
func (r *Reader) coldStreamsOf(t *history.Topology, selected *logquery.Selection) (streams []*history.Queue) {
	isSelected := r.isAmong(selected)
	if r.job.Backup == nil || len(selected.Queues) > 0 { // a backup would fetch a file for each deletion
		t.AddDeletedColdParts(isSelected, r.payloadOf)
	}
	owners := make(map[string]bool) // of the runs; an undo passes them on to a new queue
	for _, q := range slices.Backward(slices.Collect(t.Queues())) {
		if run := q.Cold.Last(); run == nil || owners[run.Folder] || !isSelected(q) {
			continue
		}
		for _, run := range q.Cold.Runs {
			owners[run.Folder] = true
		}
		streams = append(streams, q)
	}
	return streams
}

// isAmong returns a function that reports whether a selection includes a queue, and the user may read it.
func (r *Reader) isAmong(selected *logquery.Selection) func(*history.Queue) bool {
	return func(q *history.Queue) bool {
		return r.MayRead(q.ID) && (len(selected.Queues) == 0 || slices.Contains(selected.Queues, q.Name)) &&
			(len(selected.VHosts) == 0 || slices.Contains(selected.VHosts, q.Host))
	}
}

// hasColdIn reports whether a stream may have cold messages in a filter's range, up to a record. The filter may be nil.
func hasColdIn(q *history.Queue, filter *selection.Filter, last segment.LSN) bool {
	if messages, _ := q.Cold.Size(); messages == 0 {
		return false
	}
	first, last := q.Cold.Start(), min(last, q.Cold.Local.Record)
	return first.Record < last && (filter == nil ||
		!filter.Before(last, time.UnixMilli(q.Cold.Last().End.Time)) && !filter.Past(first.Record+1, time.UnixMilli(first.Time)))
}

// fail notes that a stream's cold part cannot be read.
func (p *coldParts) fail(r *Reader, s *coldStream, err error) {
	if r.Restricted() { // the details name the target
		err = errors.New("an administrator can see the details")
	}
	err = fmt.Errorf("the cold part of stream %s cannot be read: %s", display.Name(s.Name), err.Error())
	if p.Failed != nil {
		p.Failed(err)
	} else {
		p.err = cmp.Or(p.err, err)
	}
}

// ColdEnd returns the last record that may have to come from a cold part, or 0.
func (r *Reader) ColdEnd() (last segment.LSN) {
	if p := r.cold; p != nil && p.store != nil {
		for _, s := range p.streams {
			last = max(last, s.last)
		}
	}
	return last
}

// ColdBytes returns the size of the cold parts that the reader may have to download.
func (r *Reader) ColdBytes() (total int64) {
	if r.ColdEnd() != 0 {
		for _, s := range r.cold.streams {
			_, bytes := s.Cold.Size()
			total += bytes
		}
	}
	return total
}

// ColdWindow returns the newest records up to last in which each stream has a few fragments, for a caller that reads backwards. ok is
// false if the range has no more cold messages, and after an error: see [Reader.Interrupted].
func (r *Reader) ColdWindow(last segment.LSN) (window segment.Range, ok bool) {
	p := r.cold
	for _, s := range p.streams {
		first, err := s.windowStart(r.job.Ctx, p, last)
		if err != nil {
			p.fail(r, s, err)
			return window, false
		}
		window.From = max(window.From, first)
	}
	return segment.Range{From: window.From, To: last}, window.From != 0
}

// ColdStreamsAround returns the streams whose cold parts may have a record now.
func (r *Reader) ColdStreamsAround(lsn segment.LSN) []*history.Queue {
	return slices.DeleteFunc(r.coldStreamsOf(r.newestTopology(), new(logquery.Selection)), func(q *history.Queue) bool { return !q.SpansCold(lsn) })
}
