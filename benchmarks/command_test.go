package benchmarks

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/benchmarks/load"
	"github.com/millrace-mq/millrace/benchmarks/suite"
	"github.com/millrace-mq/millrace/server/rig"
	"github.com/millrace-mq/millrace/tools/command"
)

// bench runs 'millrace bench'.
func bench(ctx context.Context, args []string, out, errOut io.Writer) int {
	return command.Run(ctx, command.Root("test", Command()), command.Streams{Out: out, Err: errOut}, append([]string{"bench"}, args...))
}

func TestBenchReportsJSON(t *testing.T) {
	t.Parallel()
	var out, errOut bytes.Buffer
	args := []string{"--url", "amqp://" + rig.Start(t, rig.Options{}).AMQP, "--workload", "confirm-1k", "--messages", "300", "--json"}
	if code := bench(t.Context(), args, &out, &errOut); code != command.ExitOK {
		t.Fatalf("exit code %d: %s", code, &errOut)
	}
	var got struct{ Results []load.Result }
	if err := json.Unmarshal(out.Bytes(), &got); err != nil {
		t.Fatal(err)
	}
	if len(got.Results) != 1 || got.Results[0].Published != 300 || got.Results[0].Delivered != 300 {
		t.Errorf("got %+v", got.Results)
	}
}

func TestBenchExitCodes(t *testing.T) {
	t.Parallel()
	cancelled, cancel := context.WithCancel(t.Context())
	cancel()
	host := rig.Start(t, rig.Options{}).AMQP
	tests := []struct {
		name string
		ctx  context.Context
		args []string
		want int
		says string
	}{
		{"help", t.Context(), []string{"--help"}, command.ExitOK, "Examples:"},
		{"help of run", t.Context(), []string{"run", "--help"}, command.ExitOK, "--against"},
		{"help of limit", t.Context(), []string{"limit", "--help"}, command.ExitOK, "--duration"},
		{"help of list", t.Context(), []string{"list", "--help"}, command.ExitOK, "bench list"},
		{"list", t.Context(), []string{"list"}, command.ExitOK, "connections-1000"},
		{"usage", t.Context(), []string{"--workload", "nonsense"}, command.ExitUsage, "millrace bench: unknown workload"},
		{"usage of run", t.Context(), []string{"run"}, command.ExitUsage, "SUITE is missing; see 'millrace bench run --help'"},
		{"usage of limit", t.Context(), []string{"limit", "--duration", "0s"}, command.ExitUsage, "--duration"},
		{"argument", t.Context(), []string{"extra"}, command.ExitUsage, `unknown command "extra"`},
		{"arguments of run", t.Context(), []string{"run", "compare", "x"}, command.ExitUsage, `unexpected argument "x"`},
		{"usage of list", t.Context(), []string{"list", "all"}, command.ExitUsage, "unexpected argument"},
		{"nobody listens", t.Context(), []string{"--url", "amqp://127.0.0.1:1", "--workload", "confirm-1k"}, command.ExitFailed, "127.0.0.1:1"},
		{"wrong password", t.Context(), []string{"--url", "amqp://guest:wrong@" + host, "--messages", "1"}, command.ExitFailed, "log in"},
		{"no such queue", t.Context(), []string{"--url", "amqp://" + host, "--consume-only", "--queue-name", "nobody's"}, command.ExitFailed, "nobody's"},
		{"interrupted", cancelled, []string{"--url", "amqp://" + host}, command.ExitInterrupted, "interrupted"},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			var out, errOut bytes.Buffer
			if code := bench(test.ctx, test.args, &out, &errOut); code != test.want {
				t.Errorf("exit code %d, want %d: %s", code, test.want, &errOut)
			}
			if said := out.String() + errOut.String(); !strings.Contains(said, test.says) {
				t.Errorf("%q is not said:\n%s", test.says, said)
			}
		})
	}
}

func TestSuiteIsRunOnBrokersInTurns(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	var out, errOut bytes.Buffer
	args := []string{
		"run", "compare", "--against", "a=amqp://" + rig.Start(t, rig.Options{}).AMQP, "--against", "b=amqp://" + rig.Start(t, rig.Options{}).AMQP,
		"--only", "W1,w4,W6", "--scale", "0.0001", "--rounds", "2", "--out", dir, "--note", "a note",
	}
	if code := bench(t.Context(), args, &out, &errOut); code != command.ExitOK {
		t.Fatalf("exit code %d: %s", code, &errOut)
	}
	for _, want := range []string{"a note", "| a : b |", "| W1 |", "| W4 |", "| W5 |", "| W6 |", "No message was lost", "medians of 2 interleaved rounds"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("no %q in\n%s", want, &out)
		}
	}
	for _, name := range []string{"report.md", "results.json", "rate.svg", "rate.png"} {
		if info, err := os.Stat(filepath.Join(dir, name)); err != nil || info.Size() == 0 {
			t.Errorf("%s: %v, %v", name, info, err)
		}
	}
	lines := strings.Split(strings.TrimSpace(errOut.String()), "\n")
	if len(lines) != 16 || !strings.Contains(lines[0], " a ") || !strings.Contains(lines[1], " b ") {
		t.Errorf("not in turns, four results each, twice:\n%s", &errOut)
	}
}

// 'millrace bench' must accept the arguments of each neighbour.
func TestNeighboursAreLoads(t *testing.T) {
	t.Parallel()
	for _, c := range suite.Neighbours().Cases {
		if c.Beside != nil {
			parsed(t, append([]string{"--url", "amqp://h"}, c.Beside.Flags...)...)
		}
	}
}

func TestAPlainRunSaysItsRateAndLatencyInWords(t *testing.T) {
	t.Parallel()
	var out bytes.Buffer
	code := bench(t.Context(), []string{"--url", "amqp://" + rig.Start(t, rig.Options{}).AMQP, "--messages", "300"}, &out, io.Discard)
	if text := out.String(); code != command.ExitOK || !strings.Contains(text, "messages per second.") || !strings.Contains(text, "half of the messages arrived within") || strings.Contains(text, "kernel") {
		t.Errorf("exit code %d: %s", code, text)
	}
}
