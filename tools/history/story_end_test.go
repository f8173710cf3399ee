package history_test

import (
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/internal/wire/uvarint"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/history"
)

func TestStoryClaimsOnlyWhatTheLogCanTell(t *testing.T) {
	const transient, persistent = 1, 2
	for _, test := range []struct {
		name    string
		durable bool
		mode    uint8
		steps   string
		want    string // the events after the publish
		unknown uint64 // in the queue at the end
	}{
		{"logged", true, transient, "start publish", "", 0},
		{"older release", true, transient, "old-start publish", "unknown", 1},
		{"older release, persistent", true, persistent, "old-start publish", "", 0},
		{"older release, queue not durable", false, persistent, "old-start publish", "unknown", 1},
		{"older release, then an upgrade", true, transient, "old-start publish start", "left", 0},
		{"older release after a newer one", true, transient, "start old-start publish", "unknown", 1},
		{"older release, restored later", true, transient, "old-start publish start restore", "left restored", 0},
		{"older release, restored after an unlogged ack", true, transient, "old-start publish restore", "left restored unknown", 1},
		{"restart", true, transient, "start publish deliver start", "handed-out restart", 0},
		{"crash before a delivery", true, transient, "start publish crash", "restart", 0},
		{"crash after a delivery", true, transient, "start publish deliver crash", "handed-out left", 0},
		{"crash, queue not durable", false, persistent, "start publish crash delete", "left", 0},
		{"crash after the deletion", false, transient, "start publish delete crash", "queue-deleted", 0},
		{"full disk", true, transient, "start publish skip", "unknown", 1},
		{"ack behind the deletion", false, transient, "start publish delete ack", "ack", 0},
		{"return behind the deletion", false, transient, "start publish delete return", "return queue-deleted", 0},
		{"compacted, still queued", true, persistent, "start publish compact", "", 0},
		{"compacted, then deleted", true, persistent, "start publish compact delete", "left", 0},
		{"compacted, and listed by the deletion", true, persistent, "start publish compact delete-listing", "queue-deleted", 0},
	} {
		t.Run(test.name, func(t *testing.T) {
			l := newLog(t)
			l.change(host())
			q := segment.QueueID(l.change(queueOf("q", 0, test.durable)))
			var message, settled, complete segment.LSN
			for step := range strings.FieldsSeq(test.steps) {
				one := segment.Range{From: message, To: message}
				switch step {
				case "old-start":
					l.change(amqp.Table{"op": "broker.start", "clean": true})
				case "start", "crash":
					if settled == 0 {
						settled = l.next
					}
					l.change(amqp.Table{"op": "broker.start", "clean": step == "start", "settled_from": int64(settled)})
				case "skip":
					l.change(amqp.Table{"op": "history.floor", "record": int64(0), "settled_from": int64(l.next)})
				case "publish":
					l.stories = append(l.stories, history.NewStory(l.next))
					message = l.publish(test.mode, 1, q)
				case "deliver":
					l.must(nil, func(b *segment.Batch) { b.AppendHorizon(0, 1, q, message) })
				case "ack":
					l.settle(q, segment.SettleAck, one)
				case "return":
					l.settle(q, segment.SettleReturn, one)
				case "restore":
					var list segment.RestoreList
					list.Add(segment.Restored{LSN: message, Transient: true})
					l.must(nil, func(b *segment.Batch) { b.AppendRestore(0, 1, q, &list) })
				case "compact":
					complete = l.next
				case "delete":
					l.change(gone("q", q))
				case "delete-listing":
					deletion := gone("q", q)
					deletion["removed"] = string(uvarint.Append(nil, 1, uint64(message), 0, 0, 0, 0, 0, uint64(message), 0, 0))
					l.change(deletion)
				}
			}
			story := l.stories[0]
			story.End(l.topology, nil, complete, history.Moment{LSN: l.next - 1})
			var events []string
			for _, e := range story.Events()[1:] {
				events = append(events, string(e.What))
			}
			if got := strings.Join(events, " "); got != test.want {
				t.Errorf("got %q, want %q", got, test.want)
			}
			if got := l.contents.Queue(q).Unknown(l.topology); got != test.unknown {
				t.Errorf("%d messages of the queue are unknown, want %d", got, test.unknown)
			}
		})
	}
}
