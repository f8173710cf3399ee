package inspect

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
)

// ExplainCommand is 'millrace log explain'.
func ExplainCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "explain [LSN]",
		Short: "show how a message was routed and what happened to it",
		Long: `Show how a message was routed: its exchange, the bindings that matched at the time, and its queues. Then show what
happened to it in each queue: which consumer acked, rejected or requeued it, why it waited, and whether it expired,
was dropped or was dead-lettered. For a message of a prepared transaction, also show the prepare and the outcome. Notes
say where the log is incomplete.

Give the message's record number, which log search and log cat print, its --message-id, or a --selector.`,
		Example: `
  millrace log explain 4711 --data /var/lib/millrace
  millrace log explain 4711 --data /var/lib/millrace --follow
  millrace log explain --message-id order-17 --url http://ann:secret@broker:15672
  millrace log explain 4711 --data /var/lib/millrace --json | jq 'select(.kind == "event")'`,
		Args:              command.Args("[LSN]"),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	data, asJSON := logscan.SourceFlags(c), logscan.JSONFlag(c)
	id := c.Flags().String("message-id", "", "explain the first ten messages with this `id`")
	selector := c.Flags().String("selector", "", "explain the ten newest messages for which this SQL `condition` is true, as in log search")
	offset := c.Flags().Uint64("offset", 0, "explain the message with this stream `offset`, if the record has several")
	follow := c.Flags().Bool("follow", false, "also explain its dead letters")
	c.RunE = func(c *cobra.Command, args []string) error {
		var chosen *uint64
		if c.Flags().Changed("offset") {
			chosen = offset
		}
		find, err := newFinder(args, *id, *selector, chosen)
		if err != nil {
			return err
		}
		return explain(c, *data, find, *follow, *asJSON)
	}
	return c
}

// maxExplained bounds how many messages are explained: each is a pass over the log.
const (
	maxExplained = 100
	maxFound     = 10
	maxRereads   = 3
)

// explain explains messages one after the other.
func explain(c *cobra.Command, data string, find finder, follow, asJSON bool) error {
	reader, err := logscan.Open(c, data)
	if err != nil {
		return err
	}
	defer reader.Close()
	todo, err := find(reader)
	if err != nil {
		return err
	}
	for reader.Begin(reader.Log.Last()); reader.Next(); { // the newest topology has the last restore
	}
	restored := reader.Topology.Restored()
	var routes routeCounts
	add := func(lsn segment.LSN) {
		if lsn != 0 && !slices.ContainsFunc(todo, func(m messageRef) bool { return m.lsn == lsn }) {
			todo = append(todo, messageRef{lsn: lsn})
		}
	}
	for i := 0; i < len(todo) && i < maxExplained; i++ {
		e, err := explainOne(reader, todo[i], restored)
		for again := 0; again < maxRereads && err == nil && !e.story.Ended() && e.compacted != reader.File(todo[i].lsn).Old; again++ {
			// Its file was compacted during the read, so the record of its removal may be gone.
			e, err = explainOne(reader, todo[i], restored)
		}
		switch {
		case i > 0 && errors.Is(err, errHidden): // a dead letter
			display.Warn(c, "%v", err)
			continue
		case errors.Is(err, errOtherKind):
			return fmt.Errorf("%w; see 'millrace log cat --from %d --to %[2]d%s'", err, todo[i].lsn, sourceOptions(c))
		case err != nil:
			return err
		}
		if asJSON || e.duplicates.note != nil || e.onlyTransaction || routes.isNew(e) {
			if i > 0 && !asJSON {
				_, _ = io.WriteString(c.OutOrStdout(), "\n") // the next write reports a failure
			}
			if err := e.print(c, asJSON); err != nil {
				return err
			}
		}
		if !follow {
			continue
		}
		for _, step := range e.transactionSteps() {
			add(step.Successor)
		}
		for _, event := range e.story.Events() {
			add(event.Successor)
		}
	}
	if !asJSON {
		routes.printOmitted(c.OutOrStdout())
	}
	if len(todo) > maxExplained {
		display.Warn(c, "only %d messages are shown; continue with 'millrace log explain %d --follow%s'", maxExplained, todo[maxExplained].lsn, sourceOptions(c))
	}
	return reader.End()
}

// explanation is the information that the log has about a message.
type explanation struct {
	log           *logscan.Reader
	record        segment.Record
	publish       segment.Publish // of the record, or the message that it holds
	when          time.Time
	host          string            // as of the record, because older versions reused ids
	names         *history.Topology // as of the end
	queues        []segment.QueueID // that the record names
	compacted     bool              // its file was compacted
	laterSnapshot segment.LSN       // the exchanges and bindings are those of this record, a later one; 0 = of its own time
	route         router.Explanation[*history.Queue]
	fault         error // why there is no route
	story         *history.Story
	origin        origin
	publisher     *explainPublisher // nil if unknown
	edit          *logscan.Edit     // of the message or its original, or nil
	duplicates    duplicates
	deaths        map[segment.LSN]string // why it died, by successor
	last          segment.LSN            // how far the log was read
	end           time.Time

	group   string // its x-group-id
	retries groupRetries
	holdUps []string // notes on retries that blocked its group

	transaction     *transaction // nil if the record belongs to none
	held            bool         // the record is a held message
	onlyTransaction bool         // the record is a step of a transaction that holds no message
}

// origin is the message from which a dead letter or a delayed message was made. It is zero if unknown.
type origin struct {
	lsn   segment.LSN
	queue segment.QueueID
}

// explainOne reads the log from the message's file on, until nothing more can happen to it. restored is the last restore.
func explainOne(reader *logscan.Reader, ref messageRef, restored segment.LSN) (*explanation, error) {
	lsn := ref.lsn
	if reader.Log.Last() == 0 {
		return nil, logscan.ErrEmpty
	}
	if first, last := reader.Log.First(), reader.Log.Last(); lsn < first || lsn > last {
		return nil, fmt.Errorf("record %d is not in the log, which has records %d to %d%s", lsn, first, last, reachOf(reader))
	}
	reader.Begin(reader.SnapshotBefore(lsn) - 1) // a settlement may name a consumer of the file before its own
	reader.ShowProgress("follow", lsn)
	e := &explanation{log: reader, story: history.NewStory(lsn), deaths: make(map[segment.LSN]string), retries: make(groupRetries)}
	var former []segment.QueueID
	for (!e.story.Ended() || lsn < restored || e.duplicates.match != nil) && reader.Next() {
		r := reader.Record()
		e.noteGroupRetry(r)
		if r.LSN() < lsn {
			continue
		}
		if r.LSN() == lsn {
			if reader.Hidden() {
				return nil, fmt.Errorf("record %d %w", lsn, errHidden)
			}
			if _, isNote := reader.Topology.DuplicateOf(r, reader.Queues); !isNote && reader.Bookkeeping(r, reader.Queues) != "" {
				return nil, errNoMessage(lsn, history.InternalKind)
			}
			if r.Kind() != segment.KindPublish {
				return nil, errNoMessage(lsn, history.KindOf(r))
			}
			if reader.IsBranchRecord(r, reader.Queues) {
				defer reader.HideProgress()
				return e, cmp.Or(e.explainBranchRecord(reader), reader.Interrupted())
			}
			one, err := reader.MessageAt(r, ref.offset)
			if err != nil {
				return nil, err
			}
			e.begin(reader, one)
			former = e.queues[len(reader.Holders):]
		} else if e.record == nil {
			break
		}
		if r.Kind() == segment.KindRestore && reader.Hidden() { // the story would go on in that queue
			continue
		}
		if err := e.story.Apply(r, reader.Time, reader.Queues, reader.Topology); err != nil {
			reader.Fault(err)
		}
		e.noteOrigin(r, lsn)
		e.noteDuplicate(reader)
		e.last, e.end = r.LSN(), reader.Time
	}
	reader.HideProgress()
	if err := reader.Interrupted(); err != nil {
		return nil, err
	}
	if e.record == nil {
		if err := reader.End(); err != nil {
			return nil, err
		}
		return nil, fmt.Errorf("record %d is no longer in the log: it had left its queues when its file was compacted%s", lsn, reachOf(reader))
	}
	e.story.EndIn(former, history.Moment{LSN: e.last, Time: e.end})
	e.names = reader.Topology
	p, in, edit := reader.PublisherOf(lsn)
	if e.edit = edit; p != nil {
		e.publisher = &explainPublisher{p.User, p.Connection, p.Peer, in}
	}
	e.findDeathReasons(reader)
	e.findHoldUps(reader)
	if reader.Restricted() {
		e.hideRoutes()
	} else {
		e.findTransaction(reader)
	}
	return e, reader.Interrupted()
}

var errOtherKind = errors.New("is not a message")

func errNoMessage(lsn segment.LSN, kind string) error {
	return fmt.Errorf("record %d %w: its kind is %s", lsn, errOtherKind, kind)
}

// begin is called with the message.
func (e *explanation) begin(reader *logscan.Reader, record segment.Record) {
	e.record, e.when, e.queues = bytes.Clone(record), reader.Time, slices.Clone(reader.Queues)
	e.publish, _ = e.record.Publish() // the caller has checked the kind
	e.host, _ = reader.VHostName(e.record.VHost())
	e.group = groupOf(e.record)
	e.route, e.fault = reader.Topology.Explain(e.record)
	e.compacted, e.laterSnapshot = reader.File(reader.LSN()).Old, reader.LaterSnapshot
	e.beginDuplicates(reader)
}

// noteOrigin looks for the settle record that names the message's origin. That record follows the message in its batch.
func (e *explanation) noteOrigin(r segment.Record, lsn segment.LSN) {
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

// findDeathReasons reads from a message's successors why it was dead-lettered.
func (e *explanation) findDeathReasons(reader *logscan.Reader) {
	for _, event := range e.story.Events() {
		if event.Successor == 0 {
			continue
		}
		cursor := reader.Log.Cursor(event.Successor)
		if cursor.Next() && cursor.LSN() == event.Successor {
			letter, _ := message.Stored(cursor.Record()) // a malformed one has no headers
			reason, _ := message.DeathIn(&letter.Header, e.queueName(event.Queue))
			e.deaths[event.Successor] = cmp.Or(reason, message.DeathReason(&letter.Header))
		}
		cursor.Close()
	}
}
