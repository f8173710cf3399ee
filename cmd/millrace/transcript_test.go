package main_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/rogpeppe/go-internal/testscript"

	"github.com/millrace-mq/millrace/internal/dev/apitest"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

var updateTranscripts = flag.Bool("update", false, "write what commands print into the transcripts")

// The transcripts in testdata/script show what commands print. Beside the commands of testscript they have these:
//
//	millrace ARG…                    runs millrace; ! before it expects that it fails
//	exits CODE millrace ARG…         runs it and expects the exit code
//	until REGEXP millrace ARG…       runs it again until it prints a match
//	mklog SCENARIO DIR               makes a data folder, the same in each run (scenario_test.go)
//	like FILE                        compares what was printed with a file, but for numbers
//	damage FILE TEXT                 changes the last place of a file that says TEXT
//	now FILE                         writes the time to a file
//	broker start DIR [FLAG…]         runs a broker; its URL is in $URL, and its host and port in $ADDRESS
//	broker publish DIR QUEUE BODY…   declares a durable queue and publishes persistent messages to it
//	broker delete DIR QUEUE          deletes a queue, with what it holds
//	broker stop DIR                  stops it, and expects that it stops cleanly
//	broker kill DIR                  kills it
//	client USER PASSWORD ACTION…     consume QUEUE, publish EXCHANGE KEY, or hold QUEUE ID; ! before it expects ACCESS_REFUSED
//	prepare GLOBAL-ID FROM TO BODY   prepares an XA branch that acks a message of queue FROM, and publishes to queue TO
//	rabbitmq                         runs a RabbitMQ; its URL is in $URL. The condition [rabbitmq] says that there is one
//
// 'make test PKG=./cmd/millrace RUN=Transcripts ARGS=-update' rewrites them; read the difference.
func TestTranscripts(t *testing.T) {
	brokertest.NeedsProcess(t)
	below := makeScenarios(t)
	testscript.Run(t, testscript.Params{
		Dir:           "testdata/script",
		UpdateScripts: *updateTranscripts,
		Setup: func(env *testscript.Env) error {
			env.Setenv("GORACE", "atexit_sleep_ms=0")
			env.Setenv("TZ", "UTC")
			env.Setenv("COPYFILE_DISABLE", "1") // the tar of macOS would add files of its own
			env.Values[brokersKey{}] = map[string]*brokertest.Broker{}
			env.Values[testKey{}] = env.T()
			return nil
		},
		Cmds: map[string]func(*testscript.TestScript, bool, []string){
			"rabbitmq": func(ts *testscript.TestScript, _ bool, _ []string) {
				t := ts.Value(testKey{}).(testing.TB)
				ts.Setenv("URL", brokertest.StartRabbitMQ(t, brokertest.NeedsRabbitMQ(t)).URL)
			},
			"now":     writeNow,
			"exits":   exits,
			"until":   until,
			"damage":  damage,
			"like":    like,
			"broker":  brokerCommand,
			"client":  clientCommand,
			"links":   linksCommand,
			"prepare": prepareCommand,
			"mklog": func(ts *testscript.TestScript, neg bool, args []string) {
				if neg || len(args) != 2 || scenarios[args[0]] == nil {
					ts.Fatalf("usage: mklog SCENARIO DIR, with a scenario of scenario_test.go")
				}
				ts.Check(copyScenario(filepath.Join(below, args[0]), ts.MkAbs(args[1])))
			},
		},
	})
}

// writeNow writes the time to a file, with the milliseconds that BSD's date lacks.
func writeNow(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 1 {
		ts.Fatalf("usage: now FILE")
	}
	ts.Check(os.WriteFile(ts.MkAbs(args[0]), time.Now().UTC().AppendFormat(nil, "2006-01-02T15:04:05.000Z"), 0o644))
}

func until(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: until REGEXP COMMAND ARG…")
	}
	want, err := regexp.Compile(args[0])
	ts.Check(err)
	again, timeout := time.Tick(50*time.Millisecond), time.After(30*time.Second)
	for {
		ts.Check(ts.Exec(args[1], args[2:]...))
		if want.MatchString(ts.ReadFile("stdout")) {
			return
		}
		select {
		case <-again:
		case <-timeout:
			ts.Fatalf("the output never matched %s", want)
		}
	}
}

func exits(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: exits CODE COMMAND ARG…")
	}
	want, err := strconv.Atoi(args[0])
	ts.Check(err)
	code := 0
	if err := ts.Exec(args[1], args[2:]...); err != nil {
		var exit *exec.ExitError
		if !errors.As(err, &exit) {
			ts.Fatalf("%v", err)
		}
		code = exit.ExitCode()
	}
	if code != want {
		ts.Fatalf("exit code %d, want %d", code, want)
	}
}

func damage(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) != 2 {
		ts.Fatalf("usage: damage FILE TEXT")
	}
	path := ts.MkAbs(args[0])
	data, err := os.ReadFile(path)
	ts.Check(err)
	at := bytes.LastIndex(data, []byte(args[1]))
	if at < 0 {
		ts.Fatalf("%s does not say %q", args[0], args[1])
	}
	data[at] ^= 1
	ts.Check(os.WriteFile(path, data, 0o644))
}

// brokersKey is that of a script's brokers, by data folder.
type brokersKey struct{}

// testKey is that of a script's own test.
type testKey struct{}

func brokerCommand(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) < 2 {
		ts.Fatalf("usage: broker start|publish|delete|stop|kill DIR …")
	}
	brokers, dir := ts.Value(brokersKey{}).(map[string]*brokertest.Broker), args[1]
	if args[0] == "start" {
		brokers[dir] = startForScript(ts, dir, args[2:])
		ts.Setenv("URL", brokers[dir].URL)
		_, address, _ := strings.Cut(brokers[dir].URL, "@")
		ts.Setenv("ADDRESS", strings.TrimSuffix(address, "/"))
		if slices.Contains(args, "--http") {
			ts.Setenv("API", "http://guest:guest@"+managementAddress(ts, dir))
		}
		return
	}
	b := brokers[dir]
	if b == nil {
		ts.Fatalf("no broker runs on %s", dir)
	}
	switch args[0] {
	case "publish":
		if len(args) < 4 {
			ts.Fatalf("usage: broker publish DIR QUEUE BODY…")
		}
		ts.Check(publishForScript(b.URL, args[2], args[3:]))
	case "delete":
		if len(args) != 3 {
			ts.Fatalf("usage: broker delete DIR QUEUE")
		}
		ts.Check(deleteForScript(b.URL, args[2]))
	case "stop":
		if code := b.Stop(); code != 0 {
			ts.Fatalf("exit code %d\n%s", code, b.Stderr.String())
		}
	case "kill":
		b.Kill()
	default:
		ts.Fatalf("unknown: broker %s", args[0])
	}
}

// managementAddress asks a broker for its management port.
func managementAddress(ts *testscript.TestScript, dir string) string {
	var overview struct{ Contexts []struct{ Port json.Number } }
	ts.Check(apitest.Socket(ts.MkAbs(dir)).Request("GET", "/api/overview", nil, &overview))
	return "127.0.0.1:" + overview.Contexts[0].Port.String()
}

func startForScript(ts *testscript.TestScript, dir string, flags []string) *brokertest.Broker {
	path, err := exec.LookPath("millrace") // this binary
	ts.Check(err)
	b, err := brokertest.Launch(path, ts.MkAbs(dir), flags...)
	if b != nil {
		ts.Defer(func() {
			if b.Running() {
				b.Kill()
			}
			if fault := brokertest.ProcessFault(b.Stderr.String()); fault != "" {
				ts.Fatalf("broker: %s", fault)
			}
		})
	}
	ts.Check(err)
	return b
}

func deleteForScript(url, queue string) error {
	conn, err := amqp.Dial(url)
	if err != nil {
		return err
	}
	defer conn.Close()
	ch, err := conn.Channel()
	if err == nil {
		_, err = ch.QueueDelete(queue, false, false, false)
	}
	return err
}

// publishForScript publishes to a queue and waits until all is confirmed.
func publishForScript(url, queue string, bodies []string) error {
	conn, err := amqp.Dial(url)
	if err != nil {
		return err
	}
	defer conn.Close()
	ch, err := conn.Channel()
	if err == nil {
		_, err = ch.QueueDeclare(queue, true, false, false, false, nil)
	}
	if err == nil {
		err = ch.Confirm(false)
	}
	for _, body := range bodies {
		if err != nil {
			return err
		}
		var confirm *amqp.DeferredConfirmation
		if confirm, err = ch.PublishWithDeferredConfirm("", queue, false, false, brokertest.Persistent(body)); err == nil {
			ctx, cancel := context.WithTimeout(context.Background(), brokertest.Timeout)
			_, err = confirm.WaitContext(ctx)
			cancel()
		}
	}
	return err
}
