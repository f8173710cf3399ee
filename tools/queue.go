package tools

import (
	"bufio"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/render"
	"github.com/millrace-mq/millrace/tools/selection"
	"github.com/millrace-mq/millrace/tools/terminal"
	"github.com/millrace-mq/millrace/wal"
)

func queueCommand() *cobra.Command {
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
		return queueNames(c, c.Flag("vhost").Value.String()), cobra.ShellCompDirectiveNoFileComp
	}
	data, o := dataFlag(c), outputFlags(c)
	host := c.Flags().String("vhost", "", "virtual host of the queue; needed only if the name exists in several")
	command.Values(c, "vhost", func() []string { return vhostNames(c) })
	at := c.Flags().String("at", "", "show the queue as of this `time` (15:04, 10m, 2026-01-02T15:04:05.123Z) or record number (default: now)")
	counts := c.Flags().Bool("counts", false, "also count the messages that entered and left the queue; reads the whole log")
	limit := c.Flags().Int("limit", 10, "show at most this many messages, oldest first; 0 shows all")
	var over length
	c.Flags().Var(&over, "depth", "also chart the queue's depth over this `time`, such as 1h; reads the whole log")
	c.RunE = func(c *cobra.Command, args []string) error {
		m := moment{}
		if *at != "" {
			var err error
			if m.lsn, m.time, err = selection.PlaceAt("--at", *at, time.Now()); err != nil {
				return command.Usage(err)
			}
		}
		return showQueue(c, *data, args[0], *host, m, o, *limit, *counts, time.Duration(over))
	}
	return c
}

// moment is a record or a time, or neither: the end of the log.
type moment struct {
	lsn  segment.LSN
	time time.Time
}

// before reports whether the moment is before a record.
func (m moment) before(lsn segment.LSN, when time.Time) bool {
	return m.lsn != 0 && lsn > m.lsn || !m.time.IsZero() && when.After(m.time)
}

// queueState is the first line of 'millrace log queue --json'; messages follow as log cat has them.
type queueState struct {
	Kind      string            `json:"kind"` // queue
	VHost     string            `json:"vhost"`
	Name      string            `json:"name"`
	ID        segment.QueueID   `json:"id"`
	LSN       segment.LSN       `json:"lsn"` // the last record that was reckoned with
	Time      render.Time       `json:"time"`
	Durable   bool              `json:"durable"`
	Messages  uint64            `json:"messages"`
	Bytes     uint64            `json:"bytes"` // of their records
	Transient uint64            `json:"transient"`
	Delivered uint64            `json:"may_have_been_delivered"`
	Oldest    segment.LSN       `json:"oldest,omitempty"`
	Newest    segment.LSN       `json:"newest,omitempty"`
	Published *uint64           `json:"published,omitempty"` // in the log; absent if that was not read
	Left      map[string]uint64 `json:"left,omitzero"`       // in the log, by reason; absent with it
	// Complete is the first record from which on nothing is missing, with --at: of what was published before, the log
	// may have given up what has left the queue since.
	Complete segment.LSN `json:"complete_from,omitempty"`
}

// showQueue shows what a queue held.
func showQueue(c *cobra.Command, data, name, host string, at moment, o *output, limit int, counts bool, over time.Duration) error {
	format, err := o.parse()
	if err != nil {
		return err
	}
	p, err := openPast(c.Context(), data)
	if err != nil {
		return err
	}
	defer p.close()
	out := bufio.NewWriter(c.OutOrStdout())
	renderer, err := o.renderer(out, p)
	if err != nil {
		return err
	}
	if over > 0 {
		counts, p.depths = true, newDepths(p, name, host, at, over)
	}
	contents, last, counted, err := p.contentsOf(c, data, at, counts, func(t *history.Topology, last history.Moment) ([]*history.Queue, error) {
		q, err := findQueue(t, name, host, last)
		return []*history.Queue{q}, err
	})
	if err != nil {
		return err
	}
	q, err := findQueue(p.topology, name, host, last)
	if err != nil && p.stated != 0 {
		err = fmt.Errorf("%w. For that time, the log only covers queues that still existed at record %d", err, p.stated)
	}
	if err != nil {
		return err
	}
	held := contents.Queue(q.ID)
	state := stateOf(q, held, last)
	if !counted {
		state.Published, state.Left = nil, nil
	}
	if at != (moment{}) {
		state.Complete = p.complete()
	}
	switch format {
	case render.JSON:
		err = render.NewEncoder(out).Encode(state)
	case render.Raw:
	default:
		err = state.print(out, terminal.Of(c.OutOrStdout()), q)
	}
	if p.depths != nil && err == nil {
		p.depths.look(p.depths.end.Add(1), 0, contents, p.topology)
		err = p.depths.print(out, terminal.Of(c.OutOrStdout()), format)
	}
	if err == nil {
		err = p.showHeld(c, renderer, out, held, limit, format)
	}
	if err == nil {
		err = out.Flush()
	}
	if err != nil {
		return unlessClosed(err)
	}
	return p.end(c)
}

// contents folds the log from its beginning up to a moment, and tells the last record of that.
func (p *past) contents(c *cobra.Command, at moment) (contents *history.Contents, last history.Moment, err error) {
	first := p.reader.First()
	p.begin(first)
	p.show(c, "read", first)
	contents = p.newContents()
	old := p.oldFiles()
	for p.until = at; p.next(); {
		p.depths.look(p.when, p.lsn(), contents, p.topology)
		if err := contents.Apply(p.record(), p.queues, p.topology); err != nil {
			p.fault(err)
		}
		last = history.Moment{LSN: p.lsn(), Time: p.when}
	}
	p.correct(contents, old)
	p.progress.Close()
	return contents, last, p.reached(last)
}

func (p *past) newContents() *history.Contents {
	contents := history.NewContents()
	contents.InLog = p.reader.HasAny
	return contents
}

// oldFiles are the files of the old generation, by path.
func (p *past) oldFiles() map[string]wal.SegmentInfo {
	files := make(map[string]wal.SegmentInfo)
	for _, info := range p.reader.Files() {
		if info.Old {
			files[info.Path] = info
		}
	}
	return files
}

// correct drops from the contents what a running broker has given up while they were read: the settlements that would
// have told may have gone with it.
func (p *past) correct(contents *history.Contents, known map[string]wal.SegmentInfo) {
	const rounds = 10 // a broker relocates more slowly than this looks for it
	for range rounds {
		if first := p.reader.First(); first > 1 {
			contents.Keep(history.NewSurvivors(history.Span{First: 1, Last: first - 1}))
		}
		fresh := false
		for path, info := range p.oldFiles() {
			if _, ok := known[path]; ok || p.ctx.Err() != nil {
				continue
			}
			fresh, known[path] = true, info
			p.survivors(contents, history.Span{First: info.Base, Last: info.Last})
		}
		if !fresh {
			return
		}
	}
}

// survivors corrects the contents by what a file of the old generation has.
func (p *past) survivors(contents *history.Contents, span history.Span) {
	s := history.NewSurvivors(span)
	cursor := p.reader.Cursor(span.First)
	defer cursor.Close()
	var queues []segment.QueueID
	for cursor.Next() && cursor.LSN() <= span.Last {
		if cursor.Record().Kind() != segment.KindPublish {
			continue
		}
		if queues, _ = cursor.Queues(queues[:0]); len(queues) > 0 { // what cannot be read was told when it was read first
			s.Add(cursor.LSN(), queues)
		}
	}
	contents.Keep(s)
}

// complete is the first record from which on the log tells of everything that was in queues at any time: what was before
// and has left its queue may be gone.
func (p *past) complete() segment.LSN {
	from := max(p.reader.First(), 1)
	for _, info := range p.reader.Files() {
		if info.Old {
			from = info.Last + 1
		}
	}
	return from
}

// findQueue finds the queue of a name, in the one virtual host that has it if none is given.
func findQueue(t *history.Topology, name, host string, at history.Moment) (*history.Queue, error) {
	var found []*history.Queue
	var gone *history.Queue
	for q := range t.Queues() {
		if q.Name != name || q.Keeps != "" || host != "" && q.Host != host || segment.LSN(q.ID) > at.LSN {
			continue
		}
		if q.Exists() {
			found = append(found, q)
		} else {
			gone = q
		}
	}
	as := fmt.Sprintf("as of record %d, %s", at.LSN, at.Time.UTC().Format(render.TimeFormat))
	switch {
	case len(found) == 1:
		return found[0], nil
	case len(found) > 1:
		var hosts []string
		for _, q := range found {
			hosts = append(hosts, shownName(q.Host))
		}
		return nil, command.Usagef("several virtual hosts have a queue %q: %s; choose one with --vhost", name, strings.Join(hosts, ", "))
	case gone != nil:
		return nil, fmt.Errorf("queue %q does not exist %s: it was deleted by record %d, %s; use --at to see its earlier contents", name, as, gone.Deleted.LSN, gone.Deleted.Time.UTC().Format(render.TimeFormat))
	}
	var names []string
	for q := range t.Queues() {
		if q.Exists() && q.Keeps == "" && (host == "" || q.Host == host) {
			names = append(names, q.Name)
		}
	}
	hosts := slices.Collect(maps.Values(maps.Collect(t.VHosts())))
	if host != "" && !slices.Contains(hosts, host) {
		return nil, fmt.Errorf("no virtual host %q exists %s%s", host, as, command.Suggestion(host, hosts))
	}
	return nil, fmt.Errorf("no queue %q exists %s%s", name, as, command.Suggestion(name, names))
}

func stateOf(q *history.Queue, held *history.Held, last history.Moment) queueState {
	s := queueState{
		Kind: "queue", VHost: q.Host, Name: q.Name, ID: q.ID, LSN: last.LSN, Time: render.Time{Time: last.Time.UTC()}, Durable: q.Durable,
		Messages: held.Count(), Bytes: held.Bytes(), Transient: held.Transient(), Delivered: held.Delivered(), Published: &held.Published,
		Left: make(map[string]uint64),
	}
	s.Oldest, s.Newest = held.Ends()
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
	fmt.Fprintf(&b, "Queue %s in vhost %s, after record %d, %s\n", t.Paint(terminal.Cyan, shownName(s.Name)), shownName(s.VHost), s.LSN, s.Time.Format(render.TimeFormat))
	fmt.Fprintf(&b, "  %s", t.Paint(terminal.Bold, counted(s.Messages, "message")))
	if s.Messages > 0 {
		fmt.Fprintf(&b, ", %d bytes in the log, oldest record %d, newest %d", s.Bytes, s.Oldest, s.Newest)
		fmt.Fprintf(&b, "\n  %s", s.delivered())
	}
	if s.Published != nil {
		fmt.Fprintf(&b, "\n  in the log: %s published%s", counted(*s.Published, "message"), s.left())
	}
	b.WriteByte('\n')
	if s.Complete > 1 {
		fmt.Fprintf(&b, "  %s messages may be missing if they were published before record %d and have since left the queue\n", t.Paint(terminal.Yellow, "Note:"), s.Complete)
	}
	if !q.Durable {
		fmt.Fprintf(&b, "  %s the queue does not survive a restart, and removals from it are not logged: it may have held fewer messages\n", t.Paint(terminal.Yellow, "Note:"))
	} else if s.Transient > 0 {
		fmt.Fprintf(&b, "  %s %d of them are transient: some may have left the queue without being logged\n", t.Paint(terminal.Yellow, "Note:"), s.Transient)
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

// delivered says how many may be with consumers, which the log knows no better.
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
func (p *past) showHeld(c *cobra.Command, renderer *render.Renderer, out io.Writer, held *history.Held, limit int, format render.Format) error {
	var queues []segment.QueueID
	var cursor *wal.Cursor
	n, gone := 0, 0
	for lsn := range held.LSNs() {
		if limit > 0 && n == limit {
			break
		}
		if n++; n%between == 0 && p.ctx.Err() != nil {
			break
		}
		if cursor == nil || cursor.LSN()+1 != lsn {
			if cursor != nil {
				cursor.Close()
			}
			cursor = p.reader.Cursor(lsn)
		}
		if !cursor.Next() || cursor.LSN() != lsn {
			gone++
			continue
		}
		var err error
		if queues, err = cursor.Queues(queues[:0]); err == nil {
			err = renderer.Write(render.Entry{Record: cursor.Record(), Time: cursor.Time(), Queues: queues})
		}
		if err != nil {
			cursor.Close()
			return err
		}
	}
	if cursor != nil {
		cursor.Close()
	}
	if left := held.Count() - uint64(n); left > 0 && p.ctx.Err() == nil && format == render.Human {
		_ = showf(out, "… %s more; --limit 0 shows all\n", counted(left, "message"))
	}
	if gone > 0 {
		tell(c, "%d messages could not be shown: they were removed in the meantime, or are damaged", gone)
	}
	return nil
}
