package admin

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"math"
	"strings"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/admin/plan"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rules/triage"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/wal"
)

const defaultPage = 20

func listMessages(r *request) (any, error) {
	s, b, err := r.newScan("from", "count", "truncate")
	if err != nil {
		return nil, err
	}
	count, truncate := b.number("count", defaultPage), b.size("truncate", -1)
	if count < 1 || count > maxGot {
		b.wrong("count", fmt.Sprintf("a number from 1 to %d", maxGot))
	}
	var from match
	if _, err := fmt.Sscanf(cmp.Or(b.text("from"), "1")+".0", "%d.%d", &from.lsn, &from.place); err != nil {
		b.wrong("from", "a record number as text, or the field next of the page before")
	}
	s.within.From = max(s.within.From, from.lsn)
	s.work = func() error { return s.send(from, int(count), truncate) }
	return s, b.fault
}

func downloadMessages(r *request) (any, error) {
	s, b, err := r.newScan()
	if err != nil {
		return nil, err
	}
	s.work = func() error {
		s.quiet = true
		err := s.send(match{}, math.MaxInt, -1)
		if s.line.Gone = max(len(s.records)-s.line.Scanned, 0); s.line.Matched > 0 {
			s.client.LogRemoval(state.RemovalNote{How: schema.Downloaded, Name: s.queue.Name, Count: s.line.Matched})
		}
		return err
	}
	return s, b.fault
}

// send writes up to count messages, one to a line.
func (s *queueScan) send(from match, count int, truncate int64) error {
	f := &fetch{r: s.r, truncate: truncate, inLines: true, out: bufio.NewWriterSize(s.out, 32<<10)}
	if !s.quiet { // a download has only the stored bytes
		f.formats, f.decodes = s.formats, true
	}
	return s.each(func(found []match) error {
		for _, m := range found {
			if m.lsn == from.lsn && m.place < from.place {
				continue
			}
			if f.written == count {
				s.stopped = true
				s.line.Next = strings.TrimSuffix(fmt.Sprintf("%d.%d", m.lsn, m.place), ".0")
				break
			}
			err := s.sendOne(f, m)
			if s.line.Matched = f.written; err != nil && !errors.Is(err, wal.ErrGone) {
				return cmp.Or(s.r.readError(m.lsn, err), f.out.Flush())
			}
		}
		return f.out.Flush()
	})
}

func (s *queueScan) sendOne(f *fetch, m match) error {
	if err := s.client.MayUse(access.Read, access.Queue(s.queue.Name)); err != nil {
		return err
	}
	o := object{"kind": "message", "record": m.lsn, "time": timeText(m.time), "cause": m.Cause, "source": m.Source}
	o["ready"] = s.client.VHost().IsReady(s.queue, m.lsn)
	defer s.view.Release()
	s.view.Preload([]segment.LSN{m.lsn}) // finds what the scan has read, and reads nothing around it
	return s.view.Read(m.lsn, func(record segment.Record) (err error) {
		if record.IsBundle() {
			if record, o["offset"], err = unbundle(&s.bundles, record, func(first uint64) uint64 { return first + uint64(m.place) }); err != nil {
				return err
			}
		}
		if err := s.addImportFields(o, record, f.truncate); err != nil {
			return err
		}
		return cmp.Or(f.writeMessage(record, &queue.Delivery{}, o), f.out.WriteByte('\n'))
	})
}

func groupMessages(r *request) (any, error) {
	s, b, err := r.newScan()
	if err != nil {
		return nil, err
	}
	s.work = s.group
	return s, b.fault
}

// group counts the chosen messages. For a dry run it leaves out those that an action could not take.
func (s *queueScan) group() error {
	var groups triage.Groups
	err := s.each(func(found []match) error {
		for _, m := range found {
			if s.line.DryRun && !s.client.VHost().IsReady(s.queue, m.lsn) {
				s.line.Gone++
				continue
			}
			s.line.Matched++
			s.noteFirst(m.lsn)
			groups.Add(m.Key, m.time, "")
		}
		return nil
	})
	s.countMissing()
	s.setGroups(&groups)
	return err
}

func (s *queueScan) setGroups(groups *triage.Groups) {
	s.line.Ungrouped = groups.Ungrouped
	for _, g := range groups.Sorted() {
		s.line.Groups = append(s.line.Groups, api.MessageGroup{
			Cause: g.Cause, Source: g.Source, Value: g.Value, Messages: g.Messages, First: timeText(g.First), Last: timeText(g.Last),
			Stays: g.Stays, Left: g.Left,
		})
	}
}

// scanner reads a request that acts on the chosen messages of a queue.
type scanner func(*request) (*queueScan, *body, describer, error)

// describer adds the steps of a scan that has ended. cut says that it has failed.
type describer func(p *plan.Plan, cut bool)

func scanHandler(read scanner) func(*request) (any, error) {
	return func(r *request) (any, error) {
		s, _, _, err := read(r)
		return s, err
	}
}

func scanAction(read scanner) action {
	return func(r *request, p *plan.Plan) error {
		s, b, describe, err := read(r)
		if err == nil {
			err = r.noteDryRun(p, s.line.DryRun)
		}
		if err != nil {
			return err
		}
		s.plan, s.line.DryRun, s.within.To = p, p.DryRun, min(s.within.To, p.UpTo)
		if err = s.run(r.Context()); err != nil && s.line.Done == 0 {
			return err
		} else if err != nil {
			s.fail(err)
		}
		p.Filters = b.filters("cause", "source", "header", "value", "text", "partial", "selector", "since", "until", "records", "up_to")
		r.undoOfMessages(p, true)
		p.Incomplete = err != nil
		describe(p, err != nil)
		r.skip(p, s.line.Gone, "skipped", "already consumed, unacked or waiting")
		if s.line.Near > 0 {
			p.Notef("Near matches that stay: %d. They have the text only inside a longer word or number; --partial takes them too.", s.line.Near)
		}
		for _, match := range s.line.NearMatches {
			p.Notef("Stays: %s", match)
		}
		for _, warning := range s.line.Warnings {
			p.Notef("Warning: %s.", warning)
		}
		r.sampleRecords(p, s.queue.Name, s.first)
		r.offerUndo(p, s.observation)
		return cmp.Or(err, p.SetAnswer(s.line))
	}
}

// addUnread adds the messages that a failed action has not got to, whether the filter would choose them or not.
func (s *queueScan) addUnread(p *plan.Plan) {
	s.r.leave(p, s.line.Total-s.line.Done-s.line.Left-s.line.Gone, leftInPlace, endedEarly+", or the filter does not choose them")
}

// noteFirst keeps a message as a sample of a dry run.
func (s *queueScan) noteFirst(lsn segment.LSN) {
	if s.line.DryRun && len(s.first) < plan.MaxSamples {
		s.first = append(s.first, lsn)
	}
}

// maxGrouped is the longest queue that the plan of a discard reads although it has no filter, to show the groups.
const maxGrouped = 10_000

func newDiscard(r *request) (*queueScan, *body, describer, error) {
	s, b, err := r.newScan("dry_run", "partial")
	if err != nil {
		return nil, nil, nil, err
	}
	s.line.DryRun, s.work = b.flag("dry_run", false), s.discard
	return s, b, func(p *plan.Plan, cut bool) {
		n := s.line.Done
		if p.DryRun {
			n = s.line.Matched
		}
		p.Title = fmt.Sprintf("Discard messages of queue %q", s.queue.Name)
		p.Add(r.messageStep(api.Loses, n, "discarded", s.queue.Name, fmt.Sprint(s.queue.ID)))
		r.leave(p, s.unplanned(), leftInPlace, broker.Unplanned)
		if cut {
			s.addUnread(p)
		}
		r.offerRest(p, b, object{"up_to": s.within.To})
	}, b.fault
}

func (s *queueScan) discard() error {
	t, err := s.client.session.Discarding(s.queue.Name)
	switch {
	case err != nil:
		return err
	case s.line.DryRun && s.plan != nil && s.line.Total > maxGrouped && s.records == nil && s.filter.ChoosesAll():
		s.line.Matched, err = s.client.VHost().CountReady(s.queue, s.within.To)
		s.first = s.client.VHost().FirstReady(s.queue, s.within.To, plan.MaxSamples)
		return err
	case s.line.DryRun:
		return s.group()
	}
	if err = s.each(func(found []match) error { return s.act(t, found) }); err == nil {
		s.countMissing()
	}
	return err
}

// act gives messages to t, and counts the result.
func (s *queueScan) act(t broker.Triage, found []match) error {
	lsns := make([]segment.LSN, len(found))
	for i := range found {
		lsns[i] = found[i].lsn
	}
	err := t.Take(lsns)
	l := &s.line
	result, undo := t.Result() // these counts rely on the sync for which Take has waited
	l.Matched, l.Done, l.Gone, l.Left = l.Matched+len(found), result.Moved, result.Gone, result.Unrouted+result.Refused+result.HeldBack
	l.Full, l.Overflowed, l.Undo = result.Full, result.Overflowed, uint64(undo)
	return err
}

// countMissing counts the named records that a complete scan has not found.
func (s *queueScan) countMissing() {
	if !s.stopped {
		s.line.Gone += max(len(s.records)-s.line.Scanned, 0)
	}
}
