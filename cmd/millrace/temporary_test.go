package main_test

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	main "github.com/millrace-mq/millrace/cmd/millrace"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/proc"
)

// temporaryBroker is a process of 'millrace serve --temporary --json', with the line that it has printed.
type temporaryBroker struct {
	AMQP, HTTP, MQTT, Data string
	Listeners              map[string][]string
	process                *proc.Process
	log                    proc.Buffer
}

func startTemporary(t *testing.T, flags ...string) *temporaryBroker {
	t.Helper()
	b, lines := new(temporaryBroker), make(chan string, 10)
	cmd := exec.Command(brokertest.Binary(t), append([]string{"serve", "--temporary", "--json"}, flags...)...)
	cmd.Stdout, cmd.Stderr = proc.EachLine(func(line string) { lines <- line }), &b.log
	var err error
	b.process, err = proc.Start(cmd)
	check(t, err)
	t.Cleanup(func() { b.process.Stop(brokertest.Timeout) })
	check(t, json.Unmarshal([]byte(brokertest.Await(t, "the addresses", lines).Value), b))
	return b
}

// wantTempFolderEmptied gives the test its own TMPDIR, which must be empty at the end.
func wantTempFolderEmptied(t *testing.T) {
	temp := t.TempDir()
	t.Setenv("TMPDIR", temp)
	t.Cleanup(func() {
		if left, err := os.ReadDir(temp); err != nil || len(left) > 0 {
			t.Errorf("left in TMPDIR: %v, %v", left, err)
		}
	})
}

func TestTemporaryBrokersRunSideBySideAndCommandsReachThem(t *testing.T) {
	wantTempFolderEmptied(t)
	a, b := startTemporary(t), startTemporary(t)
	run := func(args ...string) string {
		got := brokertest.Run(t, args...)
		if got.Code != 0 {
			t.Fatalf("%v: %s", args, got.Stderr)
		}
		return got.Stdout
	}
	run("queue", "declare", "orders", "--url", a.HTTP)
	run("queue", "publish", "orders", "socks", "--data", a.Data)
	if got := run("log", "search", "socks", "--data", a.Data); !strings.Contains(got, "orders") {
		t.Errorf("the search finds %s", got)
	}
	if got := run("queue", "ls", "--data", b.Data); strings.Contains(got, "orders") || a.MQTT == b.MQTT {
		t.Errorf("the other broker has %s and %s", b.MQTT, got)
	}
}

func TestTemporaryBrokerLeavesTheUsersFolderAlone(t *testing.T) {
	own := t.TempDir()
	check(t, os.WriteFile(filepath.Join(own, "mine"), nil, 0o600))
	wantTempFolderEmptied(t)
	brokertest.Run(t, "serve", "--temporary", "--data", own).WantRefusal(t, 2, "--data")
	brokertest.Run(t, "serve", "--temporary", "--backup-to", own).WantRefusal(t, 2, "continuous backup")
	brokertest.Run(t, "serve", "--temporary", "--cluster-peers", "127.0.0.1:1").WantRefusal(t, 2, "cannot join a cluster")
	brokertest.Run(t, "serve", "--temporary", "--definitions", "missing.json").WantRefusal(t, 1, "missing.json")

	t.Setenv("MILLRACE_DATA", own)
	file := writeConfig(t, "data = "+own)
	b := startTemporary(t, "--config", file)
	check(t, os.WriteFile(file, []byte("max-queues = 1\ndata = "+own), 0o600))
	b.process.Signal(syscall.SIGHUP)
	brokertest.Eventually(t, "the reload", func() bool { return strings.Contains(b.log.String(), "max-queues") })
	if code := b.process.Stop(brokertest.Timeout); code != 0 || strings.Contains(b.log.String(), "WARN") {
		t.Errorf("exit code %d: %s", code, &b.log)
	}
	if files, _ := os.ReadDir(own); len(files) != 1 {
		t.Errorf("the user's folder has %v", files)
	}
}

func TestOnlyTheFlagMakesABrokerTemporary(t *testing.T) {
	t.Setenv("MILLRACE_TEMPORARY", "true")
	if _, _, err := main.Configure(writeConfig(t, "temporary = true")); strings.Count(fmt.Sprint(err), "unknown setting") != 2 {
		t.Errorf("error: %v", err)
	}
}

func TestTemporaryBrokerObeysSettingsAndHidesThePassword(t *testing.T) {
	b := startTemporary(t, "--mqtt", "none", "--default-vhost", "shop", "--default-pass", "secret")
	if b.MQTT != "" || !strings.HasSuffix(b.AMQP, "/shop") || strings.Contains(b.AMQP+b.HTTP, "secret") {
		t.Errorf("the URLs are %q, %q and %q", b.AMQP, b.HTTP, b.MQTT)
	}
}
