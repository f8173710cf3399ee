package inspect

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
	"github.com/millrace-mq/millrace/tools/render"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// mergeTimelines prints the events of the messages that have an id, from all groups. A failure in one group does not hide the others.
func mergeTimelines(logs *logscan.Logs) error {
	id, err := relatedID(logs.Query)
	if err != nil {
		return err
	}
	var all api.Timeline
	for _, group := range logs.Groups {
		var one api.Timeline
		err := logs.Rows(readTimeline, group, func(f logquery.Frame) error {
			if f.Timeline != nil {
				one = *f.Timeline
			}
			return nil
		})
		switch {
		case err == nil, err == command.ErrFaults: // the timeline says so
		case !logs.Labelled, command.IsUsage(err), logs.Ctx.Err() != nil:
			return err
		default:
			one.Incomplete = command.Line(err)
		}
		if logs.Labelled {
			all.AddGroup(group, &one)
		} else {
			all = one
		}
	}
	switch err := printTimeline(logs, &all); {
	case err != nil:
		return err
	case all.Incomplete != "":
		logs.Warn(logquery.Skipped, "the timeline is incomplete: %s", all.Incomplete)
		return command.ErrFaults
	case all.Messages == 0:
		return errNoID(id, all.Gap)
	}
	return nil
}

// readTimeline sends the timeline of one log.
func readTimeline(j *logscan.Job) error {
	id, err := relatedID(j.Query)
	if err != nil {
		return err
	}
	t := &api.Timeline{Entries: []api.TimelineEntry{}}
	x, err := openExplainer(j)
	if err != nil {
		return err
	}
	defer x.log.Close()
	found, err := x.findID(id, api.MaxTimelineMessages+1)
	if err != nil {
		return err
	}
	t.More, t.Gap = len(found) > api.MaxTimelineMessages, x.log.Gap(x.bounds, &x.within)
	for _, ref := range found[:min(len(found), api.MaxTimelineMessages)] {
		e, err := x.explain(ref, len(found))
		if errors.Is(err, errRemoved) || errors.Is(err, errHidden) { // by a compaction since it was found
			continue
		}
		if err != nil {
			return err
		}
		t.Entries, t.Messages = append(t.Entries, e.timelineEntries()...), t.Messages+1
	}
	// A dead letter is logged just before the removal of its original, but is its consequence.
	place := func(e api.TimelineEntry) uint64 {
		if e.Event == string(history.Transferred) && e.Successor != 0 {
			return e.Successor
		}
		return e.At
	}
	slices.SortStableFunc(t.Entries, func(a, b api.TimelineEntry) int { return cmp.Compare(place(a), place(b)) })
	if err = x.log.End(); err == command.ErrFaults {
		t.Incomplete = "part of the log could not be read"
	} else if err != nil {
		return err
	}
	return cmp.Or(j.Emit(logquery.Frame{Timeline: t}), err)
}

// timelineEntries returns the message's events. Repeated ones and those of many queues are summarized, as in its explanation.
func (e *explanation) timelineEntries() (entries []api.TimelineEntry) {
	m, plain := e.identity(), terminal.Remote(nil, 0)
	add := func(at history.Moment, event, text string) *api.TimelineEntry {
		entries = append(entries, api.TimelineEntry{
			Kind: "entry", Time: display.Time(at.Time), LSN: uint64(m.LSN), Offset: render.OffsetOf(&e.publish), At: uint64(at.LSN),
			VHost: m.VHost, Exchange: m.Exchange, RoutingKey: m.RoutingKey, MessageID: m.MessageID, Event: event, Text: text,
		})
		return &entries[len(entries)-1]
	}
	for _, s := range e.transactionSteps() {
		if s.kind != schema.BranchChecked && s.kind != schema.BranchPrepared {
			add(history.Moment{LSN: s.At, Time: s.Time.Time}, s.Step, "transaction "+s.Transaction+" "+s.text(plain))
		}
	}
	published := fmt.Sprintf("published to exchange %q with key %q", m.Exchange, m.RoutingKey)
	if p := m.Publisher; p != nil && p.LSN == m.LSN {
		published += " by user " + display.Name(p.User)
	}
	if len(e.queues) == 0 && !e.held {
		add(history.Moment{LSN: m.LSN, Time: e.when}, "unroutable", published+", and routed to no queue")
	}
	shown, more := e.examples()
	for _, id := range shown {
		var last *api.TimelineEntry
		for _, run := range runs(e.story.Events(), id) {
			event, text := run[0], e.runText(run, plain)
			switch event.What {
			case history.HandedOut: // it says only that a delivery was possible
				continue
			case history.Published:
				text = published
			}
			last = add(history.Moment{LSN: event.LSN, Time: event.Time}, string(event.What), text)
			last.Queue, last.Successor = e.queueName(id), uint64(event.Successor)
		}
		if last != nil {
			e.endEntries(last, id, more[id])
		}
	}
	return entries
}

// endEntries completes the last entry of a queue, which stands for some others.
func (e *explanation) endEntries(last *api.TimelineEntry, id segment.QueueID, others int) {
	if last.Holds = slices.Contains(e.story.Holding(), id); last.Holds {
		last.Text += "; still in the queue"
	}
	if others > 0 {
		last.Text += fmt.Sprintf("; the same happened in %s more", units.Count(others, "queue"))
	}
}

func printTimeline(logs *logscan.Logs, t *api.Timeline) error {
	out := logs.Out
	if logs.Output.JSON {
		end := struct {
			Kind string `json:"kind"`
			api.TimelineSummary
		}{"end", t.TimelineSummary}
		return cmp.Or(display.JSON(out, t.Entries...), display.JSON(out, end))
	}
	if len(t.Entries) == 0 {
		return nil
	}
	var rows strings.Builder
	rows.WriteString("time\tmessage\tvhost\tqueue\tevent\n")
	for _, e := range t.Entries {
		message, queue := fmt.Sprint(e.LSN), "-"
		if e.Offset != nil {
			message += fmt.Sprint(" offset ", *e.Offset)
		}
		if e.Group != nil {
			message += fmt.Sprint(" in group ", *e.Group)
		}
		if e.Queue != "" {
			queue = display.Name(e.Queue)
		}
		fmt.Fprintf(&rows, "%s\t%s\t%s\t%s\t%s\n", terminal.Safe(e.Time), message, display.Name(e.VHost), queue, terminal.Safe(e.Text))
	}
	first, options := t.Entries[0], logs.GroupOption()
	if first.Group != nil {
		options = fmt.Sprint(" --group ", *first.Group)
	}
	if first.Offset != nil {
		options += fmt.Sprint(" --offset ", *first.Offset)
	}
	err := cmp.Or(display.Table(out, rows.String()),
		display.Printf(out, "\n%s. For details, run 'millrace log explain %d%s'\n", units.Count(t.Messages, "message"), first.LSN, options+logs.Place))
	if t.More {
		logs.Warn(logquery.Skipped, "only the first %d messages of a log are shown; use --from to see later ones", api.MaxTimelineMessages)
	}
	logs.WarnGap(t.Gap)
	return err
}
