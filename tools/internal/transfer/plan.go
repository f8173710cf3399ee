package transfer

import (
	"bufio"
	"cmp"
	"encoding/json"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/cold"
	"github.com/millrace-mq/millrace/internal/message/copies"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/archive"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
	"github.com/millrace-mq/millrace/tools/render"
	"github.com/millrace-mq/millrace/tools/republish"
	"github.com/millrace-mq/millrace/tools/selection"
)

// planListing holds the flags and the state of 'millrace log plan'.
type planListing struct {
	source  logSource
	planner *planner
	created uint64
	missing bool
	show    int

	order    dueOrder
	skipped  skippedCopies
	present  *copies.Set // with missing, the destination's messages; nil before the first message
	fragment cold.Object // the last one that was listed
	out      *bufio.Writer
	lines    *json.Encoder
}

// PlanCommand is the hidden command 'millrace log plan', from which the API learns what to replay. [api.PlanLine] describes its output.
func PlanCommand() *cobra.Command {
	c := &cobra.Command{
		Use:     "plan",
		Short:   "list the records that a replay through the API sends, in order",
		Example: "\n  millrace log plan --vhost / --queue orders --to-queue orders",
		Hidden:  true,
	}
	config := &republish.Config{Route: republish.Route{Exchange: new("")}} // the API never sends messages as they were published
	l := &planListing{source: logSource{command: c}, planner: newPlanner(config)}
	data, selected, f := logscan.DataFlag(c), logscan.SelectionFlags(c), c.Flags()
	logscan.JSONFlag(c) // there is no other format
	heldFlags(c, &l.source)
	f.StringVar(&config.Route.Queue, "to-queue", "", "the messages go to the queue with this `name`, and not to an exchange")
	f.BoolVar(&l.planner.toOrigin, "to-origin", false, "dead letters go to the queue that dead-lettered them")
	f.BoolVar(&l.missing, "missing", false, "skip the messages that --to-queue has now")
	f.Uint64Var(&l.created, "created", 0, "skip the messages before this `record`, which created the virtual host")
	f.IntVar(&l.show, "show", 0, "also print this many messages as 'millrace log cat' does")
	c.RunE = func(c *cobra.Command, _ []string) error {
		l.source.data, l.source.selected, l.source.now = *data, *selected, time.Now()
		if err := l.source.check(); err != nil {
			return err
		}
		return cmp.Or(l.print(c), l.source.finish())
	}
	return c
}

func (l *planListing) print(c *cobra.Command) error {
	l.out = bufio.NewWriterSize(c.OutOrStdout(), 64<<10)
	l.lines = json.NewEncoder(l.out)
	if err := l.source.each(c.Context(), l.add); err != nil {
		return err
	}
	end := api.PlanLine{Kind: "end", Letters: l.skipped.letters, Moved: l.skipped.moved, Gap: l.source.gap, Undecoded: undecodedOf(&l.source)}
	if held := l.source.found; held != nil {
		end.Time = held.time.UTC().Format(render.TimeFormat)
	}
	return cmp.Or(l.order.flush(), l.lines.Encode(end), l.out.Flush())
}

// add plans the message at which the source's reader stands.
func (l *planListing) add(m *archive.Message) (err error) {
	if uint64(m.LSN) < l.created {
		return nil
	}
	if !l.planner.add(m) {
		l.skipped.add(m)
		return nil
	}
	if l.missing && l.present == nil {
		l.present, err = l.findPresent(m.LSN)
	}
	if err != nil || l.missing && l.present.Has(m.LSN) {
		return err
	}
	if err := cmp.Or(l.showCurrent(), l.listFragment(), l.order.advance(m)); err != nil {
		return err
	}
	publish, _ := l.source.reader.Record().Publish() // the source has read it
	send := api.PlannedMessage{LSN: uint64(m.LSN), Size: int64(len(m.Body))}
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

func (l *planListing) list(m api.PlannedMessage) error {
	return l.lines.Encode(api.PlanLine{Kind: "send", PlannedMessage: m})
}

// listFragment names the fragment of the current message, if that is cold and the first of it.
func (l *planListing) listFragment() error {
	r := l.source.reader
	if len(r.InCold) == 0 || r.ColdObject() == l.fragment {
		return nil
	}
	l.fragment = r.ColdObject()
	return l.lines.Encode(api.PlanLine{Kind: "fragment", Fragment: l.fragment.Name()})
}

func (l *planListing) showCurrent() error {
	if l.show <= 0 {
		return nil
	}
	l.show--
	r := l.source.reader
	formats, _ := l.source.selected.Decoding.Load() // the source has checked it
	return render.New(l.out, render.Config{Decode: formats != nil, Formats: formats, Format: render.JSON, Names: r}).Write(render.Entry{Record: r.Record(), Time: r.Time, Queues: r.Queues})
}

// findPresent returns the messages that the destination has now, as originals or as copies. first is the first selected record.
func (l *planListing) findPresent(first segment.LSN) (*copies.Set, error) {
	s := &logSource{command: l.source.command, data: l.source.data, held: true, now: l.source.now}
	s.selected = selection.Selection{VHosts: l.source.selected.VHosts, Queues: []string{l.planner.config.Route.Queue}}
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
