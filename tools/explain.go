package tools

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/history"
)

func explainCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "explain [LSN]",
		Short: "show how a message was routed and what happened to it",
		Long: `Show how a message was routed: its exchange, the bindings that matched at the time, and its queues. Then show what
happened to it in each queue: which consumer acked, rejected or requeued it, why it waited, and whether it expired,
was dropped or was dead-lettered. For a message of a prepared transaction, also show the prepare and the outcome. Notes
say where the log is incomplete.

Give the message's record number, which log search and log cat print, or its --message-id.`,
		Example: `
  millrace log explain 4711 --data /var/lib/millrace
  millrace log explain 4711 --data /var/lib/millrace --follow
  millrace log explain --message-id order-17 --data /var/lib/millrace
  millrace log explain 4711 --data /var/lib/millrace --json | jq 'select(.kind == "event")'`,
		Args:              command.Args("[LSN]"),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	data, asJSON := dataFlag(c), jsonFlag(c)
	id := c.Flags().String("message-id", "", "explain the first ten messages with this `id`")
	follow := c.Flags().Bool("follow", false, "also explain its dead letters")
	c.RunE = func(c *cobra.Command, args []string) error {
		var lsn segment.LSN
		switch {
		case len(args) == 1 && *id != "" || len(args) == 0 && *id == "":
			return command.Usagef("give either a record number or --message-id")
		case len(args) == 1:
			n, err := strconv.ParseUint(args[0], 10, 64)
			if err != nil || n == 0 {
				return command.Usagef("%q is not a record number", args[0])
			}
			lsn = segment.LSN(n)
		}
		return explain(c, *data, lsn, *id, *follow, *asJSON)
	}
	return c
}

// mostExplained bounds how many messages are explained: each is a pass over the log.
const (
	mostExplained = 100
	mostOfID      = 10
	mostAgain     = 3
)

// explain explains messages one after the other.
func explain(c *cobra.Command, data string, lsn segment.LSN, id string, follow, asJSON bool) error {
	p, err := openPast(c, data)
	if err != nil {
		return err
	}
	defer p.close()
	todo := []segment.LSN{lsn}
	if id != "" {
		if todo, err = findID(p, id); err != nil {
			return err
		}
	}
	for p.begin(p.reader.Last()); p.next(); { // the newest topology tells whether messages may have come back
	}
	restored := p.topology.Restored()
	var ways ways
	for i := 0; i < len(todo) && i < mostExplained; i++ {
		e, err := explainOne(p, todo[i], restored)
		for again := 0; again < mostAgain && err == nil && !e.story.Ended() && e.old != p.file(todo[i]).Old; again++ {
			// Its file was relocated while the log was read, and what told of its end may be gone.
			e, err = explainOne(p, todo[i], restored)
		}
		if err != nil {
			return err
		}
		if asJSON || e.duplicates.note != nil || e.onlyTransaction || ways.isNew(e) {
			if i > 0 && !asJSON {
				_, _ = io.WriteString(c.OutOrStdout(), "\n") // the next write tells
			}
			if err := e.print(c, asJSON); err != nil {
				return err
			}
		}
		if !follow {
			continue
		}
		for _, step := range e.transactionSteps() {
			if step.Successor != 0 && !slices.Contains(todo, step.Successor) {
				todo = append(todo, step.Successor)
			}
		}
		for _, event := range e.story.Events() {
			if event.Successor != 0 && !slices.Contains(todo, event.Successor) {
				todo = append(todo, event.Successor)
			}
		}
	}
	if !asJSON {
		ways.tell(c.OutOrStdout())
	}
	if len(todo) > mostExplained {
		tell(c, "only %d messages are shown; continue with 'millrace log explain %d --follow%s'", mostExplained, todo[mostExplained], groupOption(c))
	}
	return p.end()
}

// errNoSuchMessage marks a failure that counts only if all groups have it.
var errNoSuchMessage = errors.New("not found in the log")

// findID finds the first messages that have an id.
func findID(p *past, id string) (found []segment.LSN, err error) {
	first := p.reader.First()
	p.begin(first)
	p.show("search", first)
	held := make(map[segment.LSN]bool)
	for len(found) < mostOfID && p.next() {
		r := p.record()
		if r.Kind() != segment.KindPublish {
			continue
		}
		publish, err := r.Publish()
		if p.IsBranchRecord(r, p.queues) {
			b, _ := history.ReadBranchRecord(r) // a malformed one has no message
			publish, _, _ = b.Message()
		}
		if err != nil || !bytes.Contains(publish.Header, []byte(id)) {
			continue
		}
		header, err := amqp.ParseHeader(publish.Header)
		if err == nil && string(header.Shortstr(amqp.PropertyMessageID)) == id {
			if link, _ := publish.Link(); held[link.Original] { // the copy's explanation includes its transaction
				found = slices.DeleteFunc(found, func(lsn segment.LSN) bool { return lsn == link.Original })
			}
			found, held[r.LSN()] = append(found, r.LSN()), p.IsBranchRecord(r, p.queues)
		}
	}
	p.hideProgress()
	if err := p.interrupted(); err != nil {
		return nil, err
	}
	if len(found) == 0 {
		return nil, fmt.Errorf("message-id %q %w; unroutable messages may not be stored. 'millrace log search' also looks at other fields", id, errNoSuchMessage)
	}
	return found, nil
}

// explanation is what is known of a message.
type explanation struct {
	record     segment.Record
	publish    segment.Publish // of the record, or the message that it holds
	when       time.Time
	host       string            // as of the record, because older versions reused ids
	names      *history.Topology // as of the end
	queues     []segment.QueueID // that the record names
	old        bool              // its file was relocated
	stated     segment.LSN       // the exchanges and bindings are those of this record, a later one; 0 = of its own time
	route      router.Explanation[*history.Queue]
	fault      error // why there is no route
	story      *history.Story
	origin     origin
	duplicates duplicates
	deaths     map[segment.LSN]string // why it died, by successor
	last       segment.LSN            // how far the log was read
	end        time.Time

	group   string // its x-group-id
	retries groupRetries
	holdUps []string // notes on retries that blocked its group

	transaction     *transaction // nil if the record belongs to none
	held            bool         // the record is a held message
	onlyTransaction bool         // the record is a step of a transaction that holds no message
}

// origin is what a message was before it was dead-lettered, or held back; zero if it is not told.
type origin struct {
	lsn   segment.LSN
	queue segment.QueueID
}

// explainOne reads the log from the message's file on, until nothing more can happen to it. restored is the last restore.
func explainOne(p *past, lsn, restored segment.LSN) (*explanation, error) {
	if p.reader.Last() == 0 {
		return nil, errEmpty
	}
	if first, last := p.reader.First(), p.reader.Last(); lsn < first || lsn > last {
		return nil, fmt.Errorf("record %d is not in the log, which has records %d to %d", lsn, first, last)
	}
	p.begin(p.base(lsn) - 1) // a settlement may name a consumer of the file before its own
	p.show("follow", lsn)
	e := &explanation{story: history.NewStory(lsn), deaths: make(map[segment.LSN]string), retries: make(groupRetries)}
	for (!e.story.Ended() || lsn < restored || e.duplicates.match != nil) && p.next() {
		r := p.record()
		e.noteGroupRetry(r)
		if r.LSN() < lsn {
			continue
		}
		if r.LSN() == lsn {
			if r.Kind() != segment.KindPublish {
				return nil, errNoMessage(lsn, history.KindOf(r))
			}
			if p.IsBranchRecord(r, p.queues) {
				defer p.hideProgress()
				return e, cmp.Or(e.explainBranchRecord(p), p.interrupted())
			}
			e.begin(p)
		} else if e.record == nil {
			break
		}
		if err := e.story.Apply(r, p.when, p.queues, p.topology); err != nil {
			p.fault(err)
		}
		e.cameFrom(r, lsn)
		e.noteDuplicate(p)
		e.last, e.end = r.LSN(), p.when
	}
	p.hideProgress()
	if err := p.interrupted(); err != nil {
		return nil, err
	}
	if e.record == nil {
		if err := p.end(); err != nil {
			return nil, err
		}
		return nil, fmt.Errorf("record %d is no longer in the log: it had left its queues when its file was compacted", lsn)
	}
	e.names = p.topology
	e.died(p)
	e.findHoldUps(p)
	e.findTransaction(p)
	return e, p.interrupted()
}

func errNoMessage(lsn segment.LSN, kind string) error {
	return fmt.Errorf("record %d is not a message: its kind is %s; see 'millrace log cat --from %[1]d --to %[1]d'", lsn, kind)
}

// begin is called with the message.
func (e *explanation) begin(p *past) {
	e.record, e.when, e.queues = bytes.Clone(p.record()), p.when, slices.Clone(p.queues)
	e.publish, _ = e.record.Publish() // it is one
	e.host, _ = p.VHostName(e.record.VHost())
	e.group = groupOf(e.record)
	e.route, e.fault = p.topology.Explain(e.record)
	e.old, e.stated = p.file(p.lsn()).Old, p.stated
	e.beginDuplicates(p)
}

// cameFrom looks for the settlement that says what the message was before. It stands in the batch of the message, behind
// it.
func (e *explanation) cameFrom(r segment.Record, lsn segment.LSN) {
	if r.Flags()&segment.FlagSuccessor == 0 || e.origin.lsn != 0 {
		return
	}
	s, err := r.Settle()
	if err != nil || s.Successor != lsn {
		return
	}
	for at := range s.Ranges() {
		e.origin = origin{at.From, s.Queue}
		break
	}
}

// died finds out from its successors why a message died.
func (e *explanation) died(p *past) {
	for _, event := range e.story.Events() {
		if event.Successor == 0 {
			continue
		}
		cursor := p.reader.Cursor(event.Successor)
		if cursor.Next() && cursor.LSN() == event.Successor {
			letter, _ := message.Stored(cursor.Record()) // a malformed one has no headers
			e.deaths[event.Successor] = message.DeathReason(&letter.Header)
		}
		cursor.Close()
	}
}
