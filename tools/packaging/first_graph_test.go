//go:build linux

package packaging_test

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"
)

// block returns the first block of code below a line of a page.
func block(t testing.TB, page, below string, code *regexp.Regexp) string {
	t.Helper()
	text, err := os.ReadFile("../../" + page)
	if err != nil {
		t.Fatal(err)
	}
	_, after, found := strings.Cut(string(text), "\n"+below+"\n")
	if block := code.FindStringSubmatch(after); found && block != nil {
		return block[1]
	}
	t.Fatalf("%s has no code below %q", page, below)
	return ""
}

// A new user has the package and what the pages say, word for word: after it a message has been sent, and Prometheus has something to
// draw.
func TestFromThePackageToAGraph(t *testing.T) {
	m, deb := startMachine(t), release(t).deb
	for _, tool := range []string{"/usr/bin/prometheus", "/usr/bin/python3"} {
		if _, err := os.Stat(tool); err != nil {
			t.Skip(err)
		}
	}
	if exec.Command("/usr/bin/python3", "-c", "import pika").Run() != nil {
		t.Skip("python3-pika is missing")
	}
	start := time.Now()
	m.install(deb)
	program := block(t, "README.md", "## Start", regexp.MustCompile("(?s)```python\n(.*?)```"))
	if said := m.run("/usr/bin/python3", "-c", program); said != "from Python" {
		t.Errorf("the first program says %q", said)
	}
	commands := block(t, "docs/monitoring.md", "## The first graph", regexp.MustCompile(`(?m)^((?:    .*\n)+)`))
	commands = strings.ReplaceAll(commands, "sudo ", "")                                      // root needs none
	commands = strings.Replace(commands, "apt install prometheus", "prometheus --version", 1) // this machine has it, and that one no network
	m.run("sh", "-euc", commands)
	const query = "http://127.0.0.1:9090/api/v1/query?query=rabbitmq_queue_messages"
	m.eventually("something to draw", func() bool {
		said, err := m.try("/usr/bin/python3", "-c", "import sys, urllib.request; print(urllib.request.urlopen(sys.argv[1]).read().decode())", query)
		return err == nil && strings.Contains(said, `"job":"millrace"`)
	})
	t.Logf("from the package to a graph: %v", time.Since(start).Round(time.Second))
}
