package benchmarks

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/tools/command"
)

// usageError returns what 'millrace bench' says about a command line that it must refuse before it connects.
func usageError(t *testing.T, args ...string) string {
	t.Helper()
	var out strings.Builder
	args = append([]string{"bench", "--url", "amqp://127.0.0.1:1"}, args...)
	if code := command.Run(t.Context(), command.Root("test", Command()), command.Streams{In: strings.NewReader(""), Out: &out, Err: &out}, args); code != 2 {
		t.Errorf("%q: exit code %d: %s", args, code, &out)
	}
	return out.String()
}

func TestBadInputIsRefusedBeforeAnythingConnects(t *testing.T) {
	for args, want := range map[string]string{
		"--header n={{.N":                        "--header n:1:",
		"--phase 1s":                             "--phase 1",
		"--phase 1s --rate 1 --duration 1s":      "--phase cannot be used",
		"--reject 0.5":                           "percent sign",
		"--reject 1% --auto-ack":                 "consumers that ack",
		"--requeue 1% --protocol amqp1":          "require AMQP 0-9-1",
		"--exchange topic --routing-key {{.N}}":  "needs --to-exchange",
		"--exchange orders":                      "--to-exchange",
		"--to-exchange x --queue-arg a=1":        "--queue-arg cannot be used",
		"--to-exchange x --protocol stream":      "require AMQP",
		"--from-queue q --messages 1 --auto-ack": "cannot limit",
		"--watch-queue q":                        "requires --to-exchange",
		"--queue-arg a=1,b=2":                    "is a list",
		"--instance 3/2 --run-id r --out o":      "K/N",
		"--instance 1/3 --run-id r --out o":      "instances",
		"--instance 1/2":                         "requires --run-id",
	} {
		if got := usageError(t, strings.Fields(args)...); !strings.Contains(got, want) {
			t.Errorf("%s: got %q, want %q", args, got, want)
		}
	}
}

func TestEachPerfTestFlagOfTheManualNamesOurs(t *testing.T) {
	page, err := os.ReadFile("../docs/reference/load-generator.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(strings.ReplaceAll(string(page), "`", ""), "| PerfTest |")
	section, _, _ = strings.Cut(section, "\n\n")
	rows := regexp.MustCompile(`(?m)^\| (--?[a-zA-Z].*) \| (.*) \|$`).FindAllStringSubmatch(section, -1)
	if len(rows) != len(perfTestFlags) {
		t.Errorf("the manual has %d rows, and the command %d", len(rows), len(perfTestFlags))
	}
	for _, row := range rows {
		for flag := range strings.FieldsSeq(row[1]) {
			for _, value := range []string{"10", "1000"} {
				if got := usageError(t, flag, value); !strings.Contains(got, flag+", use "+row[2]) {
					t.Errorf("%s %s: %s", flag, value, got)
				}
			}
		}
	}
}
