package e2e_test

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/streamtest"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/tools/archive"
)

// replaySite is a broker whose queues billing and mail have both received and acked three orders.
type replaySite struct {
	*tenantSite
	t      *testing.T
	backup *backedUp
	source string // a key of replaySources
}

var replayedOrders = []string{"order 0", "order 1", "order 2"}

// replaySources return the arguments with which 'millrace replay' reads the site's messages, and sends them back to it.
var replaySources = map[string]func(s *replaySite) []string{
	"folder": func(s *replaySite) []string { return []string{"--data", s.Dir} },
	"url":    func(s *replaySite) []string { return []string{"--url", s.admin} },
	"archive": func(s *replaySite) []string {
		path := filepath.Join(s.t.TempDir(), "archive")
		s.Operate(s.t, "log", "export", "-o", path)
		return []string{"--archive", path, "--data", s.Dir}
	},
	"backup": func(s *replaySite) []string {
		s.backup.awaitUploads()
		return []string{"--backup", s.backup.bucket, "--key-file", s.backup.keys, "--data", s.Dir}
	},
	"API": nil,
}

func startReplaySite(t *testing.T, source string) *replaySite {
	s := &replaySite{tenantSite: new(tenantSite), t: t, backup: newBackedUp(t), source: source}
	s.Broker = brokertest.Start(t, t.TempDir(), append(s.backup.flags(), "--http", "127.0.0.1:0")...)
	s.backup.Broker, s.admin, s.Client = s.Broker, "http://guest:guest@"+s.Announced(t, "^management API"), s.Connect(t)
	s.ConfirmMode()
	s.Declare("billing", brokertest.QueueSpec{Durable: true, Args: amqp.Table{"x-deduplicate-ids": "1h"}})
	s.durable("mail")
	s.Bind("billing", "", "amq.fanout", nil)
	s.Bind("mail", "", "amq.fanout", nil)
	for _, order := range replayedOrders {
		s.SendConfirmed("amq.fanout", "", amqp.Publishing{DeliveryMode: amqp.Persistent, MessageId: order, Body: []byte(order)})
	}
	s.wantDrained(t, "billing", replayedOrders...)
	s.wantDrained(t, "mail", replayedOrders...)
	return s
}

// replayOutcome is what the last line of a replay says.
type replayOutcome struct {
	Kind     string
	Arrived  int
	Complete bool
	After    string
}

func (s *replaySite) command(args ...string) brokertest.Result {
	return brokertest.Run(s.t, append(append([]string{"replay", "--flat-out"}, args...), replaySources[s.source](s)...)...)
}

// replay replays the messages of a queue, to another one unless to is empty.
func (s *replaySite) replay(queue, to string) (last replayOutcome) {
	if s.source == "API" {
		request := map[string]any{"select": map[string]string{"queue": queue}}
		if to != "" {
			request["to_queue"] = to
		}
		body, _ := json.Marshal(request)
		return lastReplayOutcome(s.replayByAPI("%2F", string(body)))
	}
	args := []string{"--json", "--queue", queue}
	if to != "" {
		args = append(args, "--to-queue", to)
	}
	got := s.command(args...)
	if last = lastReplayOutcome(got.Stdout); got.Code != map[bool]int{true: 0, false: 1}[last.Complete] {
		s.t.Errorf("the exit code contradicts the result: %+v", got)
	}
	return last
}

func lastReplayOutcome(output string) (last replayOutcome) {
	for text := range strings.Lines(output) {
		var line replayOutcome
		if json.Unmarshal([]byte(text), &line) == nil && (line.Kind == "sent" || line.Kind == "replayed") {
			last = line
		}
	}
	return last
}

func (s *replaySite) wantReplayed(queue, to string, arrived int, complete bool) {
	s.t.Helper()
	if got := s.replay(queue, to); got.Arrived != arrived || got.Complete != complete {
		s.t.Errorf("replay of %s to %q: %+v, want %d arrived, complete: %t", queue, to, got, arrived, complete)
	}
}

func (s *replaySite) wantOutput(pattern string, args ...string) {
	s.t.Helper()
	if got := s.Operate(s.t, args...); !regexp.MustCompile(pattern).MatchString(got) {
		s.t.Errorf("%q does not print %q:\n%s", args, pattern, got)
	}
}

// lsnsOf returns the record numbers of the messages that a queue has received.
func (s *replaySite) lsnsOf(queue string) (lsns []string) {
	for line := range strings.Lines(s.Operate(s.t, "log", "cat", "--json", "--kind=publish", "--queue", queue)) {
		var record struct{ LSN json.Number }
		s.Must(json.Unmarshal([]byte(line), &record))
		lsns = append(lsns, record.LSN.String())
	}
	return lsns
}

func TestReplayRules(t *testing.T) {
	t.Parallel()
	rules := []struct {
		name        string
		onlyCommand bool
		check       func(t *testing.T, s *replaySite)
	}{
		{"feeds only the selected queue, past its deduplication", false, func(t *testing.T, s *replaySite) {
			s.wantReplayed("billing", "", 3, true)
			s.wantDrained(t, "billing", replayedOrders...)
			s.wantDrained(t, "mail")
		}},
		{"sends each original once", false, func(t *testing.T, s *replaySite) {
			s.durable("copies")
			for _, way := range [][2]string{{"billing", ""}, {"billing", "copies"}, {"copies", ""}} {
				for range 3 {
					s.wantReplayed(way[0], way[1], 3, true)
					s.wantDrained(t, cmp.Or(way[1], way[0]), replayedOrders...)
				}
			}
		}},
		{"sends each original once to its exchange", true, func(t *testing.T, s *replaySite) {
			s.Operate(t, "queue", "delete", "billing")
			for _, more := range []string{"--yes", "--yes", "--dead-letters"} {
				if got := s.command("--exchange=amq.fanout", more); got.Code != 0 {
					t.Errorf("%+v", got)
				}
				s.wantDrained(t, "mail", replayedOrders...)
			}
		}},
		{"names the operator", false, func(t *testing.T, s *replaySite) {
			s.wantReplayed("billing", "", 3, true)
			copies := s.lsnsOf("billing")
			brokertest.Eventually(t, "the publishers", func() bool {
				story := s.Operate(t, "log", "explain", copies[3])
				return regexp.MustCompile(`user guest, connection "?(millrace replay by|HTTP API).*\nA replay of message ` + copies[0] + `\n`).MatchString(story)
			})
		}},
		{"has an audit entry", false, func(_ *testing.T, s *replaySite) {
			s.wantReplayed("billing", "mail", 3, true)
			s.wantOutput(`guest from \S+ +replay +billing in vhost /, 3 messages to mail`, "audit")
		}},
		{"stops at a full queue", false, func(t *testing.T, s *replaySite) {
			s.durable("overflow")
			for _, overflow := range []string{"drop-head", "reject-publish", "reject-publish-dlx"} {
				s.Declare(overflow, brokertest.QueueSpec{Durable: true, Args: amqp.Table{
					"x-max-length": 2, "x-overflow": overflow, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "overflow",
				}})
				s.wantReplayed("billing", overflow, 2, false)
				s.wantDrained(t, overflow, replayedOrders[:2]...)
			}
			s.wantDrained(t, "overflow")
		}},
		{"fails without its queue", false, func(t *testing.T, s *replaySite) {
			s.Operate(t, "queue", "delete", "billing")
			s.wantReplayed("billing", "", 0, false)
			s.wantDrained(t, "mail")
		}},
		{"counts duplicates as missing", true, func(t *testing.T, s *replaySite) {
			got := s.command("--queue", "billing", "--as-published")
			if got.Code != 1 || !strings.Contains(got.Stdout, "0 of 3 messages arrived") || !strings.Contains(got.Stdout, "dropped as duplicates: 3") {
				t.Errorf("%+v", got)
			}
			s.wantDrained(t, "mail", replayedOrders...)
		}},
		{"sends the whole history only if asked", true, func(t *testing.T, s *replaySite) {
			for _, args := range [][]string{{"--to-queue=mail"}, {"--to-queue=mail", "--vhost=/"}} {
				s.command(args...).WantRefusal(t, 2, "--yes")
			}
			if got := s.command("--to-queue=mail", "--yes"); got.Code != 0 {
				t.Errorf("%+v", got)
			}
			s.wantDrained(t, "mail", replayedOrders...)
		}},
	}
	for _, rule := range rules {
		for source := range replaySources {
			if source == "API" && rule.onlyCommand {
				continue
			}
			t.Run(rule.name+"/"+source, func(t *testing.T) {
				t.Parallel()
				rule.check(t, startReplaySite(t, source))
			})
		}
	}
}

func TestReplaysAreOneMessageWithoutTheirOriginal(t *testing.T) {
	t.Parallel()
	s := startReplaySite(t, "folder")
	// Each replay adds a set of three copies. The last selects the second set, made of the originals, and the third, made of the first.
	for _, set := range []int{0, 0, 1, 2} {
		got := s.command("--queue=billing", "--from", s.lsnsOf("billing")[3*set])
		if got.Code != 0 {
			t.Errorf("%+v", got)
		}
		s.wantDrained(t, "billing", replayedOrders...)
	}
}

func TestReplaysOfBundledMessagesAreSentOnce(t *testing.T) {
	b, _ := startWithBundles(t)
	c := b.Connect(t)
	c.Declare("copies", brokertest.QueueSpec{Durable: true})
	for _, flags := range []string{"--queue=events", "--queue=events", "--queue=copies", "--since=1h"} {
		b.Operate(t, "replay", "--body=m7", "--to-queue=copies", "--flat-out", flags)
		c.WantReady("copies", 11)
		c.WantBodies("copies", append([]string{"m7"}, streamtest.Bodies(70, 80)...)...)
	}
}

// The guide's story: docs/recover.md.
func TestOnlyTheBadVersionsMessagesAreReplayed(t *testing.T) {
	t.Parallel()
	guide, err := os.ReadFile("../../docs/recover.md")
	check(t, err)
	commands := regexp.MustCompile(`(?m)^    millrace (replay .*--acked-by.*)$`).FindAllStringSubmatch(string(guide), -1)
	if len(commands) != 2 {
		t.Fatalf("the guide has the commands %q, want a dry run and a replay", commands)
	}
	dryRun, replay := strings.Fields(commands[0][1]), strings.Fields(commands[1][1])

	s := startTenantSite(t)
	s.durable("billing", "mail")
	s.Bind("billing", "", "amq.fanout", nil)
	s.Bind("mail", "", "amq.fanout", nil)
	// work has a version ack the next messages, which must be these.
	work := func(version string, bodies ...string) {
		c := s.ConnectWith(t, amqp.Config{Properties: amqp.Table{"connection_name": version}})
		for _, d := range c.WantBodies("billing", bodies...) {
			c.Must(d.Ack(false))
		}
		c.Disconnect()
	}
	s.store("amq.fanout", "", "1", "2", "3")
	s.SendConfirmed("amq.fanout", "", amqp.Publishing{Body: []byte("transient")})
	work("billing-v1", "1")
	work("billing-v2", "2")
	work("billing-v1", "3")
	work("billing-v2", "transient")

	for _, version := range []string{"billing-v2", "billing-v1"} { // the first replay reaches the bad version again
		brokertest.Eventually(t, "the acks", func() bool { return strings.Contains(s.Operate(t, dryRun...), "\n2 messages, ") })
		s.Operate(t, replay...)
		s.WantReady("billing", 2)
		work(version, "2", "transient")
	}
	s.wantDrained(t, "billing")
	s.wantDrained(t, "mail", "1", "2", "3", "transient")
}

func TestReplayCannotForgeALink(t *testing.T) {
	t.Parallel()
	s := startTenantSite(t)
	s.durable("secret", "own")
	s.store("", "secret", "order")
	s.Operate(t, "permission", "set", "ann", "^own$", ".*", "^own$")
	s.Operate(t, "vhost", "add", "other")
	s.Operate(t, "permission", "set", "guest", "-p", "other")
	s.Operate(t, "queue", "declare", "own", "-p", "other")
	exported, err := archive.NewReader(strings.NewReader(s.Operate(t, "log", "export", "-o-")))
	check(t, err)
	original, err := exported.Next()
	check(t, err)

	for name, c := range map[string]struct {
		url    string
		change func(*archive.Message)
	}{
		"the same message":     {s.URL, func(*archive.Message) {}},
		"another body":         {s.URL, func(m *archive.Message) { m.Body = []byte("forge") }},
		"other properties":     {s.URL, func(m *archive.Message) { m.Header = wire.AppendHeader(nil, 5, &wire.Properties{Type: "x"}) }},
		"another log":          {s.URL, func(m *archive.Message) { m.Time = m.Time.Add(time.Second) }},
		"no message":           {s.URL, func(m *archive.Message) { m.LSN = 1 }},
		"no record":            {s.URL, func(m *archive.Message) { m.LSN = 1 << 60 }},
		"another virtual host": {s.URL + "other", func(*archive.Message) {}},
		"no read permission":   {s.As("ann", "secret", "/").URL, func(*archive.Message) {}},
	} {
		m := *original
		c.change(&m)
		path := filepath.Join(t.TempDir(), "archive")
		var file bytes.Buffer
		w, err := archive.NewWriter(&file, archive.Head{})
		check(t, err)
		check(t, errors.Join(w.Write(&m), w.Close(), os.WriteFile(path, file.Bytes(), 0o600)))
		run(t, "replay", "--archive", path, "--to-url", c.url, "--to-queue=own", "--yes")
		var copied struct{ LSN json.Number }
		check(t, json.Unmarshal([]byte(s.Operate(t, "log", "tail", "--json", "--kind=publish", "--lines=1")), &copied))
		story := s.Operate(t, "log", "explain", copied.LSN.String())
		if strings.Contains(story, "A replay of message") != (name == "the same message") {
			t.Errorf("%s:\n%s", name, story)
		}
	}
}

func TestRepeatOfAPartialReplaySendsTheRest(t *testing.T) {
	t.Parallel()
	s := startReplaySite(t, "folder")
	s.Declare("small", brokertest.QueueSpec{Durable: true, Args: amqp.Table{"x-max-length": 2}})
	const request = `{"select":{"queue":"billing"},"to_queue":"small"%s}`
	answer := s.replayByAPI("%2F", fmt.Sprintf(request, ""))
	if !strings.Contains(answer, "2 of 3 messages arrived") {
		t.Errorf("the error does not say how many arrived: %s", answer)
	}
	s.wantDrained(t, "small", replayedOrders[:2]...)
	answer = s.replayByAPI("%2F", fmt.Sprintf(request, fmt.Sprintf(`,"after":%q`, lastReplayOutcome(answer).After)))
	if !lastReplayOutcome(answer).Complete {
		t.Errorf("the repeat is not complete: %s", answer)
	}
	s.wantDrained(t, "small", replayedOrders[2])
	for _, after := range []string{"1.0", "soon"} {
		if answer := s.replayByAPI("%2F", fmt.Sprintf(request, `,"after":"`+after+`"`)); !strings.Contains(answer, "bad_request") {
			t.Errorf("after %s: %s", after, answer)
		}
	}

	progress := filepath.Join(t.TempDir(), "progress")
	for run, want := range [][]string{replayedOrders[:2], replayedOrders[2:]} {
		if got := s.command("--queue=billing", "--to-queue=small", "--progress-file", progress); got.Code != 1-run {
			t.Errorf("run %d: %+v", run, got)
		}
		s.wantDrained(t, "small", want...)
	}
}

func TestAReplayByOutcomeFeedsOnlyTheQueuesWithThatOutcome(t *testing.T) {
	t.Parallel()
	for _, source := range []string{"folder", "url"} {
		s := startReplaySite(t, source)
		s.store("amq.fanout", "", "bad")
		worker := s.ConnectWith(t, amqp.Config{Properties: amqp.Table{"connection_name": "v2"}})
		worker.Must(worker.WantBodies("billing", "bad")[0].Reject(false))
		s.wantDrained(t, "mail", "bad")
		brokertest.Eventually(t, "the reject", func() bool { return s.Operate(t, "log", "outcomes", "--rejected-by=v2") != "" })
		for _, route := range []string{"--yes", "--to-queues"} {
			if got := s.command("--rejected-by=v2", route); got.Code != 0 {
				t.Errorf("%+v", got)
			}
			s.wantDrained(t, "billing", "bad")
			s.wantDrained(t, "mail")
		}
		if got := s.command("--selector=outcome.result <> 'ack'"); got.Code != 2 || !strings.Contains(got.Stderr, "acked") {
			t.Errorf("a mistyped result: %+v", got)
		}
	}
}

// resumeIntoFullQueue replays the site's orders to a broker whose queue mail has room for one, and whose queue billing has no limit.
func (s *replaySite) resumeIntoFullQueue(to *brokertest.Broker) {
	t, c := s.t, to.Connect(s.t)
	c.Declare("billing", brokertest.QueueSpec{Durable: true})
	c.Declare("mail", brokertest.QueueSpec{Durable: true, Args: amqp.Table{"x-max-length": 1, "x-overflow": "reject-publish"}})
	progress := filepath.Join(t.TempDir(), "progress")
	for i, order := range replayedOrders {
		got := s.command("--queue=billing", "--queue=mail", "--force", "--progress-file", progress, "--to-url", to.URL)
		if (got.Code == 0) != (i == len(replayedOrders)-1) {
			t.Errorf("run %d: %+v", i, got)
		}
		c.Must(c.WantBodies("mail", order)[0].Ack(false))
		c.WantReady("mail", 0)
	}
	c.WantReady("billing", len(replayedOrders))
}

func TestAResumedReplayRepeatsNothingAfterAFullQueue(t *testing.T) {
	t.Parallel()
	startReplaySite(t, "folder").resumeIntoFullQueue(brokertest.Start(t, t.TempDir()))
}

func TestAResumedReplayRepeatsNothingAfterAFullQueueOfRabbitMQ(t *testing.T) {
	t.Parallel()
	home := brokertest.NeedsRabbitMQ(t)
	startReplaySite(t, "folder").resumeIntoFullQueue(&brokertest.Broker{URL: brokertest.StartRabbitMQ(t, home).URL})
}
