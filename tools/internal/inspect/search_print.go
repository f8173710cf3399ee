package inspect

import (
	"encoding/json"
	"fmt"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/logquery"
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
	queueIDs   []uint64
	record     segment.Record // a copy of a cold one; nil if the log has it
	coldStream string         // from whose cold part it was read, or ""
	retained   bool
	offsets    []uint64 // of the matches in the record, ascending; they matter only for a bundle
}

// newHit describes a message. With asDelivered it omits the headers that consumers do not get.
func newHit(hit searchHit, r segment.Record, term *search.Term, asDelivered bool) (*logquery.Hit, error) {
	p, err := r.Publish()
	if err != nil {
		return nil, err
	}
	exchange, key := amqp.Keys(p.Keys).Split()
	line := &logquery.Hit{
		Kind: "publish", LSN: uint64(hit.lsn), Time: display.Time(hit.when), VHost: hit.vhost, Exchange: string(exchange), Key: string(key),
		Queues: append([]string{}, hit.queues...), QueueIDs: append([]uint64{}, hit.queueIDs...),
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
	logs *logscan.Logs

	found       uint64
	newest      *logquery.Hit // the first message printed
	newestGroup int
	oldest      string // of the last message printed
	inRecord    bool   // that message's record has further matches

	bar      *terminal.Progress // nil while it is not drawn
	barGroup int
	barDone  int64
}

// event prints the head of a search.
func (o *searchOutput) event(g *groupSearch) error {
	if g.head.Hit == nil {
		return o.progress(g.group, g.head.Progress)
	}
	g.totals.Found++
	return o.message(g.group, g.head.Hit)
}

func (o *searchOutput) json(group int, line any) error {
	out := o.logs.Out
	if o.logs.Labelled {
		out = display.InGroup(out, group)
	}
	return display.JSON(out, line)
}

func (o *searchOutput) progress(group int, p *logquery.Progress) error {
	if o.logs.Output.Progress {
		return o.json(group, p)
	}
	done, total, unit := p.Done, p.Total, terminal.Bytes
	if total == 0 {
		done, total, unit = int64(p.Searched), -1, terminal.Messages
	}
	if o.bar == nil || group != o.barGroup {
		o.closeBar()
		o.bar, o.barGroup, o.barDone = terminal.NewProgress(o.logs.Bars, "searching", total, unit), group, 0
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

func (o *searchOutput) message(group int, m *logquery.Hit) error {
	o.closeBar()
	if o.newest == nil {
		o.newest, o.newestGroup = m, group
	}
	o.found, o.oldest, o.inRecord = o.found+1, m.Time, m.More
	if o.logs.Output.JSON {
		return o.json(group, m)
	}
	out := terminal.Of(o.logs.Out)
	var b strings.Builder
	fmt.Fprintf(&b, "%d  %s  ", m.LSN, terminal.Safe(m.Time))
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
	return display.Print(o.logs.Out, b.String()+"\n")
}

// end prints the totals of the searches that have not failed.
func (o *searchOutput) end(searches []*groupSearch) error {
	o.closeBar()
	var searched uint64
	var next uint64
	var gap *api.HistoryGap
	for _, g := range searches {
		gap = gap.Later(g.totals.Gap)
		searched, next = searched+g.totals.Searched, max(next, g.totals.Next)
		if o.logs.Output.JSON {
			if err := o.json(g.group, g.totals); err != nil {
				return err
			}
		}
	}
	if !o.logs.Output.JSON {
		o.logs.WarnGap(gap)
	}
	switch {
	case o.logs.Output.JSON || len(searches) == 0:
		return nil
	case o.found == 0:
		defer suggestDecoding(o.logs.Job)
		return display.Printf(o.logs.Out, "No match in %s.\n", units.Count(searched, "message"))
	}
	more, options := "", o.logs.GroupOption()
	if o.logs.Labelled {
		options = fmt.Sprintf(" --group %d", o.newestGroup)
	}
	if o.inRecord {
		more = " The last record has more matches; raise --limit to see them."
	} else if next != 0 && len(o.logs.Groups) > 1 {
		more = fmt.Sprintf(" For older ones, raise --limit or add --to %s.", terminal.Safe(o.oldest))
	} else if next != 0 {
		more = fmt.Sprintf(" For older ones, add --to %d%s.", next, options)
	}
	// The line is not folded, so that the command can be pasted.
	_, err := fmt.Fprintf(o.logs.Out, "\nFound %s.%s %s\n", units.Count(o.found, "message"), more, o.nextStep(options))
	return err
}

// nextStep suggests a command for the newest match. explain cannot read a cold part.
func (o *searchOutput) nextStep(options string) string {
	m, place := o.newest, o.logs.Place
	if m.ColdStream != "" {
		if o.logs.ColdFrom != "" {
			place += " --cold-from " + command.Quote(o.logs.ColdFrom)
		}
		return fmt.Sprintf("To see the newest, run 'millrace log cat --queue %s --from %d --to %[2]d%s'.",
			terminal.Safe(command.Quote(m.ColdStream)), m.LSN, options+place)
	}
	if m.Offset != nil {
		options += fmt.Sprintf(" --offset %d", *m.Offset)
	}
	return fmt.Sprintf("To follow the newest, run 'millrace log explain %d --follow%s'.", m.LSN, options+place)
}

// suggestDecoding follows a search without a match, whose selector may have been unable to read the bodies.
func suggestDecoding(j *logscan.Job) {
	switch {
	case j.Decoding.HasSchemas() || !strings.Contains(j.Selector, "body."):
	case j.Decoding.As != "":
		j.Warn(logquery.Advice, `without --schema, Protobuf fields may have only numbers, such as body."2"`)
	default:
		j.Warn(logquery.Advice, "if the bodies are binary, add --decode-as auto or --schema")
	}
}
