package inspect

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
	"github.com/millrace-mq/millrace/tools/render"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// The lines of 'millrace log explain --json': a message, the steps of its way, and for each queue what happened in it, in
// order, and how it ended.
type (
	explainMessage struct {
		Kind       string      `json:"kind"` // message
		What       string      `json:"what"` // the older name of Kind
		LSN        segment.LSN `json:"lsn"`
		Time       render.Time `json:"time"`
		VHost      string      `json:"vhost"`
		Exchange   string      `json:"exchange"`
		RoutingKey string      `json:"routing_key"`
		MessageID  string      `json:"message_id,omitempty"`
		Group      string      `json:"group,omitempty"`
		Size       int         `json:"size"`
		Queues     []string    `json:"queues"`
		FromLSN    segment.LSN `json:"from_lsn,omitempty"` // the original message
		FromQueue  string      `json:"from_queue,omitempty"`
		Held       bool        `json:"held,omitempty"` // by a prepared transaction; Queues is where a commit sends it

		Link *explainLink `json:"link,omitempty"`

		MoreQueues bool `json:"may_have_more_queues,omitempty"` // compaction may have dropped some from Queues

		Publisher *explainPublisher `json:"publisher,omitempty"`
		Edit      *logscan.Edit     `json:"edit,omitempty"` // Publisher is then the editor
		Gap       *api.HistoryGap   `json:"history_gap,omitempty"`
	}
	explainPublisher struct {
		User       string      `json:"user"`
		Connection string      `json:"connection,omitempty"`
		Peer       string      `json:"peer"`
		LSN        segment.LSN `json:"lsn"` // of the message or its original
	}
	explainStep struct {
		Kind      string           `json:"kind"` // step
		What      string           `json:"what"` // the older name of Kind
		LSN       segment.LSN      `json:"lsn"`
		Exchange  string           `json:"exchange"`
		Type      string           `json:"type"`
		From      string           `json:"from,omitempty"` // the exchange that led there
		Through   string           `json:"through,omitempty"`
		Matched   []explainBinding `json:"matched"`
		Alternate string           `json:"alternate,omitempty"`
		Chance    bool             `json:"chance,omitempty"`
		Held      bool             `json:"held,omitempty"`
	}
	explainBinding struct {
		Key         string `json:"key"`
		Destination string `json:"destination"`
		Kind        string `json:"kind"`
	}
	explainEvent struct {
		Kind      string           `json:"kind"` // event
		What      string           `json:"what"` // the older name of Kind
		LSN       segment.LSN      `json:"lsn"`
		Queue     string           `json:"queue"`
		Event     string           `json:"event"`
		At        segment.LSN      `json:"at"` // the event's record
		Time      render.Time      `json:"time"`
		Successor segment.LSN      `json:"successor,omitempty"`
		Reason    string           `json:"reason,omitempty"` // of a death
		Cause     string           `json:"cause,omitempty"`  // of a removal
		Until     *render.Time     `json:"until,omitempty"`  // of a wait
		Retries   int              `json:"retries,omitempty"`
		Consumer  *explainConsumer `json:"consumer,omitempty"`
		Restore   *history.Restore `json:"restore,omitempty"`
		Seek      *history.Seek    `json:"seek,omitempty"`

		Transaction string `json:"transaction,omitempty"`
	}
	explainConsumer struct {
		Tag        string      `json:"tag"`
		User       string      `json:"user"`
		Connection string      `json:"connection,omitempty"`
		Peer       string      `json:"peer,omitempty"`
		Channel    uint16      `json:"channel"`
		LSN        segment.LSN `json:"lsn"`
	}
	explainState struct {
		Kind    string      `json:"kind"` // state
		What    string      `json:"what"` // the older name of Kind
		LSN     segment.LSN `json:"lsn"`
		Queue   string      `json:"queue"`
		Holds   bool        `json:"holds"`   // at the end of the log
		Returns int         `json:"returns"` // how often it was requeued
	}
	explainNote struct {
		Kind string      `json:"kind"` // note
		What string      `json:"what"` // the older name of Kind
		LSN  segment.LSN `json:"lsn"`
		Note string      `json:"note"`
	}
)

func (e *explanation) print(w io.Writer, asJSON bool) error {
	if e.duplicates.note != nil {
		return e.printDuplicate(w, asJSON)
	}
	if asJSON {
		return e.printJSON(w)
	}
	out := terminal.Of(w)
	var b strings.Builder
	if !e.onlyTransaction {
		e.describeMessage(&b, out)
		e.describeRouting(&b, out)
	}
	e.describeTransaction(&b, out)
	if !e.held && !e.onlyTransaction {
		e.describeEvents(&b, out)
	}
	for _, note := range e.notes() {
		fmt.Fprintf(&b, "\n%s %s\n", out.Paint(terminal.Yellow, "Note:"), note)
	}
	return display.Print(out, b.String())
}

func (e *explanation) message() explainMessage {
	m := e.identity()
	m.Gap = e.gap()
	return m
}

// identity is message without the gap, which takes a read of the newest file.
func (e *explanation) identity() explainMessage {
	p := &e.publish
	exchange, key := amqp.Keys(p.Keys).Split()
	m := explainMessage{
		Kind: "message", What: "message", LSN: e.record.LSN(), Time: render.Time{Time: e.when}, Exchange: string(exchange), RoutingKey: string(key), Size: len(p.Body),
		Queues: []string{}, FromLSN: e.origin.lsn, VHost: e.host, Group: e.group, Held: e.held, Publisher: e.publisher, Edit: e.edit,
		MoreQueues: e.compacted, Link: linkOf(&e.publish),
	}
	if header, err := amqp.ParseHeader(p.Header); err == nil {
		m.MessageID = string(header.Shortstr(amqp.PropertyMessageID))
	}
	for _, id := range e.queues {
		m.Queues = append(m.Queues, e.queueName(id))
	}
	if e.origin.lsn != 0 {
		m.FromQueue = e.queueName(e.origin.queue)
	}
	return m
}

func (e *explanation) queueName(id segment.QueueID) string {
	if !e.log.MayRead(id) {
		return hiddenQueue
	}
	name, ok := e.names.QueueName(id)
	if !ok {
		return "#" + name
	}
	return name
}

// describeMessage writes the heading.
func (e *explanation) describeMessage(b *strings.Builder, out terminal.Terminal) {
	m, title := e.message(), "Message"
	if m.Held {
		title = "Held message"
	}
	fmt.Fprintf(b, "%s, %s: to exchange %q with key %q in vhost %s, %d bytes", out.Paint(terminal.Bold, fmt.Sprintf("%s %d", title, m.LSN)),
		m.Time.Format(render.TimeFormat), m.Exchange, m.RoutingKey, display.Name(m.VHost), m.Size)
	if m.MessageID != "" {
		fmt.Fprintf(b, ", message-id %q", m.MessageID)
	}
	if m.Group != "" {
		fmt.Fprintf(b, ", group %q", m.Group)
	}
	b.WriteByte('\n')
	if m.Edit != nil {
		describeEdit(b, m.Edit, m.Publisher)
	} else if p := m.Publisher; p != nil {
		fmt.Fprintf(b, "Published by user %s, connection %s\n", display.Name(p.User), display.Name(strings.TrimSpace(p.Connection+" "+p.Peer)))
	}
	if m.FromLSN != 0 {
		fmt.Fprintf(b, "Republished by the broker: it was message %d in queue %s\n", m.FromLSN, display.Name(m.FromQueue))
	} else if m.Edit != nil && m.Edit.Record == m.LSN {
		return
	} else if l := m.Link; l != nil && (l.kind != segment.LinkCopy || e.record.Flags()&segment.FlagMoved != 0) {
		fmt.Fprintln(b, l)
	} else if e.record.Flags()&segment.FlagDeadLettered != 0 {
		b.WriteString("Republished by the broker as a dead letter; the original message is no longer in the log\n")
	}
}

// describeEdit writes who has changed a message. editor may be nil.
func describeEdit(b *strings.Builder, edit *logscan.Edit, editor *explainPublisher) {
	b.WriteString("Edited")
	if edit.User != "" {
		b.WriteString(" by user " + display.Name(edit.User))
	}
	if editor != nil {
		b.WriteString(", connection " + display.Name(strings.TrimSpace(editor.Connection+" "+editor.Peer)))
	}
	fmt.Fprintf(b, ": a retry changed the %s of message %d\n", terminal.Safe(edit.Changed), edit.Original)
}

// describeRouting writes the exchanges, bindings and queues of the message.
func (e *explanation) describeRouting(b *strings.Builder, out terminal.Terminal) {
	fmt.Fprintf(b, "\n%s\n", out.Paint(terminal.Bold, "Routing"))
	if e.fault != nil {
		fmt.Fprintf(b, "  unknown: %s\n", terminal.Safe(e.fault.Error()))
	}
	if history.MovedDirectly(e.record) {
		b.WriteString("  none: it was moved or replayed directly to its queue\n")
	}
	for i := range e.route.Steps {
		s := &e.route.Steps[i]
		fmt.Fprintf(b, "  %s\n", e.stepLine(s, out))
		widest := 0
		for _, m := range s.Matched {
			widest = max(widest, len(display.Binding(s, m)))
		}
		for i, m := range s.Matched {
			if i == display.MaxQueues {
				fmt.Fprintf(b, "    and %s more\n", units.Count(len(s.Matched)-i, "binding"))
				break
			}
			fmt.Fprintf(b, "    %-*s -> %s %s\n", widest, display.Binding(s, m), m.DestinationKind, out.Paint(terminal.Cyan, display.Name(m.Destination)))
		}
		for _, text := range e.stepTexts(s) {
			fmt.Fprintf(b, "    %s\n", text)
		}
	}
	names := e.message().Queues
	more := len(names) - display.MaxQueues
	if more > 0 {
		names = names[:display.MaxQueues]
	}
	for i := range names {
		names[i] = out.Paint(terminal.Cyan, display.Name(names[i]))
	}
	if more > 0 {
		names = append(names, units.Count(more, "queue")+" more")
	}
	if len(names) == 0 {
		names = []string{"no queue"}
	}
	fmt.Fprintf(b, "  Routed to %s\n", strings.Join(names, ", "))
}

// stepLine names an exchange and how the message reached it.
func (e *explanation) stepLine(s *router.Step, out terminal.Terminal) string {
	name := display.Name(s.Exchange.Name)
	if s.Exchange.Name == "" {
		name = "the default exchange"
	} else {
		name = fmt.Sprintf("exchange %s (%s)", out.Paint(terminal.Cyan, name), s.Exchange.Type)
	}
	switch {
	case s.From < 0:
		return name
	case s.Through == nil:
		return fmt.Sprintf("%s, the alternate exchange of %s", name, display.Name(e.route.Steps[s.From].Exchange.Name))
	}
	return fmt.Sprintf("%s, through binding %s of %s", name, display.Name(s.Through.Key), display.Name(e.route.Steps[s.From].Exchange.Name))
}

func (e *explanation) stepTexts(s *router.Step) (texts []string) {
	if s.Held {
		texts = append(texts, "holds it until its delay expires")
	}
	if s.Remembered {
		texts = append(texts, "also keeps it for queues that are bound later")
	}
	if s.Chance {
		texts = append(texts, "uses only one of these bindings, chosen at random")
	}
	switch {
	case s.Missing:
		texts = append(texts, fmt.Sprintf("no binding matched, and the alternate exchange %s did not exist", display.Name(s.Alternate)))
	case s.Alternate != "":
		texts = append(texts, "no binding matched, so it went to the alternate exchange "+display.Name(s.Alternate))
	case len(s.Matched) == 0 && !s.Held && e.log.Restricted():
		texts = append(texts, "no binding to a queue that you may read matched")
	case len(s.Matched) == 0 && !s.Held:
		texts = append(texts, "no binding matched")
	}
	return texts
}

// describeEvents writes the message's events in each queue.
func (e *explanation) describeEvents(b *strings.Builder, out terminal.Terminal) {
	fmt.Fprintf(b, "\n%s\n", out.Paint(terminal.Bold, "What happened to it"))
	shown, more := e.examples()
	for _, id := range shown {
		fmt.Fprintf(b, "  %s\n", out.Paint(terminal.Cyan, display.Name(e.queueName(id))))
		for _, run := range runs(e.story.Events(), id) {
			event, text := run[0], e.runText(run, out)
			fmt.Fprintf(b, "    %s  %s  %s\n", display.Time(event.Time), out.Paint(terminal.Dim, fmt.Sprintf("record %d", event.LSN)), text)
		}
		if slices.Contains(e.story.Holding(), id) {
			fmt.Fprintf(b, "    %s\n", out.Paint(terminal.Yellow, fmt.Sprintf("still in the queue at the end of the log, record %d, %s", e.last, display.Time(e.end))))
		}
		if n := more[id]; n > 0 {
			fmt.Fprintf(b, "  the same happened in %s\n", units.Count(n, "queue")+" more")
		}
	}
}

// runText describes a result of runs.
func (e *explanation) runText(run []history.Event, out terminal.Terminal) string {
	switch {
	case len(run) == 1:
		return e.eventText(run[0], out)
	case run[0].What == history.Retrying:
		return retriesText(run, out)
	}
	return requeuesText(run, out)
}

// eventText describes an event.
func (e *explanation) eventText(event history.Event, out terminal.Terminal) string {
	by := ""
	if event.Consumer != nil {
		by = " by " + display.Consumer(event.Consumer)
	}
	if text := e.causeText(event, by, out); text != "" {
		return text
	}
	switch event.What {
	case history.Published:
		return "published to the queue"
	case history.HandedOut:
		return "may have been delivered from here on"
	case history.Returned:
		return out.Paint(terminal.Yellow, "requeued") + strings.Replace(by, " by ", " from ", 1)
	case history.Scheduled, history.Retrying, history.Parked, history.Released:
		return waitText(event, by, out)
	case history.PreparedAck:
		return out.Paint(terminal.Yellow, "acked in prepared transaction") + " " + event.Transaction
	case history.AckRolledBack:
		return out.Paint(terminal.Yellow, "requeued") + " by the rollback of transaction " + event.Transaction
	case history.Cancelled:
		if event.Consumer != nil {
			return out.Paint(terminal.Red, "discarded") + " by user " + display.Name(event.Consumer.User)
		}
		return out.Paint(terminal.Red, "cancelled") + " by an operator"
	case history.Replaced:
		return out.Paint(terminal.Red, "replaced") + " by a newer message with the same last-value key"
	case history.Acked:
		return out.Paint(terminal.Green, "acked") + by
	case history.NoAcked:
		return out.Paint(terminal.Green, "delivered") + strings.Replace(by, " by ", " to ", 1) + ", with automatic ack"
	case history.Rejected:
		return out.Paint(terminal.Red, "rejected") + by
	case history.Expired:
		return out.Paint(terminal.Red, "expired")
	case history.Restored:
		return "restored to the queue" + cmp.Or(bySeek(event.Seek), byRestore(event.Restore))
	case history.Skipped:
		return out.Paint(terminal.Red, "removed") + cmp.Or(bySeek(event.Seek), " by a seek")
	case history.Purged:
		return out.Paint(terminal.Red, "purged")
	case history.Dropped: // by a version that did not log the cause
		return out.Paint(terminal.Red, "dropped") + ": the queue was full, the dead letter was unroutable, or its rejection was undone"
	case history.ToCold:
		return "moved from the disks to the stream's cold part"
	case history.Transferred:
		return e.transferText(event, by, out)
	case history.Left:
		return out.Paint(terminal.Yellow, "outcome unknown") + ": it had left the queue by then, but the log does not say how"
	case history.Unknown:
		return out.Paint(terminal.Yellow, "outcome unknown") + ": the log does not say whether it has left the queue"
	case history.Restarted:
		return out.Paint(terminal.Red, "lost") + " in a broker restart because it was transient"
	}
	return string(event.What) + by
}

// transferText names the message's successor, and the reason for it.
func (e *explanation) transferText(event history.Event, by string, out terminal.Terminal) string {
	reason := e.deaths[event.Successor]
	what, why := "republished", ""
	if reason != "" {
		what, why = "dead-lettered", ": "+reason+by
	}
	if what = out.Paint(terminal.Yellow, what); event.Successor == 0 {
		return what + why + " (the new message is not in the log)"
	}
	return fmt.Sprintf("%s as message %d%s", what, event.Successor, why)
}

// byRestore names the undo, backfill or rescue that caused an event, if the log has it.
func byRestore(r *history.Restore) string {
	if r == nil {
		return ""
	}
	user := ""
	if r.By != "" {
		user = "user " + display.Name(r.By) + ", "
	}
	return fmt.Sprintf(" by the %s (%srecord %d)", terminal.Safe(r.Cause), user, r.LSN)
}

// bySeek names the seek that caused an event, if there is one.
func bySeek(s *history.Seek) string {
	if s == nil {
		return ""
	}
	return fmt.Sprintf(" by the %s (user %s, record %d)", seekText(s.Undo, terminal.Safe(s.To)), display.Name(s.By), s.LSN)
}

func seekText(undo bool, to string) string {
	if undo {
		return "undo of the seek to " + to
	}
	return "seek to " + to
}

// findGap returns nil unless the message is older than the history of its queues.
func (e *explanation) findGap() *api.HistoryGap {
	if !e.compacted {
		return nil
	}
	of := logquery.Selection{VHosts: []string{e.host}}
	for _, id := range e.queues {
		name, _ := e.names.QueueName(id)
		of.Queues = append(of.Queues, name)
	}
	if gap := e.log.Gap(nil, &of); gap != nil && uint64(e.record.LSN()) < gap.From {
		return gap
	}
	return nil
}

// notes returns remarks, mostly on gaps in the log.
func (e *explanation) notes() (notes []string) {
	if notes = e.transactionNotes(); e.onlyTransaction {
		return notes
	}
	notes = append(notes, e.holdUps...)
	if e.publisher == nil && !e.log.SeesAllPublishers() {
		notes = append(notes, "to see who published another user's message, you need the tag monitoring.")
	}
	if gap := e.gap(); gap != nil {
		notes = append(notes, gap.String()+".")
		notes = append(notes, "its log file was compacted, so earlier events are gone. Only the queues that still held the message are shown.")
	} else if e.compacted {
		notes = append(notes, "its log file was compacted, so other queues may have got it too. Only those that keep it, or keep its history, are shown.")
	}
	if e.laterSnapshot != 0 {
		notes = append(notes, fmt.Sprintf("the original bindings are no longer in the log; showing those of record %d.", e.laterSnapshot))
	}
	notes = append(notes, e.duplicateNotes()...)
	var expected []string // that the bindings lead to
	for _, q := range e.route.Queues {
		if !slices.Contains(e.queues, q.ID) && !slices.Contains(e.duplicates.missed, q.ID) {
			expected = append(expected, display.Name(q.Name))
		}
	}
	chance := slices.ContainsFunc(e.route.Steps, func(s router.Step) bool { return s.Chance })
	if len(expected) > 0 && !e.compacted && !chance {
		notes = append(notes, "the bindings also match "+strings.Join(expected, ", ")+", but the message was not routed there: the queue was full, or this was a dead-letter cycle.")
	}
	if slices.ContainsFunc(e.allQueues(), func(id segment.QueueID) bool { return e.names.Queue(id) == nil }) {
		notes = append(notes, "the log no longer has the names of the queues that are shown by number.")
	}
	return notes
}

func (e *explanation) printJSON(out io.Writer) error {
	m := e.message()
	var lines []any
	if !e.onlyTransaction {
		lines = append(lines, m)
	}
	if e.fault != nil {
		lines = append(lines, explainNote{"note", "note", m.LSN, "the routing is unknown: " + e.fault.Error()})
	}
	for _, s := range e.route.Steps {
		step := explainStep{
			Kind: "step", What: "step", LSN: m.LSN, Exchange: s.Exchange.Name, Type: s.Exchange.Type, Alternate: s.Alternate, Chance: s.Chance, Held: s.Held,
			Matched: []explainBinding{},
		}
		if s.From >= 0 {
			step.From = e.route.Steps[s.From].Exchange.Name
		}
		if s.Through != nil {
			step.Through = s.Through.Key
		}
		for _, b := range s.Matched {
			step.Matched = append(step.Matched, explainBinding{b.Key, b.Destination, b.DestinationKind.String()})
		}
		lines = append(lines, step)
	}
	for _, step := range e.transactionSteps() {
		lines = append(lines, step)
	}
	for _, event := range e.story.Events() {
		shown := explainEvent{
			Kind: "event", What: "event", LSN: m.LSN, Queue: e.queueName(event.Queue), Event: string(event.What), At: event.LSN, Time: render.Time{Time: event.Time},
			Successor: event.Successor, Reason: e.deaths[event.Successor], Retries: event.Retries, Restore: event.Restore, Seek: event.Seek,
			Transaction: event.Transaction,
		}
		if event.Cause != segment.RemovedOther {
			shown.Cause = event.Cause.String()
		}
		if !event.Until.IsZero() {
			shown.Until = &render.Time{Time: event.Until}
		}
		if by := event.Consumer; by != nil {
			peer, _ := by.Fields["peer"].(string)
			shown.Consumer = &explainConsumer{by.Tag, by.User, by.Connection, peer, by.Channel, by.Started.LSN}
		}
		lines = append(lines, shown)
	}
	for _, id := range e.allQueues() {
		if !e.held {
			lines = append(lines, explainState{"state", "state", m.LSN, e.queueName(id), slices.Contains(e.story.Holding(), id), countRequeues(e.story.Events(), id)})
		}
	}
	for _, note := range e.notes() {
		lines = append(lines, explainNote{"note", "note", m.LSN, note})
	}
	return display.JSON(out, lines...)
}
