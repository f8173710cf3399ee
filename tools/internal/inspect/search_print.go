package inspect

import (
	"encoding/json"
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
	"github.com/millrace-mq/millrace/tools/internal/search"
	"github.com/millrace-mq/millrace/tools/render"
	"github.com/millrace-mq/millrace/tools/terminal"
)

const (
	// hitBodyBytes is how much of a body a search prints in JSON.
	hitBodyBytes = 4096
	// progressEvery is the time between two progress lines.
	progressEvery = 200 * time.Millisecond
)

// searchHit is a message that a search has found, with the names as of its time.
type searchHit struct {
	lsn        segment.LSN
	when       time.Time
	vhost      string
	queues     []string
	queueIDs   []segment.QueueID
	record     segment.Record // a copy of a cold one; nil if the log has it
	coldStream string         // from whose cold part it was read, or ""
	retained   bool
	offsets    []uint64 // of the matches in the record, ascending; they matter only for a bundle
}

// searchLine, searchProgress and searchEnd are the lines of 'millrace log search --json'. A message has the fields of 'log cat'.
type searchLine struct {
	Kind          string            `json:"kind"` // publish
	LSN           segment.LSN       `json:"lsn"`
	Offset        *uint64           `json:"offset,omitempty"`
	More          bool              `json:"more,omitempty"` // the record has further matches
	Time          render.Time       `json:"time"`
	VHost         string            `json:"vhost"`
	VHostDeleted  bool              `json:"vhost_deleted,omitempty"`
	Exchange      string            `json:"exchange"`
	Key           string            `json:"routing_key"`
	Queues        []string          `json:"queues"`
	QueueIDs      []segment.QueueID `json:"queue_ids"`
	ColdStream    string            `json:"cold_stream,omitempty"`
	DeadLettered  bool              `json:"dead_lettered,omitempty"`
	Retained      bool              `json:"retained,omitempty"`
	Unroutable    bool              `json:"unroutable,omitempty"`
	Matches       []search.Match    `json:"matches"`
	Properties    json.RawMessage   `json:"properties"`
	Size          int               `json:"size"`
	Body          *string           `json:"body,omitempty"`
	BodyBase64    []byte            `json:"body_base64,omitempty"`
	BodyTruncated bool              `json:"body_truncated,omitempty"`
	DecodedFrom   string            `json:"decoded_from,omitempty"`
	BodyNote      string            `json:"body_note,omitempty"`
}

type searchProgress struct {
	Kind     string      `json:"kind"` // progress
	Percent  int64       `json:"percent"`
	Searched uint64      `json:"searched"`
	Next     segment.LSN `json:"next"` // for --to, to resume
	Time     render.Time `json:"time"` // how far back the search is complete

	done, total int64 // bytes of records; 0 for a remote search
}

type searchEnd struct {
	Kind     string      `json:"kind"` // end
	Found    uint64      `json:"found"`
	Searched uint64      `json:"searched"`
	Next     segment.LSN `json:"next,omitempty"` // for --to, if the limit has ended the search

	Gap       *api.HistoryGap `json:"history_gap,omitempty"`
	Undecoded api.Undecoded   `json:"undecoded,omitzero"`
}

// newSearchLine describes a message. With asDelivered it omits the headers that consumers do not get.
func newSearchLine(hit searchHit, r segment.Record, term *search.Term, asDelivered bool) (*searchLine, error) {
	p, err := r.Publish()
	if err != nil {
		return nil, err
	}
	exchange, key := amqp.Keys(p.Keys).Split()
	line := &searchLine{
		Kind: "publish", LSN: hit.lsn, Time: render.Time{Time: hit.when}, VHost: hit.vhost, Exchange: string(exchange), Key: string(key),
		Queues: append([]string{}, hit.queues...), QueueIDs: append([]segment.QueueID{}, hit.queueIDs...),
		DeadLettered: r.Flags()&segment.FlagDeadLettered != 0, Unroutable: r.Flags()&segment.FlagUnroutable != 0,
		ColdStream: hit.coldStream, Retained: hit.retained, Matches: term.Matches(&p, r.Flags()), Size: len(p.Body), Offset: render.OffsetOf(&p),
	}
	if line.Properties, err = render.PropertiesJSON(&p, r.Flags(), asDelivered); err != nil {
		line.Properties = json.RawMessage("{}") // a malformed header must not hide the message
	}
	decoded := term.Body(&p)
	body := decoded.Data
	line.DecodedFrom, line.BodyNote = decoded.From, decoded.Note
	if line.BodyTruncated = len(body) > hitBodyBytes; line.BodyTruncated {
		end := hitBodyBytes
		for end > hitBodyBytes-utf8.UTFMax && !utf8.RuneStart(body[end]) {
			end--
		}
		body = body[:end]
	}
	if utf8.Valid(body) {
		line.Body = new(string(body))
	} else {
		line.BodyBase64 = body
	}
	return line, nil
}

// searchOutput prints the results and progress of a search.
type searchOutput struct {
	command *cobra.Command
	flags   searchFlags
	logs    *logscan.Logs

	found       uint64
	newest      *searchLine // the first message printed
	newestGroup int
	oldest      time.Time // of the last message printed
	inRecord    bool      // that message's record has further matches

	bar      *terminal.Progress // nil while it is not drawn
	barGroup int
	barDone  int64
}

// event prints the head of a search.
func (o *searchOutput) event(g *groupSearch) error {
	if g.head.message == nil {
		return o.progress(g.group, g.head.progress)
	}
	g.totals.Found++
	return o.message(g.group, g.head.message)
}

func (o *searchOutput) json(group int, line any) error {
	out := o.command.OutOrStdout()
	if o.logs.Labelled {
		out = display.InGroup(out, group)
	}
	return display.JSON(out, line)
}

func (o *searchOutput) progress(group int, p *searchProgress) error {
	if o.flags.progress {
		return o.json(group, p)
	}
	done, total, unit := p.done, p.total, terminal.Bytes
	if total == 0 {
		done, total, unit = int64(p.Searched), -1, terminal.Messages
	}
	if o.bar == nil || group != o.barGroup {
		o.closeBar()
		o.bar, o.barGroup, o.barDone = terminal.NewProgress(o.command.ErrOrStderr(), "searching", total, unit), group, 0
	}
	o.bar.Add(done - o.barDone)
	o.barDone = done
	return nil
}

// closeBar erases the progress bar, so that a result can take its line.
func (o *searchOutput) closeBar() {
	if o.bar != nil {
		o.bar.Close()
		o.bar = nil
	}
}

func (o *searchOutput) message(group int, m *searchLine) error {
	o.closeBar()
	if o.newest == nil {
		o.newest, o.newestGroup = m, group
	}
	o.found, o.oldest, o.inRecord = o.found+1, m.Time.Time, m.More
	if o.flags.asJSON {
		return o.json(group, m)
	}
	out := terminal.Of(o.command.OutOrStdout())
	var b strings.Builder
	fmt.Fprintf(&b, "%d  %s  ", m.LSN, display.Time(m.Time.Time))
	if o.logs.Labelled {
		fmt.Fprintf(&b, "group %d, ", group)
	}
	b.WriteString("vhost " + display.Name(m.VHost))
	if m.VHostDeleted {
		b.WriteString(" (deleted)")
	}
	queues := "no queue"
	if len(m.Queues) > 0 {
		queues = display.Names(m.Queues)
	}
	fmt.Fprintf(&b, ", exchange %q, key %q -> %s; %s", m.Exchange, m.Key, queues, units.Count(m.Size, "byte"))
	if m.Offset != nil {
		fmt.Fprintf(&b, ", offset %d", *m.Offset)
	}
	if m.Retained {
		b.WriteString(", retained")
	}
	if m.DeadLettered {
		b.WriteString(", dead-lettered")
	}
	if m.BodyNote != "" {
		fmt.Fprintf(&b, "\n    (%s)", terminal.Safe(m.BodyNote))
	}
	for _, match := range m.Matches {
		fmt.Fprintf(&b, "\n    %s: %s%s%s", terminal.Safe(strings.TrimSpace(match.Field+" "+match.Name)),
			terminal.Safe(match.Before), out.Paint(terminal.Cyan, terminal.Safe(match.Text)), terminal.Safe(match.After))
	}
	return display.Print(o.command.OutOrStdout(), b.String()+"\n")
}

// end prints the totals of the searches that have not failed.
func (o *searchOutput) end(searches []*groupSearch) error {
	o.closeBar()
	var searched uint64
	var next segment.LSN
	var gap *api.HistoryGap
	for _, g := range searches {
		gap = gap.Later(g.totals.Gap)
		searched, next = searched+g.totals.Searched, max(next, g.totals.Next)
		if o.flags.asJSON {
			if err := o.json(g.group, g.totals); err != nil {
				return err
			}
		}
	}
	if !o.flags.asJSON {
		logscan.WarnGap(o.command, gap)
	}
	switch {
	case o.flags.asJSON || len(searches) == 0:
		return nil
	case o.found == 0:
		defer suggestDecoding(o.command)
		return display.Printf(o.command.OutOrStdout(), "No match in %s.\n", units.Count(searched, "message"))
	}
	more, options := "", groupOption(o.command)
	if o.logs.Labelled {
		options = fmt.Sprintf(" --group %d", o.newestGroup)
	}
	if o.inRecord {
		more = " The last record has more matches; raise --limit to see them."
	} else if next != 0 && len(o.logs.Groups) > 1 {
		more = fmt.Sprintf(" For older ones, raise --limit or add --to %s.", display.Time(o.oldest))
	} else if next != 0 {
		more = fmt.Sprintf(" For older ones, add --to %d%s.", next, options)
	}
	// The line is not folded, so that the command can be pasted.
	_, err := fmt.Fprintf(o.command.OutOrStdout(), "\nFound %s.%s %s\n", units.Count(o.found, "message"), more, o.nextStep(options))
	return err
}

// nextStep suggests a command for the newest match. explain cannot read a cold part.
func (o *searchOutput) nextStep(options string) string {
	m, place := o.newest, placeOption(o.command, o.logs)
	if m.ColdStream != "" {
		return fmt.Sprintf("To see the newest, run 'millrace log cat --queue %s --from %d --to %[2]d%s'.",
			terminal.Safe(command.Quote(m.ColdStream)), m.LSN, options+place+command.Given(o.command, "cold-from"))
	}
	if m.Offset != nil {
		options += fmt.Sprintf(" --offset %d", *m.Offset)
	}
	return fmt.Sprintf("To follow the newest, run 'millrace log explain %d --follow%s'.", m.LSN, options+place)
}

// suggestDecoding follows a search without a match, whose selector may have been unable to read the bodies.
func suggestDecoding(c *cobra.Command) {
	switch given := c.Flags().Changed; {
	case given("schema") || !strings.Contains(c.Flag("selector").Value.String(), "body."):
	case given(api.DecodeAsFlag):
		display.Warn(c, `without --schema, Protobuf fields may have only numbers, such as body."2"`)
	default:
		display.Warn(c, "if the bodies are binary, add --decode-as auto or --schema")
	}
}
