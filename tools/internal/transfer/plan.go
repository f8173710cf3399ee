package transfer

import (
	"cmp"
	"time"

	"github.com/millrace-mq/millrace/internal/cold"
	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/internal/message/copies"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/archive"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
	"github.com/millrace-mq/millrace/tools/render"
	"github.com/millrace-mq/millrace/tools/republish"
)

// sendAtOnce is the most planned messages in one frame.
const sendAtOnce = 1024

// planListing is the state of a [Plan].
type planListing struct {
	job     *logscan.Job
	source  *logSource
	planner *planner
	show    int

	order    dueOrder
	skipped  skippedCopies
	present  *copies.Set // with Missing, the destination's messages; nil before the first message
	fragment cold.Object // the last one that was listed
	listed   []logquery.PlannedMessage
}

// Plan sends the messages of a replay through the API, in order. It also prints the oldest [logquery.Query.Top] as 'log cat --json' does.
func Plan(j *logscan.Job) error {
	if j.Replay.Now != 0 {
		j.Now = time.UnixMilli(j.Replay.Now)
	}
	// The API never sends messages as they were published.
	config := &republish.Config{Route: republish.Route{Exchange: new(""), Queue: j.Replay.ToQueue}}
	l := &planListing{job: j, source: newLogSource(j), planner: newPlanner(config), show: j.Top}
	l.planner.toOrigin, l.source.countsUntold = j.Replay.ToOrigin, true
	if err := l.source.check(); err != nil {
		return err
	}
	return cmp.Or(l.send(), l.source.finish())
}

func (l *planListing) send() error {
	if err := l.source.each(l.job.Ctx, l.add); err != nil {
		return err
	}
	end := &logquery.Planned{Letters: l.skipped.letters, Moved: l.skipped.moved, Gap: l.source.gap, Undecoded: undecodedOf(l.source)}
	end.Untold = l.source.filter.Untold().Messages
	if held := l.source.found; held != nil {
		end.Time = display.Time(held.time)
	}
	return cmp.Or(l.order.flush(), l.flush(), l.job.Emit(logquery.Frame{Planned: end}))
}

// add plans the message at which the source's reader stands.
func (l *planListing) add(m *archive.Message) (err error) {
	if uint64(m.LSN) < l.job.Replay.Created {
		return nil
	}
	if !l.planner.add(m) {
		l.skipped.add(m)
		return nil
	}
	if l.job.Replay.Missing && l.present == nil {
		l.present, err = l.findPresent(m.LSN)
	}
	if err != nil || l.job.Replay.Missing && l.present.Has(m.LSN) {
		return err
	}
	if err := cmp.Or(l.showCurrent(), l.listFragment(), l.order.advance(m)); err != nil {
		return err
	}
	publish, _ := l.source.reader.Record().Publish() // the source has read it
	send := logquery.PlannedMessage{LSN: uint64(m.LSN), Size: int64(len(m.Body))}
	_, send.Offset = publish.StreamOffsets().First()
	if len(m.Released) == 0 || len(m.Released) < len(m.Queues) {
		send.Due = max(publish.Due(), m.Due.UnixMilli())
	}
	if m.Ready.IsZero() {
		return l.list(send)
	}
	l.order.postpone(m, func() error { return l.list(send) })
	return nil
}

func (l *planListing) list(m logquery.PlannedMessage) error {
	if l.listed = append(l.listed, m); len(l.listed) < sendAtOnce {
		return nil
	}
	return l.flush()
}

func (l *planListing) flush() error {
	f := logquery.Frame{Send: l.listed}
	l.listed = nil
	return l.job.Emit(f)
}

// listFragment names the fragment of the current message, if that is cold and the first of it.
func (l *planListing) listFragment() error {
	r := l.source.reader
	if len(r.InCold) == 0 || r.ColdObject() == l.fragment {
		return nil
	}
	l.fragment = r.ColdObject()
	return cmp.Or(l.flush(), l.job.Emit(logquery.Frame{Fragment: l.fragment.Name()}))
}

func (l *planListing) showCurrent() error {
	if l.show <= 0 {
		return nil
	}
	l.show--
	r := l.source.reader
	formats, _ := l.source.selected.Decoding.Load() // the source has checked it
	return render.New(l.job.Out, render.Config{Decode: formats != nil, Formats: formats, Format: render.JSON, Names: r}).Write(render.Entry{Record: r.Record(), Time: r.Time, Queues: r.Queues})
}

// findPresent returns the messages that the destination has now, as originals or as copies. first is the first selected record.
func (l *planListing) findPresent(first segment.LSN) (*copies.Set, error) {
	job := *l.job
	job.Query = &logquery.Query{Scope: job.Scope, Held: true, VHosts: job.VHosts, Queues: []string{job.Replay.ToQueue}}
	s := newLogSource(&job)
	if err := s.open(); err != nil {
		return nil, cmp.Or(err, s.finish())
	}
	var links copies.Links
	present, held := copies.NewSet(&links), s.found.all
	if !held.IsEmpty() {
		s.reader.Begin(min(first, segment.LSN(held.Minimum())))
		for s.reader.Next() {
			if r := s.reader.Record(); r.Kind() == segment.KindPublish {
				links.Add(r.LSN(), logscan.OriginalOf(r))
			}
		}
		present.AddAll(held)
	}
	return present, cmp.Or(s.reader.Interrupted(), s.finish())
}
