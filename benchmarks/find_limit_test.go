package benchmarks

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/benchmarks/internal/ramp"
	"github.com/millrace-mq/millrace/server/rig"
	"github.com/millrace-mq/millrace/tools/command"
)

// One consumer that takes 10 ms cannot take more than 100 messages per second. Short steps can hide a small backlog.
func TestSearchFindsTheLimitOfASlowConsumer(t *testing.T) {
	t.Parallel()
	var out, errOut bytes.Buffer
	url := "amqp://" + rig.Start(t, rig.Options{}).AMQP
	args := strings.Fields("--find-limit 50ms --consumer-time 10ms --rate 200 --duration 200ms --json --run-id search --url " + url)
	if code := bench(t.Context(), args, &out, &errOut); code != command.ExitOK {
		t.Fatalf("exit code %d: %s", code, &errOut)
	}
	var got ramp.Outcome
	if err := json.Unmarshal(out.Bytes(), &got); err != nil {
		t.Fatal(err)
	}
	if l := got.Limits[0]; !l.Complete || l.Rate == 0 || l.Rate > 150 || l.Rate >= 80 && l.Cause != ramp.ByConsumers {
		t.Errorf("limit %d, by %q:\n%s", l.Rate, l.Cause, &errOut)
	}
	bench(t.Context(), []string{"--url", url, "--consume-only", "--run-id", "search"}, &out, &errOut)
	if !strings.Contains(errOut.String(), "NOT_FOUND") {
		t.Errorf("the search left its queue behind:\n%s", &errOut)
	}
}

func TestUnsuitableSearchesAndBodiesAreRefused(t *testing.T) {
	for args, want := range map[string]string{
		"--find-limit 0s":                                          "positive latency",
		"--against millrace":                                       "requires --find-limit",
		"--find-limit 1s --workload W3,W9":                         "one workload",
		"--find-limit 1s --workload W11":                           "publishes and consumes",
		"--find-limit 1s --backlog":                                "publishes and consumes",
		"--find-limit 1s --publish-only":                           "with --window",
		"--find-limit 1s --messages 5":                             "--messages cannot",
		"--find-limit 1s --size 8":                                 "16 bytes",
		"--find-limit 1s --against millrace --against millrace":    "two brokers",
		"--find-limit 1s --against millrace --url amqp://h":        "cannot be used with --url",
		"--find-limit 1s --protocol mqtt --against mqtt://h,pid=x": "invalid process id",
		"--find-limit 1s --protocol mqtt --against a=amqp://h":     "expected mqtt://",
		"--body doc.go --size 100":                                 "only one of",
		"--body missing.json":                                      "missing.json",
		"--body-lines load":                                        "is a directory",
		"--body-content-type text/plain":                           "requires --body",
		"--consumer-time -1s":                                      "negative",
		"--consumer-time 1m":                                       "--patience",
		"--consumer-time 1ms --connections 1":                      "own connection",
	} {
		if _, err := parseOptions(strings.Fields(args)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: error %v, want %q", args, err, want)
		}
	}
}
