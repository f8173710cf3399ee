//go:build linux && !portable

package measure

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/benchmarks/internal/lab"
	"github.com/millrace-mq/millrace/benchmarks/internal/slowdisk"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/testsize"
)

func TestMain(m *testing.M) {
	slowdisk.ServeIfChild()
	os.Exit(brokertest.Main(m))
}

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

// A backlog of this size would still be in the page cache, and mapped.
func TestBacklogsOnTheThrottledDiskAreReadCold(t *testing.T) {
	brokertest.NeedsProcess(t)
	if fuse, err := os.OpenFile("/dev/fuse", os.O_RDWR, 0); err != nil || fuse.Close() != nil || os.Geteuid() != 0 {
		t.Skip("the throttled disk needs root and FUSE")
	}
	var out, errOut strings.Builder
	args := strings.Fields("-only volume -volume-brokers millrace -volume-rows drain-all,replay-fresh,scattered -volume-backlog 20 -volume-idle 1ms -volume-time 1ms")
	if code := run(t.Context(), append(args, "-millrace", brokertest.Binary(t), "-data", t.TempDir()), &out, &errOut); code == lab.ExitFailed {
		t.Fatalf("exit code %d\n%s%s", code, &out, &errOut)
	}
	found := regexp.MustCompile(`drain-all .* (\d+) bytes read`).FindStringSubmatch(errOut.String())
	if found == nil || ratio(found[1], "1024") < 0.5 {
		t.Errorf("most bodies must come from the disk:\n%s", &errOut)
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
		"-volume-rows drain,all":     `"all" is not one of drain,`,
		"cpu":                        `unexpected argument "cpu"`,
	} {
		var out, errOut strings.Builder
		if code := run(t.Context(), strings.Fields(args), &out, &errOut); code != lab.ExitFailed || out.Len() > 0 || !strings.Contains(errOut.String(), want) {
			t.Errorf("%s: exit code %d, stdout %q, stderr %q", args, code, &out, &errOut)
		}
	}
}
