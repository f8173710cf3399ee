package inspect

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
	"github.com/millrace-mq/millrace/tools/selection"
	"github.com/millrace-mq/millrace/wal/lookup"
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

Give the message's record number, which log search and log cat print, its --message-id, or a --selector. With
--correlation-id or --trace-id, show the related messages and what happened to them on one timeline.`,
		Example: `
  millrace log explain 4711 --data /var/lib/millrace
  millrace log explain 4711 --data /var/lib/millrace --follow
  millrace log explain --message-id order-17 --url http://ann:secret@broker:15672
  millrace log explain --trace-id 4bf92f3577b34da6a3ce929d0e0e4736 --data /var/lib/millrace
  millrace log explain 4711 --data /var/lib/millrace --json | jq 'select(.kind == "event")'`,
		Args:              command.Args("[LSN]"),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	logscan.SourceFlags(c)
	asks(c, logquery.Explain)
	return c
}

// maxExplained bounds how many messages are explained: without filters, each is a pass over the log.
const (
	maxExplained = 100
	maxFound     = 10
	maxRereads   = 3
)

// explainer finds and explains the messages of one log.
type explainer struct {
	job         *logscan.Job
	log         *logscan.Reader
	filters     *logscan.Filters
	within      logquery.Selection // has only a range, and the decoding
	bounds      *selection.Filter  // compiled from it
	lastRestore func() segment.LSN // its first call moves the reader
}

// openExplainer opens a log, which the caller must close.
func openExplainer(j *logscan.Job) (*explainer, error) {
	reader, err := logscan.Open(j)
	if err != nil {
		return nil, err
	}
	x := &explainer{job: j, log: reader, filters: logscan.NewFilters(reader), within: j.Selection}
	x.within.Selector = ""
	if x.bounds, err = reader.Filter(&x.within); err != nil {
		reader.Close()
		return nil, err
	}
	reader.IncludeRestored(x.bounds.Start(reader.Log.Find), nil)
	x.lastRestore = sync.OnceValue(func() segment.LSN {
		last := reader.Log.Last()
		for trail := x.filters.Trail(last, last, func() lookup.Query { return lookup.Query{Keys: []lookup.Key{lookup.Topology}} }); trail.Next(); {
		}
		return reader.Topology.Restored()
	})
	return x, nil
}

// explain explains one of several messages. No id can be found afterwards.
func (x *explainer) explain(ref messageRef, of int) (*explanation, error) {
	if !x.filters.MakesMissing() && (x.job.Backup == nil || of > 2) { // one trail may fetch less than its files
		x.filters.MakeMissing(lookup.ID{})
	}
	e, err := x.explainOne(ref)
	for again := 0; again < maxRereads && err == nil && !e.story.Ended() && e.compacted != x.log.File(ref.lsn).Compacted(); again++ {
		// Its file was compacted during the read, so the record of its removal may be gone.
		e, err = x.explainOne(ref)
	}
	return e, err
}

// explain explains messages one after the other.
func explain(j *logscan.Job) error {
	find, err := newFinder(j.Query)
	if err != nil {
		return err
	}
	asJSON, options := j.Output.JSON, j.GroupOption()+j.Place
	x, err := openExplainer(j)
	if err != nil {
		return err
	}
	defer x.log.Close()
	todo, err := find(x)
	if err != nil {
		return err
	}
	var routes routeCounts
	add := func(lsn segment.LSN) {
		if lsn != 0 && !slices.ContainsFunc(todo, func(m messageRef) bool { return m.lsn == lsn }) {
			todo = append(todo, messageRef{lsn: lsn})
		}
	}
	for i := 0; i < len(todo) && i < maxExplained; i++ {
		e, err := x.explain(todo[i], len(todo))
		switch {
		case i > 0 && errors.Is(err, errHidden): // a dead letter
			j.Warn(logquery.Advice, "%v", err)
			continue
		case errors.Is(err, errOtherKind):
			return fmt.Errorf("%w; see 'millrace log cat --from %d --to %[2]d%s'", err, todo[i].lsn, options)
		case err != nil:
			return err
		}
		if asJSON || e.duplicates.note != nil || e.onlyTransaction || routes.isNew(e) {
			if i > 0 && !asJSON {
				_, _ = io.WriteString(j.Out, "\n") // the next write reports a failure
			}
			if err := e.print(j.Out, asJSON); err != nil {
				return err
			}
		}
		if !j.Follow {
			continue
		}
		for _, step := range e.transactionSteps() {
			add(step.Successor)
		}
		for _, event := range e.story.Events() {
			add(event.Successor)
		}
		for _, lsn := range e.derived() {
			add(lsn)
		}
	}
	if !asJSON {
		routes.printOmitted(j.Out)
	}
	if len(todo) > maxExplained {
		j.Warn(logquery.Skipped, "only %d messages are shown; continue with 'millrace log explain %d --follow%s'", maxExplained, todo[maxExplained].lsn, options)
	}
	return x.log.End()
}

// explanation is the information that the log has about a message.
type explanation struct {
	*explainer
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
	gap           func() *api.HistoryGap // findGap, once

	group       string // its x-group-id
	retries     groupRetries
	retryPlaces places
	holdUps     []string // notes on retries that blocked its group

	transaction     *transaction // nil if the record belongs to none
	held            bool         // the record is a held message
	onlyTransaction bool         // the record is a step of a transaction that holds no message
}

// origin is the message from which a dead letter or a delayed message was made. It is zero if unknown.
type origin struct {
	lsn   segment.LSN
	queue segment.QueueID
}

// explainOne reads the log from the message's file on, until nothing more can happen to it.
func (x *explainer) explainOne(ref messageRef) (*explanation, error) {
	reader, lsn, restored := x.log, ref.lsn, x.lastRestore()
	if reader.Log.Last() == 0 {
		return nil, logscan.ErrEmpty
	}
	if first, last := reader.Log.First(), reader.Log.Last(); lsn < first || lsn > last {
		if err := errMayBeCold(reader, lsn); err != nil {
			return nil, err
		}
		return nil, fmt.Errorf("record %d is not %w, which has records %d to %d%s", lsn, errRemoved, first, last, reachOf(reader))
	}
	reader.ShowProgress("follow", lsn)
	e := &explanation{explainer: x, story: history.NewStory(lsn), deaths: make(map[segment.LSN]string), retries: make(groupRetries)}
	e.gap = sync.OnceValue(e.findGap)
	trail := e.trailOf(lsn)
	var former []segment.QueueID
	for (!e.story.Ended() || lsn < restored || e.duplicates.match != nil) && trail.Next() {
		r := reader.Record()
		e.noteGroupRetry(r)
		if r.LSN() < lsn {
			continue
		}
		if r.LSN() == lsn {
			if reader.Hidden() {
				return nil, fmt.Errorf("record %d %w", lsn, errHidden)
			}
			if isBookkeeping(reader) {
				return nil, errNoMessage(lsn, history.InternalKind)
			}
			if r.Kind() == segment.KindErased {
				return nil, fmt.Errorf("the message in record %d has been erased", lsn)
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
		e.fetchConsumer(r)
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
		if err := errMayBeCold(reader, lsn); err != nil {
			return nil, err
		}
		return nil, fmt.Errorf("record %d is no longer %w: it had left its queues when its file was compacted%s", lsn, errRemoved, reachOf(reader))
	}
	e.findLateReturns()
	end := history.Moment{LSN: e.last, Time: e.end}
	e.endInCold(reader, end)
	e.story.End(reader.Topology, former, reader.CompleteFrom(), end)
	e.names = reader.Topology
	p, in, edit := x.filters.PublisherOf(lsn)
	if e.edit = edit; p != nil {
		e.publisher = &explainPublisher{p.User, p.Connection, p.Peer, in}
	}
	e.findDeathReasons(reader)
	e.findHoldUps(reader)
	if reader.Restricted() {
		e.hideRoutes()
		e.hideConsumers()
	} else {
		e.findTransaction(reader)
	}
	return e, reader.Interrupted()
}

// endInCold completes the story of a stream's message with what the cold parts say.
func (e *explanation) endInCold(reader *logscan.Reader, end history.Moment) {
	mayBeOfStream := func(event history.Event) bool { q := reader.Topology.Queue(event.Queue); return q == nil || q.Stream }
	if !slices.ContainsFunc(e.story.Events(), mayBeOfStream) {
		return
	}
	streams := reader.ColdStreamsAround(e.record.LSN())
	for _, q := range streams {
		if q.Exists() {
			e.story.ReturnToCold(q, reader.Topology, end)
		}
	}
	e.story.EndInCold(streams, end)
}

// errRemoved is a part of the errors for a record that is not, or no longer, in the log.
var errRemoved = errors.New("in the log")

// errMayBeCold returns the error for a removed record that the cold part of a stream may have, and otherwise nil.
func errMayBeCold(reader *logscan.Reader, lsn segment.LSN) error {
	streams, name := reader.ColdStreamsAround(lsn), "NAME"
	if len(streams) == 0 {
		return nil
	} else if len(streams) == 1 {
		name = command.Quote(streams[0].Name)
	}
	return fmt.Errorf("record %d is no longer %w, but may be in the cold part of a stream; see 'millrace log cat --queue %s --from %[1]d --to %[1]d'", lsn, errRemoved, name)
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
	e.compacted, e.laterSnapshot = reader.File(reader.LSN()).Compacted(), reader.LaterSnapshot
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
