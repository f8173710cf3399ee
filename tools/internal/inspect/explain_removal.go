package inspect

import (
	"strings"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// causeText describes a removal whose cause says more than its reason. It is empty for all other events.
func (e *explanation) causeText(event history.Event, by string, out terminal.Terminal) string {
	if q := e.names.Queue(event.Queue); q != nil && event.What == history.Dropped && event.Cause != segment.RemovedDamaged {
		switch {
		case q.HoldsClientState():
			return "no longer retained: replaced, cleared or expired"
		case q.Keeps != "" && !q.HoldsDelayed():
			return "replaced by a newer message"
		}
	}
	dropped := out.Paint(terminal.Red, "dropped") + ": "
	switch event.Cause {
	case segment.RemovedMoved:
		if event.Consumer != nil {
			by = " by user " + display.Name(event.Consumer.User)
		}
		return out.Paint(terminal.Green, "moved") + " to another queue" + by
	case segment.RemovedFiltered:
		return dropped + "its MQTT subscriber had no matching subscription or no read permission, or had set No Local"
	case segment.RemovedUndeliverable:
		return dropped + "it was too large for its MQTT subscriber, or its routing key is not a valid topic"
	case segment.RemovedDeliveryLimit:
		return dropped + "it exceeded the delivery limit" + strings.Replace(by, " by ", " with ", 1)
	case segment.RemovedMaxLength:
		return dropped + "the queue was full"
	case segment.RemovedUnroutable:
		return dropped + e.letterText(event, by) + " was unroutable"
	case segment.RemovedCycle:
		return dropped + e.letterText(event, by) + " would have formed a cycle"
	case segment.RemovedTargetFull:
		return dropped + e.letterText(event, by) + " was refused by a full queue"
	case segment.RemovedUndo:
		return out.Paint(terminal.Yellow, "removed") + ": an undo restored the original of this copy"
	case segment.RemovedDamaged:
		return dropped + "its record is damaged"
	case segment.RemovedWithQueue:
		q := e.names.Queue(event.Queue)
		if q != nil && q.HoldsDelayed() {
			return out.Paint(terminal.Red, "deleted") + " with its delayed exchange; see 'millrace rescue'"
		}
		if event.LSN == e.record.LSN() {
			return out.Paint(terminal.Red, "not queued") + ": the queue had been deleted; see 'millrace undo' and 'millrace rescue'"
		}
		return out.Paint(terminal.Red, "deleted") + " with the queue" + deletionText(q)
	}
	return ""
}

// letterText says why a message should have gone on to another queue.
func (e *explanation) letterText(event history.Event, by string) string {
	switch q := e.names.Queue(event.Queue); {
	case q != nil && q.Keeps != "":
		return "its delay ended, and it"
	case event.What == history.Expired:
		return "it expired, and its dead letter"
	case event.What == history.Dropped:
		return "the queue was full, and its dead letter"
	}
	return "it was rejected" + by + ", and its dead letter"
}

// deletionText names the user who deleted a queue, or else the queue's properties by which the broker deletes it. q may be nil.
func deletionText(q *history.Queue) string {
	if q == nil {
		return ""
	}
	if q.DeletedBy != "" {
		return " by user " + display.Name(q.DeletedBy)
	}
	switch {
	case q.Exclusive:
		return ", which was exclusive to a connection"
	case q.AutoDelete:
		return ", which was auto-delete"
	case q.Arguments["x-expires"] != nil:
		return ", which had x-expires"
	case q.ExpiryPolicy != "":
		return ", which had an expiry from policy " + display.Name(q.ExpiryPolicy)
	case !q.Durable:
		return ", which was not durable"
	}
	return ""
}
