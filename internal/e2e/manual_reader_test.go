package e2e_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/proc"
)

// guideExamples returns a function that yields the sh and ini examples of a guide, in order. The test fails unless it takes them all.
func guideExamples(t *testing.T, name string) (next func() string) {
	page, err := os.ReadFile(filepath.Join("../../docs", name))
	check(t, err)
	left := regexp.MustCompile("(?s)```(?:sh|ini)\n(.*?)```").FindAllStringSubmatch(string(page), -1)
	t.Cleanup(func() {
		if len(left) > 0 && !t.Failed() {
			t.Errorf("an example of %s was not run:\n%s", name, left[0][1])
		}
	})
	return func() string {
		t.Helper()
		if len(left) == 0 {
			t.Fatalf("%s has too few examples", name)
		}
		example := left[0][1]
		left = left[1:]
		return example
	}
}

// readerMachine stands for the machine on which a reader follows a guide. It is a temporary folder with at most one broker.
type readerMachine struct {
	t      *testing.T
	dir    string
	env    []string
	swaps  []string // pairs of a text in the guide and its replacement
	broker *proc.Process
}

func newReaderMachine(t *testing.T) *readerMachine {
	brokertest.NeedsProcess(t)
	return &readerMachine{t: t, dir: t.TempDir(), swaps: []string{"/etc/millrace", ".", "/var/lib/millrace", "millrace-data"}}
}

func (m *readerMachine) swap(pairs ...string) { m.swaps = append(m.swaps, pairs...) }

// reserve replaces addresses of the guide with one free local address, and returns that.
func (m *readerMachine) reserve(inGuide ...string) string {
	address := brokertest.FreeAddress(m.t, "127.0.0.1")
	for _, text := range inGuide {
		m.swap(text, address)
	}
	return address
}

var foreignPlace = regexp.MustCompile(`0\.0\.0\.0|s3://|mq-\d:|:1?56\d\d\b|/etc/|/var/lib/|/srv/`)

// localize puts the test's addresses and folders into an example.
func (m *readerMachine) localize(example string) string {
	m.t.Helper()
	example = strings.NewReplacer(m.swaps...).Replace(example)
	if place := foreignPlace.FindString(example); place != "" {
		m.t.Fatalf("%q does not belong to this test:\n%s", place, example)
	}
	return example
}

// command prepares a script. Its stdin has the password "secret".
func (m *readerMachine) command(script string) *exec.Cmd {
	m.t.Helper()
	c := exec.Command("sh", "-ec", m.localize(script))
	c.Dir, c.Stdin = m.dir, strings.NewReader("secret\n")
	c.Env = slices.Concat([]string{
		"PATH=" + filepath.Dir(brokertest.Binary(m.t)) + ":" + os.Getenv("PATH"), "HOME=" + m.dir,
		"MILLRACE_DATA=millrace-data", "MILLRACE_LISTEN=127.0.0.1:0", "MILLRACE_HTTP=none", "MILLRACE_MQTT=none", "MILLRACE_SEGMENT_SIZE=256KiB",
	}, m.env)
	return c
}

// run checks that a script succeeds and prints the text.
func (m *readerMachine) run(script, want string) {
	m.t.Helper()
	if out, err := m.command(script).CombinedOutput(); err != nil || !strings.Contains(string(out), want) {
		m.t.Fatalf("%s\nerror: %v, want %q in:\n%s", script, err, want, out)
	}
}

// await repeats a script until it succeeds and prints the text.
func (m *readerMachine) await(script, want string) {
	m.t.Helper()
	var out []byte
	var err error
	defer func() {
		if m.t.Failed() {
			m.t.Logf("error: %v, want %q in:\n%s", err, want, out)
		}
	}()
	brokertest.EventuallyWithin(m.t, brokertest.ClusterTimeout, script, func() bool {
		out, err = m.command(script).CombinedOutput()
		return err == nil && strings.Contains(string(out), want)
	})
}

func (m *readerMachine) configure(settings string) {
	m.t.Helper()
	m.run("cat >>/etc/millrace/millrace.conf <<'END'\n"+settings+"END", "")
}

// launch starts a broker and does not wait for it.
func (m *readerMachine) launch(command string) {
	m.t.Helper()
	m.broker = brokertest.StartProcess(m.t, m.command("exec "+command))
}

func (m *readerMachine) serve(command string) {
	m.t.Helper()
	m.launch(command)
	m.await("millrace health", "ok")
}

func (m *readerMachine) stop() {
	m.t.Helper()
	if code := m.broker.Stop(brokertest.ClusterTimeout); code != 0 {
		m.t.Fatalf("the broker exited with %d", code)
	}
}
