package e2e_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/apitest"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// startWithJobs starts a broker whose virtual hosts staging and / have each consumed one message from their queue jobs.
func startWithJobs(t *testing.T) (b *brokertest.Broker, staging, root *brokertest.Client) {
	t.Parallel()
	b = brokertest.Start(t, t.TempDir())
	b.Operate(t, "vhost", "add", "staging")
	b.Operate(t, "permission", "set", "guest", "-p", "staging")
	staging, root = b.As("guest", "guest", "staging").Connect(t), b.Connect(t)
	for _, c := range []*brokertest.Client{staging, root} {
		c.ConfirmMode()
		numbered(c.Chan, "jobs", 1)
		taken(c.Chan, "jobs")
	}
	return b, staging, root
}

func replayTo(b *brokertest.Broker, url string, flags ...string) []string {
	return append([]string{"replay", "--yes", "--flat-out", "--data", b.Dir, "--to-url", url}, flags...)
}

func TestRefusedReplaySendsNothing(t *testing.T) {
	b, _, root := startWithJobs(t)
	refused := func(cause string, args ...string) {
		t.Helper()
		brokertest.Run(t, args...).WantRefusal(t, 1, cause)
		root.WantReady("jobs", 0)
	}
	refused("several virtual hosts", replayTo(b, b.URL+"%2F")...)
	if out := brokertest.Run(t, replayTo(b, b.URL, "--dry-run")...); !strings.Contains(out.Stderr, "would be refused") {
		t.Errorf("the dry run does not warn: %+v", out)
	}
	archive := filepath.Join(t.TempDir(), "archive")
	b.Operate(t, "log", "export", "-o", archive)
	refused("several virtual hosts", "log", "import", archive, "--url", b.URL+"%2F")

	root.Must(root.ExchangeDeclare("later", "fanout", true, false, false, false, nil))
	root.Bind("jobs", "", "later", nil)
	root.SendConfirmed("later", "", brokertest.Persistent("second"))
	taken(root.Chan, "jobs")
	b.Operate(t, "permission", "set", "guest", ".*", "amq.default", ".*")
	refused("ACCESS_REFUSED", replayTo(b, b.URL, "--vhost", "/")...)
	root.Must(root.ExchangeDelete("later", false, false))
	refused(`no exchange "later"`, replayTo(b, b.URL, "--vhost", "/")...)
}

func TestReplayKeepsTheVirtualHostUnlessAnotherIsNamed(t *testing.T) {
	b, staging, root := startWithJobs(t)
	archive := filepath.Join(t.TempDir(), "archive")
	b.Operate(t, "log", "export", "--vhost", "staging", "-o", archive)
	for _, args := range [][]string{replayTo(b, b.URL, "--vhost", "staging"), {"log", "import", archive, "--url", b.URL}} {
		if out := brokertest.Run(t, args...); out.Code != 0 {
			t.Fatalf("%v: %+v", args, out)
		}
	}
	staging.WantReady("jobs", 2)
	root.WantReady("jobs", 0)
	brokertest.Run(t, "log", "import", archive, "--url", b.URL+"%2F")
	root.WantReady("jobs", 1)
}

func TestReplayAtATerminalNamesTheQueuesAndAsks(t *testing.T) {
	b, _, c := startWithJobs(t)
	c.Bind("jobs", "", "amq.fanout", nil)
	c.SendConfirmed("amq.fanout", "", brokertest.Persistent("order"))
	c.Bind(c.Declare("billing", brokertest.QueueSpec{Durable: true}), "", "amq.fanout", nil)
	for sent, answer := range []string{"n\n", "y\n"} {
		shown := brokertest.OnTerminal(t, answer, func(terminal *os.File) {
			replay := exec.Command(brokertest.Binary(t), replayTo(b, b.URL, "--yes=false", "--vhost", "/", "--queue", "jobs", "--as-published")...)
			replay.Stdin, replay.Stdout, replay.Stderr = terminal, terminal, terminal
			if err := replay.Run(); (err == nil) != (sent == 1) {
				t.Errorf("after %q: %v", answer, err)
			}
		})
		if !strings.Contains(shown, "1 message to queue billing\n  2 messages to queue jobs\n") {
			t.Errorf("the terminal shows:\n%s", shown)
		}
		c.WantReady("billing", sent)
	}
}

func TestReplayChecksTopicPermissionsAndSizesFirst(t *testing.T) {
	t.Parallel()
	from, to := brokertest.Start(t, t.TempDir()), brokertest.Start(t, t.TempDir(), "--max-message-size", "4096")
	source, target := from.Connect(t), to.Connect(t)
	for _, c := range []*brokertest.Client{source, target} {
		c.Bind(c.Declare("q", brokertest.QueueSpec{Durable: true}), "#", "amq.topic", nil)
	}
	source.ConfirmMode()
	source.SendConfirmed("amq.topic", "small", brokertest.Persistent("x"))
	source.SendConfirmed("amq.topic", "large", brokertest.Persistent(strings.Repeat("x", 5000)))
	for writable, cause := range map[string]string{"small": "ACCESS_REFUSED", ".*": "a body of 5000 bytes"} {
		to.Operate(t, "topic-permission", "set", "guest", "amq.topic", writable, ".*")
		if out := brokertest.Run(t, replayTo(from, to.URL, "--dry-run")...); out.Code != 0 || !strings.Contains(out.Stderr, cause) {
			t.Errorf("the dry run does not warn of %q: %+v", cause, out)
		}
		brokertest.Run(t, replayTo(from, to.URL)...).WantRefusal(t, 1, cause)
		target.WantReady("q", 0)
	}
}

func TestReplayKeepsADeletedHostsMessagesFromANewOneOfItsName(t *testing.T) {
	b, _, _ := startWithJobs(t)
	b.Operate(t, "vhost", "delete", "staging")
	b.Operate(t, "vhost", "add", "staging")
	b.Operate(t, "permission", "set", "guest", "-p", "staging")
	c := b.As("guest", "guest", "staging").Connect(t)
	c.Declare("jobs", brokertest.QueueSpec{Durable: true})
	for _, selection := range []string{"--vhost=staging", "--limit=1"} {
		brokertest.Run(t, replayTo(b, b.URL, selection)...).WantRefusal(t, 1, "a deleted virtual host")
	}
	c.WantReady("jobs", 0)
	if out := brokertest.Run(t, replayTo(b, b.URL+"staging", "--vhost=staging")...); strings.Count(out.Stderr, "a deleted virtual host") != 1 {
		t.Errorf("want one warning: %+v", out)
	}
	c.WantReady("jobs", 1)
}

func TestReplayDryRunFollowsTheCurrentBindings(t *testing.T) {
	b, _, c := startWithJobs(t)
	c.Must(c.ExchangeDeclare("shop", "fanout", true, false, false, false, nil))
	c.Bind("jobs", "", "shop", nil)
	c.SendConfirmed("shop", "", brokertest.Persistent("order"))
	c.Must(c.QueueUnbind("jobs", "", "shop", nil))
	c.Bind(c.Declare("billing", brokertest.QueueSpec{Durable: true}), "", "shop", nil)
	dryRun := []string{"replay", "--data", b.Dir, "--exchange", "shop", "--dry-run", "--json"}
	if out := run(t, dryRun...); !strings.Contains(out, `"queues":["billing"]`) {
		t.Error(out)
	}
	c.Must(c.ExchangeDelete("shop", false, false))
	if out := brokertest.Run(t, dryRun...); out.Code != 0 || !strings.Contains(out.Stderr, "no longer has exchange shop") {
		t.Errorf("%+v", out)
	}
}

func TestReplayThroughTheAPIKeepsSchedulesAndReleases(t *testing.T) {
	t.Parallel()
	b, api := startManaged(t)
	c := b.Connect(t)
	c.ConfirmMode()
	c.Declare("reminders", brokertest.QueueSpec{Durable: true})
	c.Declare("copy", brokertest.QueueSpec{Durable: true})
	for _, id := range []string{"tomorrow", "released"} {
		c.SendConfirmed("", "reminders", amqp.Publishing{MessageId: id, DeliveryMode: amqp.Persistent, Headers: amqp.Table{"x-opt-delivery-delay": 86_400_000}})
	}
	b.Operate(t, "queue", "release", "reminders", "--message-id", "released")
	for ready, source := range []string{`"select":{"queue":"reminders"}`, `"queue":"reminders"`} {
		apitest.Guest.Do(t, "POST", api+"/api/replay/%2F", `{"to_queue":"copy",`+source+`}`)
		c.WantReady("copy", ready)
	}
	b.Operate(t, "queue", "release", "copy", "--all")
	c.WantReady("copy", 4)
}

func TestReplayReportsNoFaultsOfItsOwnMaking(t *testing.T) {
	b, _, root := startWithJobs(t)
	quiet := func(when string) {
		t.Helper()
		if found, log := b.Operate(t, "attention"), b.Stderr.String(); strings.Contains(found, "unroutable") || strings.Contains(log, "closing channel") {
			t.Errorf("%s: attention says %q, and the log has:\n%s", when, found, log)
		}
	}
	b.Operate(t, "replay", "--yes", "--vhost", "/", "--flat-out", "--to-queue", "again", "--declare")
	root.WantReady("again", 1)
	quiet("after a replay to a new queue")

	// A replay checks its permissions in a transaction that it rolls back.
	ch, err := root.Conn.Channel()
	check(t, err)
	check(t, ch.Tx())
	check(t, ch.Publish("amq.direct", "rolled back", false, false, amqp.Publishing{}))
	check(t, ch.TxRollback())
	quiet("after a rollback")
	for range 2 {
		check(t, ch.Publish("amq.direct", "committed", false, false, amqp.Publishing{}))
	}
	check(t, ch.TxCommit())
	if found := b.Operate(t, "attention"); !strings.Contains(found, "2 messages unroutable") || strings.Contains(found, "rolled back") {
		t.Errorf("after a commit, attention says %q", found)
	}
}
