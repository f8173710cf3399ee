package e2e_test

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io/fs"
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

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/sys/platform"
)

// The scale tests measure the resource use and restart time of a broker with a
// large backlog. Small versions run with the suite and check that nothing is
// lost. -scale.full runs them at full size, as `make figures` does for some.
var (
	scaleFull     = flag.Bool("scale.full", false, "run the tests of scale at full size and hold them to their goals")
	scaleMessages = flag.String("scale.messages", "1000000,4000000,10000000", "sizes of the backlog at full size")
	scaleDir      = flag.String("scale.dir", "", "folder for the data of the tests of scale; the system's for such by default")
)

// scaleTail is the number of messages published between the last checkpoint and
// the crash. It is the same for each size, so that restarts are comparable.
const scaleTail = 500_000

func TestScaleOfABacklog(t *testing.T) {
	sizes, tail := []int{20_000}, 5_000
	if *scaleFull {
		sizes, tail = nil, scaleTail
		for size := range strings.SplitSeq(*scaleMessages, ",") {
			n, err := strconv.Atoi(size)
			if err != nil {
				t.Fatal(err)
			}
			sizes = append(sizes, n)
		}
	}
	for _, n := range sizes {
		t.Run(fmt.Sprint(n), func(t *testing.T) { scaleOfABacklog(t, n, tail) })
	}
}

func scaleOfABacklog(t *testing.T, n, tail int) {
	s := newScale(t)
	s.start()
	s.fill("confirm-1k", n)
	filled := s.memory()
	t.Logf("filled with %d: %v; at its peak %v resident", n, filled, filled.peak)
	s.goal("resident at its peak, MiB", float64(filled.peak), goalFor(n, 200, 512))

	s.broker.Kill()
	took := s.start()
	t.Logf("killed behind the last publish: serves again after %v, %s; %v, at its peak %v resident", took, s.replayed(), s.memory(), s.memory().peak)
	s.goal("restart after a crash, s", took.Seconds(), 2)
	s.wantMessages("confirm-1k", n)

	stopped := s.stop()
	clean := s.start("--checkpoint-every", "1h")
	t.Logf("stopped in %v: serves again after %v, %s; %v, at its peak %v resident", stopped, clean, s.replayed(), s.memory(), s.memory().peak)
	s.goal("restart after a clean stop, s", clean.Seconds(), 1)
	s.goal("resident at its peak, MiB", float64(s.memory().peak), goalFor(n, 200, 512))

	s.stop()
	s.forget()
	cold := s.start("--checkpoint-every", "1h")
	record(t, "row", fmt.Sprintf("backlog of %d messages of 16 bytes", n), filled.peak.String(), took.String(), clean.String(), cold.String())
	s.goal("restart after a clean stop, nothing cached, s", cold.Seconds(), 1)

	s.fill("backlog-1k", tail)
	for _, cached := range []bool{true, false} {
		var crashes []time.Duration
		for range 3 {
			s.broker.Kill()
			if !cached {
				s.forget()
			}
			crashes = append(crashes, s.start("--checkpoint-every", "1h"))
		}
		slices.Sort(crashes)
		t.Logf("killed %d messages behind the last checkpoint, files in the kernel's cache %v: serves again after %v (median of %v), %s; at its peak %v resident",
			tail, cached, crashes[1], crashes, s.replayed(), s.memory().peak)
		s.goal("restart after a crash, s", crashes[1].Seconds(), 2)
		s.goal("resident at its peak, MiB", float64(s.memory().peak), goalFor(n, 200, 512))
	}
	s.wantMessages("confirm-1k", n)
	s.wantMessages("backlog-1k", tail)
}

func TestScaleOfIdleQueues(t *testing.T) {
	n := 200
	if *scaleFull {
		n = 10_000
	}
	s := newScale(t)
	s.start()
	c := s.broker.Connect(t)
	start := time.Now()
	for i := range n {
		if _, err := c.QueueDeclare(fmt.Sprint("idle.", i), true, false, false, false, nil); err != nil {
			t.Fatal(err)
		}
	}
	declared := s.memory()
	t.Logf("%d queues declared in %v: %v, at its peak %v resident", n, time.Since(start).Round(time.Millisecond), declared, declared.peak)
	s.goal("resident at its peak, MiB", float64(declared.peak), 100)
	s.broker.Kill()
	took := s.start()
	t.Logf("killed: serves again after %v, %s; at its peak %v resident", took, s.replayed(), s.memory().peak)
	stopped := s.stop()
	clean := s.start()
	t.Logf("stopped in %v: serves again after %v, %s; %v, at its peak %v resident", stopped, clean, s.replayed(), s.memory(), s.memory().peak)
	s.goal("restart after a clean stop, s", clean.Seconds(), 1)
	s.goal("resident at its peak, MiB", float64(s.memory().peak), 100)
	record(t, "row", fmt.Sprint(n, " queues, durable and idle"), declared.peak.String(), took.String(), clean.String(), "")
}

func TestScaleOfConnections(t *testing.T) {
	n := 50
	if *scaleFull {
		n = 1000
	}
	s := newScale(t)
	s.start()
	before := s.memory()
	for i := range n {
		c := s.broker.Connect(t)
		// Use the connection once, so that the allocations for its first message
		// are included.
		q, err := c.QueueDeclare("", false, true, false, false, nil)
		if err != nil {
			t.Fatal(err)
		}
		if err := c.Publish("", q.Name, false, false, amqp.Publishing{Body: []byte("one")}); err != nil {
			t.Fatal(err)
		}
		if _, _, err := c.Get(q.Name, true); err != nil {
			t.Fatal(i, err)
		}
	}
	used := s.memory()
	t.Logf("%d connections, each with a channel and a queue of its own: %v, at its peak %v resident; %v before", n, used, used.peak, before)
	record(t, "row", fmt.Sprint(n, " connections, each with a channel and a queue"), used.peak.String(), "", "", "")
	s.goal("resident at its peak, MiB", float64(used.peak), 200)
}

// scale is a broker that is filled, restarted and measured.
type scale struct {
	t      *testing.T
	dir    string
	broker *brokertest.Broker
}

func newScale(t *testing.T) *scale {
	brokertest.NeedsProcess(t)
	brokertest.Binary(t) // build now, so that start times exclude it
	s := &scale{t: t, dir: t.TempDir()}
	if *scaleDir != "" {
		dir, err := os.MkdirTemp(*scaleDir, "millrace-scale-")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { os.RemoveAll(dir) })
		s.dir = dir
	}
	return s
}

// start starts the broker and returns the time from process launch to its first
// reply to a client.
func (s *scale) start(flags ...string) time.Duration {
	s.t.Helper()
	if *scaleFull {
		flags = append(flags, "--segment-size", "64MiB")
	}
	start := time.Now()
	s.broker = brokertest.Start(s.t, s.dir, flags...)
	conn, ch, err := dialChannel(s.broker.URL)
	if err != nil {
		s.t.Fatal(err)
	}
	took := time.Since(start).Round(time.Millisecond)
	_ = ch.Close()
	_ = conn.Close()
	return took
}

// stop stops the broker cleanly and returns how long that took.
func (s *scale) stop() time.Duration {
	s.t.Helper()
	start := time.Now()
	if code := s.broker.Stop(); code != 0 {
		s.t.Fatalf("clean stop: exit code %d", code)
	}
	return time.Since(start).Round(time.Millisecond)
}

// fill publishes n confirmed, persistent messages of 16 bytes to a workload's
// queue, and leaves them there.
func (s *scale) fill(workload string, n int) {
	s.t.Helper()
	bench := exec.Command(brokertest.Binary(s.t), "bench", "--url", strings.TrimSuffix(s.broker.URL, "/"), "--publish-only", "--json",
		"--workload", workload, "--messages", fmt.Sprint(n), "--size", "16")
	out, err := bench.Output()
	if err != nil {
		s.t.Fatalf("bench: %v\n%s", err, out)
	}
	var report struct{ Results []struct{ Published int } }
	if err := json.Unmarshal(out, &report); err != nil || len(report.Results) != 1 || report.Results[0].Published != n {
		s.t.Fatalf("bench did not publish %d messages: %v\n%s", n, err, out)
	}
}

// forget drops the folder from the page cache, as after a reboot.
func (s *scale) forget() {
	s.t.Helper()
	err := filepath.WalkDir(s.dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return err
		}
		file, err := os.Open(path)
		if errors.Is(err, fs.ErrNotExist) { // a running broker has removed it
			return nil
		} else if err != nil {
			return err
		}
		defer file.Close()
		// Dirty pages cannot be dropped.
		return errors.Join(file.Sync(), platform.DropCache(file, 0))
	})
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *scale) wantMessages(workload string, n int) {
	s.t.Helper()
	c := s.broker.Connect(s.t)
	defer c.Disconnect()
	q, err := c.QueueDeclarePassive("millrace-bench."+workload+".0", true, false, false, false, nil)
	if err != nil {
		s.t.Fatal(err)
	}
	if q.Messages != n {
		s.t.Fatalf("%d messages in the queue of %s, want %d", q.Messages, workload, n)
	}
}

var replayedRecords = regexp.MustCompile(`\d+ records replayed`)

// replayed returns the broker's log message about its recovery.
func (s *scale) replayed() string { return replayedRecords.FindString(s.broker.StartLine) }

// goal checks a measurement against its goal at full size. Race detector builds
// are exempt because of their memory and time overhead.
func (s *scale) goal(what string, got, below float64) {
	s.t.Helper()
	if *scaleFull && !brokertest.RaceEnabled && got >= below {
		missed(s.t, "%s: %.3f, the goal is less than %.0f", what, got, below)
	}
}

// goalFor returns the memory goal for a backlog of n messages: small for up to
// ten million, otherwise large.
func goalFor(n int, small, large float64) float64 {
	if n <= 10_000_000 {
		return small
	}
	return large
}

// resident is the broker's resident memory as reported by the kernel.
type resident struct {
	anon  mebibytes // anonymous and shared memory, which only the process can release
	files mebibytes // mapped log pages, which the kernel can reclaim
	peak  mebibytes // peak of their sum since the process started
}

type mebibytes float64

func (m mebibytes) String() string { return strconv.FormatFloat(float64(m), 'f', 1, 64) + " MiB" }

func (r resident) String() string {
	return fmt.Sprintf("%v anonymous and %v of files resident", r.anon, r.files)
}

func (s *scale) memory() resident { return residentOf(s.t, s.broker.PID()) }

func residentOf(t testing.TB, pid int) resident {
	t.Helper()
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		t.Fatal(err)
	}
	read := func(name string) mebibytes {
		match := regexp.MustCompile(`(?m)^` + name + `:\s+(\d+) kB`).FindSubmatch(status)
		if match == nil {
			t.Fatalf("no %s in\n%s", name, status)
		}
		kib, err := strconv.ParseInt(string(match[1]), 10, 64)
		if err != nil {
			t.Fatal(err)
		}
		return mebibytes(float64(kib) / 1024)
	}
	return resident{read("RssAnon") + read("RssShmem"), read("RssFile"), read("VmHWM")}
}
