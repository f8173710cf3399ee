package protocoltest_test

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	peer "github.com/millrace-mq/millrace/internal/dev/amqp1test"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/server"
	"github.com/millrace-mq/millrace/tools"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/operate"
)

func TestToolsShowAndKeepMessages(t *testing.T) { // A1-MSG-01
	from := setUpOwn(t, server.Config{})
	to := setUpAlone(t, server.Config{})
	data, fromURL, toURL := from.server.Config.Data, "amqp://guest:guest@"+from.AMQP+"/", "amqp://guest:guest@"+to.AMQP+"/"
	run := func(args ...string) string {
		t.Helper()
		var out, errs strings.Builder
		root := command.Root("test", tools.LogCommand(tools.Offline{}), tools.ReplayCommand(tools.Offline{}), tools.MoveCommand())
		root.AddCommand(operate.Commands(nil)...)
		if code := command.Run(t.Context(), root, command.Streams{In: strings.NewReader(""), Out: &out, Err: &errs}, args); code != 0 {
			t.Fatalf("%s: exit code %d: %s", args, code, &errs)
		}
		return out.String()
	}
	// Only the second loses something in AMQP 0-9-1, but neither would come back from there with the same bytes.
	sent := [][]byte{
		peer.Message{Properties: map[int]any{wire.MessageID: uint64(7)}, Application: peer.Strings("z", wire.Symbol("s"), "a", uint64(1)), Data: "x"}.Encode(),
		peer.Message{Properties: map[int]any{wire.Subject: "invoice"}, Value: peer.Strings("order", int32(4711))}.Encode(),
	}
	for _, bare := range sent {
		from.send(q, slices.Concat((&wire.Header{Durable: true}).Append(nil), bare))
	}

	for want, args := range map[string][]string{
		`x-amqp-1.0: {"properties":{"subject":"invoice"}}`:   {"cat"},
		`"body_section":"amqp-value","json":{"order":4711},`: {"cat", "--json", "--where", `body contains "4711"`},
		"x-amqp-1.0.properties.subject":                      {"search", "invoice"},
	} {
		if got := run(slices.Concat([]string{"log"}, args, []string{"--data", data})...); !strings.Contains(got, want) || strings.Contains(got, "x-amqp-1.0-") {
			t.Errorf("log %s does not show %s:\n%s", args, want, got)
		}
	}

	receiver, channel := to.session.Receiver(q), to.channel()
	archive := filepath.Join(t.TempDir(), "archive")
	run("log", "export", "--data", data, "--queue", "q", "--held", "-o", archive)
	save := func(text string) string {
		path := filepath.Join(t.TempDir(), "lines")
		from.must(os.WriteFile(path, []byte(text), 0o600))
		return path
	}
	printed, downloaded := run("log", "cat", "--data", data, "--json"), run("queue", "download", "q", "--data", data)
	for _, lines := range []string{printed, downloaded} {
		run("log", "import", save(strings.Replace(lines, `"z":"s"`, `"z":"repaired"`, 1)), "--limit", "1", "--url", toURL)
		d := receiver.Take()
		d.Accept()
		want := peer.Message{Properties: map[int]any{wire.MessageID: uint64(7)}, Application: peer.Strings("z", "repaired", "a", uint64(1)), Data: "x"}.Encode()
		if !bytes.Equal(d.Bare(), want) {
			t.Errorf("the edited message is %q, want %q", d.Bare(), want)
		}
	}
	for _, args := range [][]string{
		{"log", "import", save(printed), "--url", toURL},
		{"log", "import", save(downloaded), "--url", toURL},
		{"log", "import", archive, "--url", toURL},
		{"replay", "--data", data, "--queue", "q", "--to-url", toURL, "--flat-out"},
		{"replay", "--from-url", fromURL, "--from-queue", "q", "--to-url", toURL, "--to-queue", "q", "--flat-out"},
		{"move", "q", "--from-url", fromURL, "--to-url", toURL},
	} {
		run(args...)
		first, _, err := channel.Get("q", false)
		to.must(err)
		for name := range first.Headers {
			if strings.HasPrefix(name, "x-amqp-1.0") {
				t.Errorf("%s: a consumer of AMQP 0-9-1 sees the header %s", args, name)
			}
		}
		to.must(first.Nack(false, true))
		to.wantReady(q, len(sent))
		for _, bare := range sent {
			d := receiver.Take()
			d.Accept()
			if !bytes.Equal(d.Bare(), bare) {
				t.Errorf("%s: received %x, want %x", args, d.Bare(), bare)
			}
		}
	}
}
