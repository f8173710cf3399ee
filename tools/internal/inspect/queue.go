package inspect

import (
	"bufio"
	"cmp"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
	"github.com/millrace-mq/millrace/tools/render"
	"github.com/millrace-mq/millrace/tools/terminal"
	"github.com/millrace-mq/millrace/wal"
)

// QueueCommand is 'millrace log queue'.
func QueueCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "queue NAME",
		Short: "show a queue's messages, now or at an earlier time",
		Long: `Show a queue's ready and unacked messages, oldest first, without consuming them. --at shows the queue at an earlier
time or record.

The current contents come from the index or the running broker. --at and --counts read the whole log. --retain-bytes
and --retain-time of millrace serve decide how far back --at can go.`,
		Example: `
  millrace log queue orders --data /var/lib/millrace
  millrace log queue orders --data /var/lib/millrace --at 2026-01-02T15:04:05.123Z --limit 0
  millrace log queue orders --data /var/lib/millrace --vhost shop --at 4711 --json
  millrace log queue orders --data /var/lib/millrace --limit 0 --output raw`,
		Args: command.Args("NAME"),
	}
	c.ValidArgsFunction = func(_ *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
		if len(args) > 0 {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return logscan.QueueNames(c, c.Flag("vhost").Value.String()), cobra.ShellCompDirectiveNoFileComp
	}
	logscan.SourceFlags(c)
	asks(c, logquery.Queue)
	return c
}

// queueState is the first line of 'millrace log queue --json'; messages follow as log cat has them.
type queueState struct {
	Kind      string            `json:"kind"` // queue
	VHost     string            `json:"vhost"`
	Name      string            `json:"name"`
	ID        segment.QueueID   `json:"id"`
	LSN       segment.LSN       `json:"lsn"` // the last record applied
	Time      render.Time       `json:"time"`
	Durable   bool              `json:"durable"`
	Messages  uint64            `json:"messages"`
	Bytes     uint64            `json:"bytes"` // of their records
	Transient uint64            `json:"transient"`
	Unknown   uint64            `json:"unknown,omitempty"` // of Messages, those that may have left the queue without a record
	Delivered uint64            `json:"may_have_been_delivered"`
	Oldest    segment.LSN       `json:"oldest,omitempty"`
	Newest    segment.LSN       `json:"newest,omitempty"`
	Published *uint64           `json:"published,omitempty"` // in the log; absent if that was not read
	Left      map[string]uint64 `json:"left,omitzero"`       // in the log, by reason; absent with it
	// ColdMessages and ColdBytes count the older messages of a stream that only its cold part has. No other field includes them.
	ColdMessages int64 `json:"cold_messages,omitzero"`
	ColdBytes    int64 `json:"cold_bytes,omitzero"`
	// Complete is set with --at. Messages before this record
	// may be missing if they have since left the queue.
	Complete segment.LSN     `json:"complete_from,omitempty"`
	Gap      *api.HistoryGap `json:"history_gap,omitempty"`
}

// showQueue prints a queue's state and messages at a position.
func showQueue(j *logscan.Job) error {
	name, host, counts, over := logquery.First(j.Queues), logquery.First(j.VHosts), j.Counts, j.Depth.Abs()
	at, err := logscan.ParsePosition(j.At, j.Now)
	if err != nil {
		return err
	}
	format, err := formatOf(&j.Output)
	if err != nil {
		return err
	}
	reader, err := logscan.Open(j)
	if err != nil {
		return err
	}
	defer reader.Close()
	out := bufio.NewWriter(j.Out)
	renderer, err := newRenderer(j, out, reader)
	if err != nil {
		return err
	}
	var chart *depthChart
	if over > 0 {
		counts, chart = true, newDepthChart(reader, name, host, at, over)
	}
	var contents *history.Contents
	var last history.Moment
	if counts {
		contents, last, err = reader.Replay(at, func(contents *history.Contents) { chart.sample(reader.Time, reader.LSN(), contents, reader.Topology) })
	} else {
		contents, last, counts, err = reader.Contents(at, func(t *history.Topology, last history.Moment) ([]*history.Queue, error) {
			q, err := reader.FindQueue(t, name, host, last)
			return []*history.Queue{q}, err
		})
	}
	if err != nil {
		return err
	}
	q, err := reader.FindQueue(reader.Topology, name, host, last)
	if err != nil && reader.LaterSnapshot != 0 {
		err = fmt.Errorf("%w. For that time, the log only covers queues that still existed at record %d", err, reader.LaterSnapshot)
	}
	if err != nil {
		return err
	}
	held := contents.Queue(q.ID)
	state := stateOf(q, held, last)
	state.Unknown = reader.Unknown(held)
	if !counts {
		state.Published, state.Left = nil, nil
	}
	if at != (logscan.Position{}) {
		state.Complete, state.Gap = 1, reader.PastGap(nil, []string{q.Host}, []string{q.Name})
		if state.Gap != nil {
			state.Complete = segment.LSN(state.Gap.From)
		}
	}
	switch format {
	case render.JSON:
		err = display.JSON(out, state)
	case render.Raw:
	default:
		err = state.print(out, terminal.Of(j.Out), q)
	}
	if chart != nil && err == nil {
		chart.sample(chart.end.Add(1), 0, contents, reader.Topology)
		err = chart.print(out, terminal.Of(j.Out), format)
	}
	if err == nil {
		err = showHeld(j, reader, renderer, out, q.Name, held, j.Top, format)
	}
	if err == nil {
		err = out.Flush()
	}
	if err != nil {
		return display.IgnoreClosedPipe(err)
	}
	return reader.End()
}

func stateOf(q *history.Queue, held *history.Held, last history.Moment) queueState {
	s := queueState{
		Kind: "queue", VHost: q.Host, Name: q.Name, ID: q.ID, LSN: last.LSN, Time: render.Time{Time: last.Time.UTC()}, Durable: q.Durable,
		Messages: held.Count(), Bytes: held.Bytes(), Transient: held.Transient(), Delivered: held.Delivered(), Published: &held.Published,
		Left: make(map[string]uint64),
	}
	if !q.Durable { // it logs no horizon
		s.Delivered = s.Messages
	}
	s.Oldest, s.Newest = held.Ends()
	s.ColdMessages, s.ColdBytes = q.Cold.Size()
	for reason, n := range held.AllLeft() {
		if n > 0 {
			s.Left[segment.SettleReason(reason).String()] = n
		}
	}
	return s
}

// print prints the state for people.
func (s *queueState) print(out io.Writer, t terminal.Terminal, q *history.Queue) error {
	var b strings.Builder
	fmt.Fprintf(&b, "Queue %s in vhost %s, after record %d, %s\n", t.Paint(terminal.Cyan, display.Name(s.Name)), display.Name(s.VHost), s.LSN, s.Time.Format(render.TimeFormat))
	depth := units.Count(s.Messages, "message")
	if s.Unknown > 0 {
		depth = fmt.Sprintf("depth unknown: %d to %s", s.Messages-s.Unknown, depth)
	}
	fmt.Fprintf(&b, "  %s", t.Paint(terminal.Bold, depth))
	if s.Messages > 0 {
		fmt.Fprintf(&b, ", %d bytes in the log, oldest record %d, newest %d", s.Bytes, s.Oldest, s.Newest)
	}
	if s.Messages > 0 && !q.Stream {
		fmt.Fprintf(&b, "\n  %s", s.delivered())
	}
	if s.ColdMessages > 0 {
		fmt.Fprintf(&b, "\n  and %s, %d bytes, in its cold part; 'millrace log cat --queue' shows those too", units.Count(s.ColdMessages, "older message"), s.ColdBytes)
	}
	if s.Published != nil {
		fmt.Fprintf(&b, "\n  in the log: %s published%s", units.Count(*s.Published, "message"), s.left())
	}
	b.WriteByte('\n')
	if s.Gap != nil {
		fmt.Fprintf(&b, "  %s messages may be missing if they were published before record %d and have since left the queue; the history reaches back to %s\n",
			t.Paint(terminal.Yellow, "Note:"), s.Complete, s.Gap.Since)
	}
	if s.Unknown > 0 {
		fmt.Fprintf(&b, "  %s the log does not say whether %s had left the queue, because it lacks the acks of transient messages from that time\n",
			t.Paint(terminal.Yellow, "Note:"), units.Count(s.Unknown, "message"))
	}
	b.WriteByte('\n')
	_, err := io.WriteString(out, t.Fold(b.String()))
	return err
}

// left counts the messages that left the queue, with the names that --kind has.
func (s *queueState) left() string {
	var text strings.Builder
	for _, kind := range history.Kinds {
		n := uint64(0)
		for _, reason := range kind.Reasons {
			n += s.Left[reason.String()]
		}
		if n > 0 {
			fmt.Fprintf(&text, ", %d %s", n, kind.Name)
		}
	}
	return text.String()
}

// delivered says how many messages may be unacked. The log has only an upper bound.
func (s *queueState) delivered() string {
	switch s.Delivered {
	case 0:
		return "none of them has been delivered"
	case s.Messages:
		return "some may be unacked or already delivered; the log does not record deliveries"
	}
	return fmt.Sprintf("some of the first %d may be unacked or already delivered; the others were never delivered", s.Delivered)
}

// showHeld shows messages, the oldest first.
func showHeld(j *logscan.Job, reader *logscan.Reader, renderer *render.Renderer, out io.Writer, queue string, held *history.Held, limit int, format render.Format) error {
	n, gone := 0, 0
	var bundles message.Unbundler
	show := func(cursor *wal.Cursor) error {
		queues, err := cursor.Queues(nil)
		if err != nil {
			return err
		}
		unpacking := bundles.Each(cursor.Record(), func(r segment.Record) bool {
			n++
			err = renderer.Write(render.Entry{Record: r, Time: cursor.Time(), Queues: queues, HeldBy: queue})
			return err == nil && n != limit
		})
		return cmp.Or(err, unpacking)
	}
	for cursor, found := range reader.Lookup(held.LSNs()) {
		if !found {
			gone, n = gone+1, n+1
		} else if err := show(cursor); err != nil {
			return err
		}
		if n == limit || reader.Interrupted() != nil {
			break
		}
	}
	if left := held.Count() - uint64(n); left > 0 && reader.Interrupted() == nil && format == render.Human {
		_ = display.Printf(out, "… %s more; --limit 0 shows all\n", units.Count(left, "message"))
	}
	if gone > 0 {
		j.Warn(logquery.Skipped, "%s could not be shown: removed in the meantime, or damaged", units.Count(gone, "message"))
	}
	return nil
}
