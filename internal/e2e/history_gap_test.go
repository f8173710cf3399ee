package e2e_test

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/dev/apitest"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/logquery"
)

// outliveHistory consumes other messages until one that was consumed just now has left the log.
func outliveHistory(t *testing.T, b *brokertest.Broker, c *brokertest.Client) {
	c.Declare("flood", brokertest.QueueSpec{Durable: true})
	body := []byte("landmark")
	for range 80 {
		c.SendConfirmed("", "flood", brokertest.Persistent(string(body)))
		c.Must(c.Fetch("flood").Ack(false))
		body = make([]byte, 100_000)
		rand.Read(body)
	}
	brokertest.Eventually(t, "the history to move on", func() bool {
		return !strings.Contains(brokertest.Run(t, "log", "cat", "--body", "landmark", "--data", b.Dir).Stdout, "landmark")
	})
}

func TestRangeBeforeTheHistoryIsReported(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, t.TempDir(), "--http", "127.0.0.1:0", "--segment-size=256KiB", "--retain-bytes=1MiB", "--checkpoint-every=250ms")
	url, c := "http://guest:guest@"+b.Announced(t, "^management API"), b.Connect(t)
	c.ConfirmMode()
	c.Declare("billing", brokertest.QueueSpec{Durable: true})
	consume := func(body string) {
		c.SendConfirmed("", "billing", brokertest.Persistent(body))
		c.Must(c.Fetch("billing").Ack(false))
	}
	everywhere := func(selection string, wantGap bool) {
		t.Helper()
		incomplete := wantGap && (strings.Contains(selection, "--since") || strings.Contains(selection, "--to"))
		for _, line := range []string{
			"log cat", "log tail --lines 1000", "log search order", "log stat", "log export -f -o " + filepath.Join(t.TempDir(), "archive"),
			"replay --dry-run", "replay --flat-out --to-queue copies",
		} {
			for _, source := range []string{"--data=" + b.Dir, "--url=" + url} {
				if line == "log stat" && strings.HasPrefix(source, "--url") { // it reads only folders
					continue
				}
				args := append(strings.Fields(line+" "+selection), source)
				code := 0
				if incomplete && (args[1] == "export" || args[1] == "--flat-out") { // these leave something incomplete behind
					code = 1
				}
				if got := brokertest.Run(t, args...); got.Code != code || (strings.Count(got.Stderr, api.HistoryGapWarning) == 1) != wantGap ||
					strings.Contains(got.Stderr, "may be incomplete") != incomplete {
					t.Errorf("%q: want a warning: %t, got %+v", args, wantGap, got)
				}
				got := brokertest.Run(t, append(args, "--json")...)
				malformed := slices.ContainsFunc(slices.Collect(strings.Lines(got.Stdout)), func(l string) bool { return !json.Valid([]byte(l)) })
				if got.Code != code || malformed || strings.Contains(got.Stdout, `"history_gap"`) != wantGap {
					t.Errorf("%q: want a gap in JSON: %t, got %+v", args, wantGap, got)
				}
			}
		}
	}
	c.Declare("copies", brokertest.QueueSpec{Durable: true})
	c.Declare("kept", brokertest.QueueSpec{Durable: true})
	b.Operate(t, "policy", "set", "week", "^kept$", "history-time=7d")
	c.SendConfirmed("", "kept", brokertest.Persistent("kept order"))
	c.Must(c.Fetch("kept").Ack(false))
	c.Declare("again", brokertest.QueueSpec{Durable: true})
	consume("old order")
	everywhere("--queue billing --since 1h", false)
	outliveHistory(t, b, c)
	consume("new order")
	everywhere("--queue billing --since 1h", true)
	everywhere("--queue kept --since 1h", false)
	everywhere("--queue kept --queue billing --since 1h", true)
	everywhere("--queue billing", true)

	b.Operate(t, "queue", "delete", "again")
	c.Must(c.ExchangeDeclare("shop", "fanout", true, false, false, false, nil))
	for _, name := range []string{"young", "again"} {
		c.Declare(name, brokertest.QueueSpec{Durable: true})
		c.Must(c.QueueBind(name, "", "shop", false, nil))
	}
	c.SendConfirmed("shop", "", brokertest.Persistent("young order"))
	everywhere("--queue young --queue kept --since 1h", false)
	everywhere("--exchange shop --since 1h", false)
	everywhere("--queue again --since 1h", true)
	b.Operate(t, "vhost", "add", "young")
	now := time.Now().Format(time.RFC3339Nano)
	for line, code := range map[string]int{
		"--vhost young --since 1h": 0, "--queue young --at " + now: 0, "--queue billing --at " + now: 1, "--queue billing --to 20": 1,
	} {
		if got := brokertest.Run(t, strings.Fields("log export -o - --data "+b.Dir+" "+line)...); got.Code != code {
			t.Errorf("export %s: got exit code %d, want %d: %s", line, got.Code, code, got.Stderr)
		}
	}
	for selection, complete := range map[string]bool{
		`"queue":"billing"`: true, `"queue":"young","since":"1h"`: true, `"queue":"billing","since":"1h"`: false,
	} {
		got := apitest.Must(t, "POST", url+"/api/replay/%2F", `{"select":{`+selection+`},"to_queue":"copies"}`)
		if strings.Contains(got, `"complete":true`) != complete {
			t.Errorf("replay of %s: want complete: %t, got %s", selection, complete, got)
		}
	}
	if got := brokertest.Run(t, "audit", "--url", url); got.Stderr != "" || !strings.Contains(got.Stdout, "policy.put") {
		t.Errorf("the audit trail is complete, but got %+v", got)
	}
	for _, shown := range []string{b.Operate(t, "status"), b.Operate(t, "queue", "show", "kept")} {
		if !strings.Contains(shown, "reaches back") {
			t.Errorf("no history in %s", shown)
		}
	}

	var newest logquery.Hit
	check(t, json.Unmarshal([]byte(apitest.Must(t, "GET", url+"/api/log/tail?lines=1&queue=billing&kind=publish", nil)), &newest))
	everywhere("--queue billing --from "+newest.Time, false)

	for _, route := range [][3]string{
		{"GET", "/api/search?text=nothing"},
		{"POST", "/api/replay/%2F", `{"select":{"since":"1h"},"to_queue":"copies","dry_run":true}`},
		{"POST", "/api/rescue/%2F", `{"dry_run":true}`},
		{"GET", "/api/log/stat?since=1h"},
		{"GET", fmt.Sprint("/api/log/queue?name=billing&at=", newest.LSN)},
	} {
		if got := apitest.Must(t, route[0], url+route[1], route[2]); !strings.Contains(got, `"history_gap"`) {
			t.Errorf("%s: no gap in %s", route, got)
		}
	}
	brokertest.Run(t, "log", "explain", "--message-id", "old", "--url", url).WantRefusal(t, 1, "the history reaches back only to")
	if got := brokertest.Run(t, "replay", "--held", "--queue", "copies", "--dry-run", "--url", url); strings.Contains(got.Stderr, "history") {
		t.Errorf("a queue's present contents are complete, but got %+v", got)
	}
}

func TestARecordingBeginsWithTheCompleteHistory(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, t.TempDir(), "--segment-size=256KiB", "--retain-bytes=1MiB", "--checkpoint-every=250ms")
	c := b.Connect(t)
	c.ConfirmMode()
	c.Declare("dead", brokertest.QueueSpec{Durable: true})
	c.SendConfirmed("", "dead", brokertest.Persistent("an old order"))
	outliveHistory(t, b, c)
	c.SendConfirmed("", "flood", brokertest.Persistent("a new order"))
	for from, want := range map[string]string{"--from=": "to 1 queue, ", "--from=1": "to 2 queues, "} {
		got := brokertest.Run(t, "bench", "--recording", b.Dir, "--flat-out", from)
		if got.Code != 0 || !strings.Contains(got.Stderr, want) || !strings.Contains(got.Stdout, "left out, since") && !strings.Contains(got.Stdout, "rate is too low") {
			t.Errorf("%s: want a recording %s and a note in the report; got %+v", from, want, got)
		}
	}
}

func TestAResumedReplayFailsIfTheHistoryHasPassedItsPlace(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, t.TempDir(), "--segment-size=256KiB", "--retain-bytes=1MiB", "--checkpoint-every=250ms")
	c := b.Connect(t)
	c.ConfirmMode()
	c.Declare("billing", brokertest.QueueSpec{Durable: true})
	_, err := c.QueueDeclare("small", true, false, false, false, map[string]any{"x-max-length": 1, "x-overflow": "reject-publish"})
	check(t, err)
	for range 3 {
		c.SendConfirmed("", "billing", brokertest.Persistent("order"))
		c.Must(c.Fetch("billing").Ack(false))
	}
	args := []string{"replay", "--data", b.Dir, "--queue=billing", "--to-queue=small", "--flat-out", "--progress-file", filepath.Join(t.TempDir(), "progress")}
	brokertest.Run(t, args...) // the queue is full after one message
	c.Must(c.Fetch("small").Ack(false))
	outliveHistory(t, b, c)
	if got := brokertest.Run(t, args...); got.Code != 1 || !strings.Contains(got.Stderr, "the history lacks a part") {
		t.Errorf("two messages were never sent, but got %+v", got)
	}
}
