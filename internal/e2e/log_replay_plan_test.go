package e2e_test

import (
	"cmp"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/dev/apitest"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// Package contract checks that every way back sends each message once. These tests are for the options of single ways.

func (s *tenantSite) wantDrained(t *testing.T, queue string, want ...string) {
	t.Helper()
	if got := s.drain(queue); !slices.Equal(got, want) {
		t.Errorf("queue %s has %.10q, want %.10q", queue, got, want)
	}
}

func (s *tenantSite) replayByAPI(vhost, body string) string {
	return apitest.Do(s.T, http.MethodPost, s.admin+"/api/replay/"+vhost, body).Text
}

func TestReplaySkipsCopiesForEachDestination(t *testing.T) {
	t.Parallel()
	s := startTenantSite(t)
	s.durable("dead", "all")
	s.Declare("orders", brokertest.QueueSpec{Durable: true, Args: amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "dead"}})
	s.store("", "orders", "m")
	for range 2 {
		s.Must(s.Fetch("orders").Reject(false))
		s.WantReady("dead", 1)
		s.Operate(t, "queue", "retry", "dead", "--yes")
	}
	s.wantDrained(t, "orders", "m")
	archive := filepath.Join(t.TempDir(), "archive")
	s.Operate(t, "log", "export", "-o", archive)

	s.replayByAPI("%2F", `{"select":{},"to_origin":true}`)
	s.wantDrained(t, "orders", "m")

	if out := s.Operate(t, "log", "import", archive, "--to-queues"); !strings.Contains(out, "dead letters skipped: 3") {
		t.Errorf("the report does not count the skipped copies: %s", out)
	}
	s.wantDrained(t, "orders", "m")
	s.wantDrained(t, "dead", "m")

	s.Operate(t, "log", "import", archive, "--to-queue", "all", "--dead-letters")
	s.WantReady("all", 5)
}

func TestDelayedMessageThatSpansTwoJoinedArchivesIsImportedOnce(t *testing.T) {
	t.Parallel()
	s := startTenantSite(t)
	s.durable("due")
	s.Must(s.ExchangeDeclare("later", "x-delayed-message", true, false, false, false, amqp.Table{"x-delayed-type": "fanout"}))
	s.Bind("due", "", "later", nil)
	s.SendConfirmed("later", "", amqp.Publishing{DeliveryMode: 2, Headers: amqp.Table{"x-delay": 1}})
	s.WantReady("due", 1)
	archive := filepath.Join(t.TempDir(), "archive")
	joined := run(t, "log", "export", "--data", s.Dir, "--limit=1", "-o-") + run(t, "log", "export", "--data", s.Dir, "--queue=due", "-o-")
	s.Must(os.WriteFile(archive, []byte(joined), 0o600))
	if out := s.Operate(t, "log", "import", archive); !strings.HasPrefix(out, "1 message,") {
		t.Errorf("the import says: %s", out)
	}
}

func TestInterruptedReplayKeepsTheOrderOfScheduledMessages(t *testing.T) {
	t.Parallel()
	s := startTenantSite(t)
	s.durable("tickets", "copies")
	var bodies []string // too large to wait in memory
	for i := range 4 {
		bodies = append(bodies, strings.Repeat(fmt.Sprint(i), 2<<20))
		headers := amqp.Table{"x-opt-delivery-delay": (9 - i) * 3_600_000}
		s.SendConfirmed("", "tickets", amqp.Publishing{DeliveryMode: 2, MessageId: fmt.Sprint(i), Body: []byte(bodies[i]), Headers: headers})
	}
	s.store("", "tickets", "at once")
	for _, id := range []string{"2", "3", "0", "1"} {
		s.Operate(t, "queue", "release", "tickets", "--message-id", id)
	}
	args := []string{"replay", "--data", s.Dir, "--queue=tickets", "--held", "--to-queue=copies", "--progress-file", filepath.Join(t.TempDir(), "progress")}
	for sent := 1; sent <= 2; sent++ {
		interrupted := exec.Command(brokertest.Binary(t), append(args, "--rate=0.001")...)
		s.Must(interrupted.Start())
		s.WantReady("copies", sent)
		s.Must(interrupted.Process.Signal(syscall.SIGINT))
		_ = interrupted.Wait() // it was stopped
	}
	for _, complete := range []bool{false, true} {
		if out := brokertest.Run(t, append(args, "--flat-out")...); out.Code != 0 || strings.Contains(out.Stderr, "is complete") != complete {
			t.Errorf("the replay was complete: %t; %+v", complete, out)
		}
	}
	s.wantDrained(t, "copies", "at once", bodies[2], bodies[3], bodies[0], bodies[1])
}

func TestReplayThroughTheAPILeavesOutADeletedHostOfTheSameName(t *testing.T) {
	t.Parallel()
	s := startTenantSite(t)
	for _, body := range []string{"former", "current"} {
		if body == "current" {
			s.Operate(t, "vhost", "delete", "tenant")
		}
		s.Operate(t, "vhost", "add", "tenant")
		s.Operate(t, "permission", "set", "guest", "-p", "tenant")
		s.Operate(t, "queue", "declare", "q", "-p", "tenant")
		s.Operate(t, "queue", "publish", "q", body, "-p", "tenant")
	}
	answer := s.replayByAPI("tenant", `{"select":{},"to_queue":"q","dry_run":true}`)
	if strings.Contains(answer, "former") || !strings.Contains(answer, "current") || !strings.Contains(answer, `"messages":1,`) {
		t.Errorf("the replay finds\n%s", answer)
	}
}

// stageReplay sends a replay below a prefix such as [api.PlanPrefix], and returns its plan or its result.
func (s *tenantSite) stageReplay(t *testing.T, prefix, vhost, body, token string) *api.Plan {
	t.Helper()
	line, _ := apitest.At(s.admin+prefix).Stage(t, http.MethodPost, "/replay/"+vhost, body, token)
	if line.Error != "" {
		t.Fatalf("%s: %s", body, line.Reason)
	}
	return cmp.Or(line.Plan, line.Result)
}

func TestAPlannedReplaySendsItsOwnHostsMessagesOnce(t *testing.T) {
	t.Parallel()
	s := startTenantSite(t)
	s.Operate(t, "vhost", "add", "tenant")
	s.Operate(t, "queue", "declare", "q", "-p", "tenant")
	s.Operate(t, "queue", "publish", "q", "foreign", "-p", "tenant")
	s.durable("q")
	s.store("", "q", "first")
	s.store("", "q", "second")
	const again = `{"select":{"queue":"q","since":"1h"},"to_queue":"q"}`
	p := s.stageReplay(t, api.PlanPrefix, "%2F", again, "")
	if p.Totals.Sent != 2 || p.Samples[0].Body != "first" {
		t.Fatalf("plan: %+v", p)
	}
	s.store("", "q", "later")
	for _, want := range []int{2, 0} {
		if result := s.stageReplay(t, api.ApplyPrefix, "%2F", again, p.Token); result.Totals.Sent != want || result.Incomplete {
			t.Errorf("result: %+v, want %d sent", result, want)
		}
	}
	s.wantDrained(t, "q", "first", "second", "later", "first", "second")
}

func TestAReplayByConsumerCountsTheUnknownOutcomes(t *testing.T) {
	in := newIncident(t)
	in.declare("work", nil)
	in.c.SendConfirmed("", "work", amqp.Publishing{Body: []byte("transient")})
	in.c.Fetch("work")
	in.send("work", nil, "acked") // its sync covers the first
	check(t, in.c.Fetch("work").Ack(false))
	in.run("log cat --queue work --acked-by shop", "acked")
	in.send("a", nil, "synced")
	in.killAndLoseIndex()
	s := &tenantSite{Client: in.c, admin: "http://guest:guest@" + strings.TrimPrefix(in.Announced(t, "^management API"), "http://")}
	answer := s.replayByAPI("%2F", `{"select":{"queue":"work","acked-by":"shop"},"to_queue":"b"}`)
	if !strings.Contains(answer, `"unknown_outcomes":1`) || !strings.Contains(answer, `"arrived":1,"done":true,"complete":false`) {
		t.Errorf("the replay answers\n%s", answer)
	}
}
