package logscan_test

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/tools"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/logtest"
)

// An unknown name gives an error that suggests similar names, not an empty result.
func TestUnknownNameIsAnError(t *testing.T) {
	data := logtest.Write(t, func(w *logtest.Writer) {
		w.Exchange("shop")
		w.Exchange("gone")
		w.Change(map[string]any{"op": "exchange.delete", "name": "gone"})
		orders := w.Queue("orders")
		w.DeleteQueue("old", w.Queue("old"))
		w.Publish("shop", "k", "m", orders)
	})
	whole := filepath.Join(t.TempDir(), "archive")
	if code, _, errOut := logtest.Run(t, "export", "--data", data, "-o", whole); code != 0 {
		t.Fatal(errOut)
	}
	for _, c := range []struct {
		args string // of each command, separated by |
		want string // in the error; "" is none
	}{
		{"--queue|orders", ""},
		{"--queue|old", ""},
		{"--exchange|gone", ""},
		{"--exchange|", ""},
		{"--exchange|amq.topic|--vhost|/", ""},
		{"--queue|ordres", `no queue "ordres"; did you mean "orders"?`},
		{"--queue|orders|--queue|nothing", `no queue "nothing"`},
		{"--queue|shop", `no queue "shop", but --exchange has that name`},
		{"--exchange|shops", `no exchange "shops"; did you mean "shop"?`},
		{"--vhost|shop", `no virtual host "shop"`},
	} {
		for _, command := range []string{"cat", "stat", "tail", "export|-o|" + filepath.Join(t.TempDir(), "x") + "|--force"} {
			args := strings.Split(command+"|--data|"+data+"|"+c.args, "|")
			code, _, errOut := logtest.Run(t, args...)
			if (c.want != "") != (code == 1) || !strings.Contains(errOut, c.want) || c.want == "" && errOut != "" {
				t.Errorf("%s: exit code %d: %s", args, code, errOut)
			}
		}
	}
	for name, want := range map[string]string{"orders": "", "ordres": `has no queue "ordres"; did you mean "orders"?`} {
		var out, errOut strings.Builder
		root := command.Root("test", tools.ReplayCommand(tools.Offline{}))
		code := command.Run(t.Context(), root, command.Streams{Out: &out, Err: &errOut}, []string{"replay", "--archive", whole, "--queue", name, "--dry-run"})
		if (want != "") != (code == 1) || !strings.Contains(errOut.String(), want) {
			t.Errorf("replay of an archive: exit code %d: %s", code, &errOut)
		}
	}
	code, _, errOut := logtest.Run(t, "queue", "order", "--data", data)
	if code != 1 || !strings.Contains(errOut, `no queue "order" exists as of record`) || !strings.HasSuffix(errOut, "; did you mean \"orders\"?\n") {
		t.Errorf("exit code %d: %s", code, errOut)
	}
}
