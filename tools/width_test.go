package tools_test

import (
	"fmt"
	"io"
	"os"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/logtest"
)

// onTerminal runs a command on a terminal of 80 columns, and returns what it shows, without colours.
func onTerminal(t *testing.T, args ...string) string {
	t.Helper()
	t.Setenv("NO_COLOR", "1")
	root := command.Root("test", tools.LogCommand(tools.Offline{}), tools.ReplayCommand(tools.Offline{}), tools.RestoreCommand(tools.Offline{}), tools.BackupCommand(tools.Offline{}))
	return brokertest.OnTerminal(t, "", func(screen *os.File) {
		command.Run(t.Context(), root, command.Streams{Out: screen, Err: io.Discard}, args)
	})
}

// On a terminal of 80 columns no line is longer; for a pipe they are as long as they are.
func TestLinesFitOnATerminal(t *testing.T) {
	name := "a.queue.with.a.name.that.is.quite.long"
	poison := segment.LSN(0)
	data := logtest.Write(t, func(w *logtest.Writer) {
		w.Exchange("shop")
		var all []segment.QueueID
		for i := range 5 {
			all = append(all, w.Queue(fmt.Sprint(name, i)))
		}
		poison = w.Publish("shop", "order.created.in.some.country", strings.Repeat("word and ", 30)+strings.Repeat("x", 100), all...)
		w.Publish("shop", "k", "\x00\x01\xff binary", all[0])
		w.Settle(all[0], segment.SettleReject, poison)
	})
	for _, c := range []string{
		"log ls", "log ls --quick", "log cat", "log cat -o hex", "log tail", "log stat", "log queue " + name + "1", "log verify", "replay --dry-run",
		"log explain " + fmt.Sprint(poison), "log --help", "log cat --help", "log explain --help", "replay --help", "backup --help", "log export --help",
	} {
		args := strings.Fields(c)
		if !strings.Contains(c, "--help") {
			args = append(args, "--data", data)
		}
		out := onTerminal(t, args...)
		if len(out) < 40 {
			t.Errorf("%s shows %q", c, out)
		}
		for line := range strings.Lines(out) {
			if n := utf8.RuneCountInString(strings.TrimSuffix(line, "\n")); n > 80 {
				t.Errorf("%s: %d columns: %s", c, n, line)
			}
		}
	}
	if _, out, _ := logtest.Run(t, "cat", "--data", data); !strings.Contains(out, strings.Repeat("word and ", 30)) {
		t.Errorf("a pipe gets\n%s", out)
	}
}

func TestABackupIsNotWrittenToATerminal(t *testing.T) {
	brokertest.OnTerminal(t, "", func(screen *os.File) {
		var said strings.Builder
		root := command.Root("test", tools.BackupCommand(tools.Offline{}))
		code := command.Run(t.Context(), root, command.Streams{Out: screen, Err: &said}, []string{"backup", "-", "--data", t.TempDir()})
		if code != command.ExitUsage || !strings.Contains(said.String(), "is a terminal") {
			t.Errorf("exit code %d: %s", code, &said)
		}
	})
}
