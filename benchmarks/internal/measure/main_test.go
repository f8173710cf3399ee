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
	"github.com/millrace-mq/millrace/internal/dev/lane"
)

func TestMain(m *testing.M) {
	slowdisk.ServeIfChild()
	os.Exit(brokertest.Main(m))
}

// The target may be missed at this size, but the search must find its messages.
func TestSelectorRunsAtASmallSize(t *testing.T) {
	brokertest.NeedsProcess(t)
	var out, errOut strings.Builder
	args := []string{"-millrace", brokertest.Binary(t), "-data", t.TempDir(), "-only", "selector", "-backlog", "100000", "-watch", "50ms"}
	if code := run(t.Context(), args, &out, &errOut); code == lab.ExitFailed || !strings.Contains(out.String(), "during the search") {
		t.Fatalf("exit code %d\n%s%s", code, &out, &errOut)
	}
}

// A backlog of this size would still be in the page cache, and mapped.
func TestBacklogsOnTheThrottledDiskAreReadCold(t *testing.T) {
	brokertest.NeedsProcess(t)
	if fuse, err := os.OpenFile("/dev/fuse", os.O_RDWR, 0); err != nil || fuse.Close() != nil || os.Geteuid() != 0 {
		lane.Unsupported(t, "the throttled disk needs root and FUSE")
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
		"-only apps,speed":           `unknown part "speed"`,
		"-rounds 0":                  "-rounds must be positive",
		"-watch -1s":                 "-watch must be positive",
		"-backlog 10":                "must be at least 100000",
		"-millrace amqp://127.0.0.1": "must be the path of an executable",
		"-store -match W3":           "whole parts",
		"-volume-rows drain,all":     `"all" is not one of drain,`,
		"-events leader,all":         `"all" is not one of leader,`,
		"apps":                       `unexpected argument "apps"`,
	} {
		var out, errOut strings.Builder
		if code := run(t.Context(), strings.Fields(args), &out, &errOut); code != lab.ExitFailed || out.Len() > 0 || !strings.Contains(errOut.String(), want) {
			t.Errorf("%s: exit code %d, stdout %q, stderr %q", args, code, &out, &errOut)
		}
	}
}
