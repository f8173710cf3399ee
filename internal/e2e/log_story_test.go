package e2e_test

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/apitest"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// logLines decodes JSON lines, and returns those of a kind.
func logLines[T any](t *testing.T, text, kind string) (lines []T) {
	t.Helper()
	for raw := range strings.Lines(text) {
		var head struct{ Kind string }
		var line T
		if err := json.Unmarshal([]byte(raw), &head); err != nil || head.Kind == kind && json.Unmarshal([]byte(raw), &line) != nil {
			t.Fatalf("malformed line %q", raw)
		}
		if head.Kind == kind {
			lines = append(lines, line)
		}
	}
	return lines
}

// wantStory checks the events of a message, without its horizons, and the queues that still have it.
func wantStory(t *testing.T, source, id, want string) {
	t.Helper()
	out := run(t, "log", "explain", source, "--json", "--message-id", id)
	type line struct {
		Event, Queue string
		Restore      struct{ Cause string }
		Holds        bool
	}
	var story []string
	for _, e := range logLines[line](t, out, "event") {
		if e.Event != "handed-out" {
			story = append(story, strings.TrimSpace(e.Queue+" "+e.Event+" "+e.Restore.Cause))
		}
	}
	for _, state := range logLines[line](t, out, "state") {
		if state.Holds {
			story = append(story, state.Queue+" holds")
		}
	}
	if got := strings.Join(story, ", "); got != want {
		t.Errorf("%s with %s:\n got %s\nwant %s", id, source, got, want)
	}
}

func TestStoryFollowsAMessageThroughRestores(t *testing.T) {
	t.Parallel()
	s := startTenantSite(t)
	operate := func(line string) { s.Operate(t, strings.Fields(line)...) }
	s.durable("q", "r")
	began := time.Now().Add(-time.Second).Format(time.RFC3339Nano)
	s.SendConfirmed("", "q", amqp.Publishing{MessageId: "undone"})
	operate("queue delete q")
	operate("undo --queue q --yes")
	s.Must(s.Fetch("q").Ack(false))
	s.WantReady("q", 0)
	operate("queue seek q --yes --to " + began)
	operate("queue purge q")
	operate("undo --queue q --yes")
	const undone = "q published, q queue-deleted, q restored undo, q ack, q restored seek, q purge, q restored undo"
	s.SendConfirmed("amq.direct", "lost", amqp.Publishing{MessageId: "rescued", DeliveryMode: amqp.Persistent})
	s.Bind("r", "lost", "amq.direct", nil)
	operate("rescue --yes")
	for _, url := range []string{s.admin, s.tenant} {
		wantStory(t, "--url="+url, "undone", undone+", q holds")
		wantStory(t, "--url="+url, "rescued", "r restored rescue, r holds")
	}

	operate("vhost delete /")
	operate("undo --vhost / --yes")
	wantStory(t, "--data="+s.Dir, "rescued", "r restored rescue, r queue-deleted, r restored undo, r holds")
	operate("vhost delete /")
	s.Stop()
	brokertest.Start(t, s.Dir).Stop() // the newest snapshot has none of the queues
	wantStory(t, "--data="+s.Dir, "undone", undone+", q queue-deleted, q restored undo, q queue-deleted")
	wantStory(t, "--data="+s.Dir, "rescued", "r restored rescue, r queue-deleted, r restored undo, r queue-deleted")
}

func TestHistoryHasTheAcksOfTransientMessages(t *testing.T) {
	t.Parallel()
	s := startTenantSite(t)
	s.durable("jobs")
	s.Declare("replies", brokertest.QueueSpec{Exclusive: true})
	for _, queue := range []string{"jobs", "replies"} {
		s.SendConfirmed("", queue, amqp.Publishing{MessageId: queue})
		s.Must(s.Fetch(queue).Ack(false))
	}
	_, err := s.QueueDelete("replies", false, false, false) // usually before the journal is written
	s.Must(err)
	s.SendConfirmed("", "jobs", amqp.Publishing{MessageId: "waiting"})
	s.Stop()
	source := "--data=" + s.Dir
	type depth struct{ Messages, Unknown int }
	if got := logLines[depth](t, run(t, "log", "queue", "jobs", source, "--json", "--at", "now"), "queue"); !slices.Equal(got, []depth{{1, 0}}) {
		t.Errorf("the queue has %+v", got)
	}
	brokertest.Start(t, s.Dir).Stop()
	wantStory(t, source, "jobs", "jobs published, jobs ack")
	wantStory(t, source, "replies", "replies published, replies ack")
	wantStory(t, source, "waiting", "jobs published, jobs restart")
}

func TestSearchShowsRescuedMessagesToReadersOfTheirQueue(t *testing.T) {
	t.Parallel()
	s := startTenantSite(t)
	s.durable("q", "secret")
	s.store("amq.direct", "q", "invoice 1")
	s.store("amq.direct", "secret", "invoice 2")
	s.Bind("q", "q", "amq.direct", nil)
	s.Bind("secret", "secret", "amq.direct", nil)
	s.Operate(t, "rescue", "--yes")
	s.store("amq.direct", "q", "invoice 3")
	s.Operate(t, "permission", "set", "ann", ".*", ".*", "^q$")
	for url, want := range map[string]string{s.admin: "invoice 3 in q, invoice 2 in secret, invoice 1 in q", s.tenant: "invoice 3 in q, invoice 1 in q"} {
		answer := apitest.Must(t, "GET", url+"/api/search?text=invoice", nil)
		type result struct {
			Body   string
			Queues []string
		}
		var found []string
		for _, m := range logLines[result](t, answer, "publish") {
			found = append(found, m.Body+" in "+strings.Join(m.Queues, " "))
		}
		if got := strings.Join(found, ", "); got != want {
			t.Errorf("%s finds %s, want %s", url, got, want)
		}
	}
}
