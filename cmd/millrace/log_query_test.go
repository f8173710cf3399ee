package main_test

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/spf13/cobra"

	main "github.com/millrace-mq/millrace/cmd/millrace"
	"github.com/millrace-mq/millrace/internal/dev/apitest"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/streamtest"
	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/internal/wire/streamwire"
	"github.com/millrace-mq/millrace/server"
	"github.com/millrace-mq/millrace/server/millracetest"
	"github.com/millrace-mq/millrace/tools"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/operate"
)

// runInProcess runs millrace, or one of RabbitMQ's tools, without starting a process. Its standard input is a password.
func runInProcess(ctx context.Context, args ...string) brokertest.Result {
	return runBelow(ctx, main.RootCommand, args)
}

// runBelow is runInProcess with a tree of commands from root.
func runBelow(ctx context.Context, root func() *cobra.Command, args []string) brokertest.Result {
	var out, told strings.Builder
	streams := command.Streams{In: strings.NewReader("password\n"), Out: &out, Err: &told}
	var code int
	if operate.IsRabbitMQ(args[0]) {
		code = operate.RabbitMQ(ctx, args[0], streams, args[1:])
	} else {
		code = command.Run(ctx, root(), streams, args)
	}
	return brokertest.Result{Code: code, Stdout: out.String(), Stderr: told.String()}
}

// startWithLogTool starts a broker that reads its log in this process. seen gets each frame, unless it is nil.
func startWithLogTool(t *testing.T, seen func(logquery.Frame), options ...millracetest.Option) *millracetest.Broker {
	return millracetest.Start(t, func(cfg *server.Config) {
		for _, set := range options {
			set(cfg)
		}
		cfg.LogTool = func(ctx context.Context, q *logquery.Query, emit logquery.Emit) error {
			return tools.Reader(cfg.Data, "test", tools.Offline{})(ctx, q, func(f logquery.Frame) error {
				if seen != nil {
					seen(f)
				}
				return emit(f)
			})
		}
	})
}

// runAll runs command lines that must succeed.
func runAll(t *testing.T, lines ...string) {
	t.Helper()
	for _, line := range lines {
		if got := runInProcess(t.Context(), strings.Fields(line)...); got.Code != 0 {
			t.Fatalf("%s: %+v", line, got)
		}
	}
}

func TestLogCommandsAnswerTheQueriesOfTheAPI(t *testing.T) {
	t.Parallel()
	var mu sync.Mutex
	var newest uint64 // of the hits
	var hasGap bool
	streams := brokertest.FreeAddress(t, "127.0.0.1")
	b := startWithLogTool(t, func(f logquery.Frame) {
		mu.Lock()
		defer mu.Unlock()
		if f.Hit != nil {
			newest = max(newest, f.Hit.LSN)
		}
		hasGap = hasGap || f.Searched != nil && f.Searched.Gap != nil
	}, func(cfg *server.Config) {
		cfg.Stream.Listen, cfg.SegmentSize, cfg.RetainBytes, cfg.CheckpointEvery = streams, 256<<10, 256<<10, 10*time.Millisecond
	})
	at := " --data " + b.Data
	runAll(t, "user add ann --tags management"+at, "permission set ann ^$ ^$ ^orders$"+at, "queue declare orders"+at, "queue declare secret"+at,
		"queue publish orders order-1"+at, "queue publish orders order-2"+at, "queue publish secret order-3"+at)
	ask := func(user, path, body, want string) {
		t.Helper()
		method := http.MethodGet
		if body != "" {
			method = http.MethodPost
		}
		client := apitest.At(strings.TrimSuffix(b.HTTPURL, "/"))
		if user != "guest" {
			client = client.As(user, "password")
		}
		if got := client.Do(t, method, path, body); got.StatusCode != http.StatusOK || !strings.Contains(got.Text, want) {
			t.Errorf("%s %s: %s; want %s", path, body, got, want)
		}
	}
	ask("guest", "/api/search?text=order-&limit=1", "", `"order-3"`)
	ask("ann", "/api/search?text=order-", "", `"found":2`)
	ask("guest", "/api/log/queue?name=orders", "", `"messages":2`)
	ask("guest", "/api/replay/%2F", `{"queue":"orders","to_queue":"secret","missing":true,"dry_run":true}`, `"messages":2`)
	ask("guest", "/api/replay/%2F", `{"select":{"queue":"secret"},"to_queue":"orders","dry_run":true}`, `"bytes":7`)
	ask("guest", "/api/exchanges/%2F/amq.default/republish", fmt.Sprintf(`{"record":%d}`, newest), `"routed":true`)
	c := streamtest.Dial(t, streams, "/")
	c.Must(streamwire.Create, "events", 0)
	c.Must(streamwire.DeclarePublisher, uint8(0), "", "events")
	c.Publish(streamtest.Numbered(70, 73)...)
	ask("guest", "/api/search?text=m7&limit=1", "", `"m70"`) // a page ends only with its record
	// As Protobuf, each message of that bundle is cut off.
	ask("guest", "/api/search?queue=events&selector=body.a=1&decode-as=protobuf", "", `"undecoded":{"bodies":3,`)
	ask("guest", "/api/queues/%2F/events/messages/list", `{"selector":"body.a=1","decode_as":"protobuf"}`, `"undecoded":{"bodies":3,`)
	runAll(t, "queue declare flood"+at)
	brokertest.Eventually(t, "the history to move on", func() bool {
		runAll(t, "queue publish flood "+strings.Repeat("x", 100_000)+at)
		ask("guest", "/api/queues/%2F/flood/get", `{"count":1,"ackmode":"ack_requeue_false","encoding":"auto"}`, "xxx")
		ask("ann", "/api/search?text=nothing", "", `"found":0`)
		return hasGap
	})
	ask("ann", "/api/search?text=nothing", "", `"history_gap"`)

	for _, view := range []logquery.View{
		logquery.Search, logquery.Cat, logquery.Tail, logquery.Stat, logquery.Explain, logquery.Queue, logquery.Bindings, logquery.Files,
		logquery.Export, logquery.Audit, logquery.Plan, logquery.Erasable,
	} {
		forgetful := logquery.New(view)
		forgetful.Selector = "TRUE"
		var sent []byte
		err := tools.Reader(b.Data, "test", tools.Offline{})(t.Context(), forgetful, func(f logquery.Frame) error {
			sent = append(sent, f.Out...)
			return nil
		})
		if bytes.Contains(sent, []byte("flood")) || err == nil && !view.TakesScope() {
			t.Errorf("%s without a scope has read %q: %v", view, sent, err)
		}
	}
}
