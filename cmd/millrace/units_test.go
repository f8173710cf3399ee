package main_test

import (
	"fmt"
	"strings"
	"testing"

	main "github.com/millrace-mq/millrace/cmd/millrace"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/tools/command"
)

// runHere runs a command line in the test's process.
func runHere(t *testing.T, args ...string) (stdout, stderr string, code int) {
	var out, errors strings.Builder
	code = command.Run(t.Context(), main.RootCommand(), command.Streams{In: strings.NewReader("secret\n"), Out: &out, Err: &errors}, args)
	return out.String(), errors.String(), code
}

func TestSizesAndTimesMeanTheSameOnEveryPath(t *testing.T) {
	brokertest.NeedsProcess(t)
	b := brokertest.Start(t, t.TempDir())
	for i, row := range []struct {
		key, typed string
		flag       string // a flag of serve with the same kind of value
		shown      string // by --print-config
		stored     string // as JSON
		refusal    string
	}{
		{"max-length-bytes", "1GiB", "retain-bytes", "1GiB", "1073741824", ""},
		{"max-length-bytes", "1.5 gb", "retain-bytes", "1500MB", "1500000000", ""},
		{"max-length-bytes", "10 parsecs", "retain-bytes", "", "", "is not a size"},
		{"message-ttl", "30s", "retain-time", "30s", "30000", ""},
		{"message-ttl", "2 Weeks", "retain-time", "14d", "1209600000", ""},
		{"expires", "1h30m", "backup-keep", "1h30m", "5400000", ""},
		{"expires", "3M", "backup-keep", "", "", "minutes or months"},
		{"message-ttl", "1M15d", "retain-time", "", "", "minutes or months"},
		{"message-ttl", "soon", "retain-time", "", "", "is not a duration"},
	} {
		t.Run(row.key+"="+row.typed, func(t *testing.T) {
			// want runs the first command line, and looks for shown in the output of the last.
			want := func(shown string, lines ...[]string) {
				t.Helper()
				stdout, stderr, code := runHere(t, lines[0]...)
				if row.refusal != "" {
					if code != command.ExitUsage || !strings.Contains(stderr, row.refusal) {
						t.Errorf("%q: code %d, %q; want %q", lines[0], code, stderr, row.refusal)
					}
					return
				}
				if code == 0 && len(lines) > 1 {
					stdout, stderr, code = runHere(t, lines[1]...)
				}
				if code != 0 || !strings.Contains(strings.Join(strings.Fields(stdout), ""), shown) {
					t.Errorf("%q: code %d, %q; the output lacks %s", lines, code, stderr, shown)
				}
			}
			name, pair := fmt.Sprint("case-", i), row.key+"="+row.typed
			at := func(args ...string) []string { return append(args, "--data", b.Dir) }
			stored := fmt.Sprintf(`%s":%s`, row.key, row.stored)
			policies := at("policy", "ls", "--json", "--filter", name)
			want(stored+"}", at("policy", "set", name, "^$", pair), policies)
			want(stored+`},"name":"`+name+`-op"`, at("policy", "set", name+"-op", "^$", pair, "--operator"), policies)
			want(`"x-`+stored+",", at("queue", "declare", name, "--argument", "x-"+pair), at("queue", "ls", "--json", "--filter", name))
			want(`"dest-queue-args":{"x-`+stored+"}", at("bridge", "add", "shovel", name, "--from-queue", name, "--to-queue", name+"-copy",
				"--set", fmt.Sprintf(`dest-queue-args={"x-%s":%q}`, row.key, row.typed)),
				at("definitions", "export"))
			if row.refusal != "" {
				want("", []string{"bench", "--url", b.URL, "--queue-arg", "x-" + pair})
			}

			shown := fmt.Sprintf(`"name":%q,"value":%q`, row.flag, row.shown)
			serve := []string{"serve", "--print-config", "--json"}
			want(shown, append(serve, "--"+row.flag, row.typed))
			want(shown, append(serve, "--config", writeConfig(t, row.flag+" = "+row.typed+"\n")))
			t.Setenv("MILLRACE_"+strings.ToUpper(strings.ReplaceAll(row.flag, "-", "_")), row.typed)
			want(shown, serve)
		})
	}
}

func TestAmbiguousTimeIsRefused(t *testing.T) {
	brokertest.NeedsProcess(t)
	b := brokertest.Start(t, t.TempDir())
	for _, line := range []string{
		"queue seek q --to 1M", "log export -o - --since 6M", "log stat --bucket 1M", "log cat --from 2Mago",
		"bridge add upstream u amqp:// --set reconnect-delay=1M", "binding add amq.direct q --argument x-backfill-from=1.5M",
	} {
		if _, stderr, code := runHere(t, append(strings.Fields(line), "--data", b.Dir)...); code != command.ExitUsage || !strings.Contains(stderr, "minutes or months") {
			t.Errorf("%s: code %d, %q", line, code, stderr)
		}
	}
}

func TestARoutingKeyOfDigitsStaysText(t *testing.T) {
	b := brokertest.Start(t, t.TempDir())
	for _, args := range [][]string{
		{"queue", "declare", "q", "--argument", "x-dead-letter-exchange=1.10", "--argument", "x-dead-letter-routing-key=123"},
		{"policy", "set", "p", "^$", "dead-letter-exchange=1.10", "dead-letter-routing-key=123"},
	} {
		_, stderr, _ := runHere(t, append(args, "--data", b.Dir)...)
		listed, _, _ := runHere(t, args[0], "ls", "--json", "--data", b.Dir)
		if listed = strings.ReplaceAll(listed, " ", ""); !strings.Contains(listed, `exchange":"1.10"`) || !strings.Contains(listed, `key":"123"`) {
			t.Errorf("%q: %s%s", args, stderr, listed)
		}
	}
}
