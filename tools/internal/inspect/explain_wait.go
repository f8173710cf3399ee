package inspect

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
	"github.com/millrace-mq/millrace/tools/render"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// waitText describes an event that begins or ends a wait. by names the consumer, if it is known.
func waitText(event history.Event, by string, out terminal.Terminal) string {
	until := event.Until.Format(render.TimeFormat)
	switch {
	case event.What == history.Scheduled:
		return out.Paint(terminal.Yellow, "scheduled") + " until " + until
	case event.What == history.Released:
		return out.Paint(terminal.Green, "released") + " by an operator"
	case event.What == history.Parked && event.Retries == 0 && by != "": // after a requeue, which is an event of its own
		return out.Paint(terminal.Red, "parked") + " at the delivery limit"
	case event.What == history.Parked && by == "":
		return out.Paint(terminal.Red, "parked") + " instead of being dropped by a TTL or a limit"
	case event.What == history.Parked:
		return fmt.Sprintf("rejected%s; %s after retry %d", by, out.Paint(terminal.Red, "parked"), event.Retries)
	case event.Retries == 0: // after a requeue, which is an event of its own
		return fmt.Sprintf("%s until %s", out.Paint(terminal.Yellow, "waits for a retry"), until)
	}
	return fmt.Sprintf("rejected%s; %s until %s", by, out.Paint(terminal.Yellow, fmt.Sprintf("waits for retry %d", event.Retries)), until)
}

// retriesText summarizes a long run of retries.
func retriesText(run []history.Event, out terminal.Terminal) string {
	last := run[len(run)-1]
	return fmt.Sprintf("%s %d times, last until %s, record %d", out.Paint(terminal.Yellow, "waited for a retry"), len(run), last.Until.Format(render.TimeFormat), last.LSN)
}

// groupOf returns the x-group-id header of a message, or "" if it has none.
func groupOf(r segment.Record) string {
	group, _ := message.KeyValue(nil, r, message.HeaderGroupID)
	return string(group)
}

// groupRetries collects the retries that hold back a group, to find those that delayed the explained message. The log does not say which
// group a retry holds, so that takes one read for each retried message.
type groupRetries map[retried]history.Wait

// retried is a message in a queue.
type retried struct {
	queue segment.QueueID
	lsn   segment.LSN
}

const (
	// maxGroupRetries bounds the reads, and maxHoldUps the notes.
	maxGroupRetries = 10_000
	maxHoldUps      = 5
)

// places counts the stretches of the log in which retries have blocked some group after the message was published. Each costs a read, so
// without a bound a long wait in a queue with many retries would cost a scan.
type places struct {
	count int
	last  segment.LSN
}

const (
	maxRetryPlaces  = 1000
	recordsPerPlace = 128
)

func (p *places) exceeded() bool { return p.count > maxRetryPlaces }

// admit counts a record, and reports whether it is within the bound.
func (p *places) admit(lsn segment.LSN) bool {
	if !p.exceeded() && lsn-p.last >= recordsPerPlace {
		p.count, p.last = p.count+1, lsn
	}
	return !p.exceeded()
}

// noteGroupRetry is called with each record until the message has left its queues, and with some before the message.
func (e *explanation) noteGroupRetry(r segment.Record) {
	published := e.record != nil
	if r.Kind() != segment.KindSettle || r.SettleReason() != segment.SettleWait || published && e.group == "" {
		return
	}
	s, err := r.Settle()
	if err != nil || published && !slices.Contains(e.story.Holding(), s.Queue) {
		return
	}
	w := history.WaitOf(r, &s)
	holds := w.What == history.Retrying && s.Wait.Kind() == segment.WaitRetryInGroup
	if published && (!holds || !e.retryPlaces.admit(r.LSN())) {
		return
	}
	for at := range s.Ranges() {
		for lsn := at.From; lsn <= at.To && lsn-at.From < maxGroupRetries; lsn++ {
			key := retried{s.Queue, lsn}
			if _, known := e.retries[key]; holds && (known || len(e.retries) < maxGroupRetries) {
				e.retries[key] = w
			} else if !published {
				delete(e.retries, key)
			}
		}
	}
}

// findHoldUps notes which messages of the group waited for a retry while the explained one was in their queue.
func (e *explanation) findHoldUps(reader *logscan.Reader) {
	if e.group == "" {
		return
	}
	if e.retryPlaces.exceeded() {
		e.holdUps = append(e.holdUps, fmt.Sprintf("its queue had many retries; those from record %d on may have blocked its group too.", e.retryPlaces.last))
	}
	var candidates []retried
	for key, w := range e.retries {
		if key.lsn != e.record.LSN() && w.Until.After(e.when) && slices.Contains(e.queues, key.queue) {
			candidates = append(candidates, key)
		}
	}
	slices.SortFunc(candidates, func(a, b retried) int { return cmp.Or(cmp.Compare(a.lsn, b.lsn), cmp.Compare(a.queue, b.queue)) })
	for _, key := range candidates {
		if len(e.holdUps) == maxHoldUps || reader.Interrupted() != nil {
			return
		}
		cursor := reader.Log.Cursor(key.lsn)
		if cursor.Next() && cursor.LSN() == key.lsn && groupOf(cursor.Record()) == e.group {
			e.holdUps = append(e.holdUps, fmt.Sprintf("in queue %s, its group was blocked by message %d, which had a retry due at %s.",
				display.Name(e.queueName(key.queue)), key.lsn, e.retries[key].Until.Format(render.TimeFormat)))
		}
		cursor.Close()
	}
}
