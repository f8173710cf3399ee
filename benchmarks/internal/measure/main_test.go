//go:build linux && !portable

package measure

import (
	"os"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/benchmarks/internal/lab"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/testsize"
)

func TestMain(m *testing.M) { os.Exit(brokertest.Main(m)) }

// Targets may be missed at these sizes, but each run must get all its messages.
func TestPartsRunAtASmallSize(t *testing.T) {
	brokertest.NeedsProcess(t)
	var out, errOut strings.Builder
	args := []string{"-millrace", brokertest.Binary(t), "-data", t.TempDir(), "-rounds", "1", "-messages", "2000", "-backlog", "100000", "-watch", "50ms", "-open", "1000"}
	only, match := testsize.Pick("cpu,transactions", "cpu,selector,transactions", "cpu,memory,due,selector,transactions"), testsize.Pick("retry", "retry", "")
	args = append(args, "-only", only, "-match", match)
	if code := run(t.Context(), args, &out, &errOut); code == lab.ExitFailed {
		t.Fatalf("exit code %d\n%s%s", code, &out, &errOut)
	}
	targets := strings.Count(only, ",") + 2 // transactions have two
	if verdicts := strings.Count(out.String(), "\nmet: ") + strings.Count(out.String(), "\nMISSED: "); verdicts != targets {
		t.Errorf("%d verdicts for the parts %s:\n%s", verdicts, only, &out)
	}
}

// The parts check the answer of each command. This size seals one file.
func TestLogToolsAreMeasuredAtASmallSize(t *testing.T) {
	brokertest.NeedsProcess(t)
	var out, errOut strings.Builder
	binary := brokertest.Binary(t)
	args := []string{"-millrace", binary, "-before", binary, "-data", t.TempDir(), "-rounds", "1", "-scale", "0.004", "-only", "scans,lookups"}
	if code := run(t.Context(), args, &out, &errOut); code == lab.ExitFailed || !strings.Contains(out.String(), "\nmet: filters take") {
		t.Fatalf("exit code %d\n%s%s", code, &out, &errOut)
	}
}

func TestBadFlagsAreRefusedBeforeAnythingStarts(t *testing.T) {
	for args, want := range map[string]string{
		"-only cpu,speed":            `unknown part "speed"`,
		"-rounds 0":                  "-rounds must be positive",
		"-watch -1s":                 "-watch must be positive",
		"-backlog 10":                "must be at least 100000",
		"-millrace amqp://127.0.0.1": "must be the path of an executable",
		"-store -match retry":        "whole parts",
		"cpu":                        `unexpected argument "cpu"`,
	} {
		var out, errOut strings.Builder
		if code := run(t.Context(), strings.Fields(args), &out, &errOut); code != lab.ExitFailed || out.Len() > 0 || !strings.Contains(errOut.String(), want) {
			t.Errorf("%s: exit code %d, stdout %q, stderr %q", args, code, &out, &errOut)
		}
	}
}
