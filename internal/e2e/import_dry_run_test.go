package e2e_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

func TestImportSaysWhereAnEditedLineGoes(t *testing.T) {
	t.Parallel()
	b := brokertest.StartSite(t, nil).Millrace
	run := func(line string) string {
		t.Helper()
		if !strings.Contains(line, "--url") {
			line += " --data " + b.Dir
		}
		out := brokertest.Run(t, strings.Fields(line)...)
		if out.Code != 0 {
			t.Fatalf("%s: exit code %d: %s", line, out.Code, out.Stderr)
		}
		return out.Stdout + out.Stderr
	}
	for _, queue := range []string{"north", "south"} {
		run("queue declare " + queue)
		run("binding add amq.direct " + queue + " " + queue)
	}
	run("queue publish north order --exchange amq.direct")
	line, _, _ := strings.Cut(run("queue download north"), "\n")
	edited, file := strings.Replace(line, `"routing_key":"north"`, `"routing_key":"south"`, 1), filepath.Join(t.TempDir(), "edited.jsonl")
	for _, c := range []struct{ line, flags, queues string }{
		{line, "", "north"},
		{edited, "--as-published", "south"},
		{strings.Replace(edited, `"queue":"north",`, "", 1), "", "south"},
		{edited, "--as-published --url " + b.URL, `\?`},
	} {
		check(t, os.WriteFile(file, []byte(c.line), 0o600))
		if out := run("log import --dry-run " + file + " " + c.flags); !regexp.MustCompile(`amq.direct +` + c.queues + "\n").MatchString(out) {
			t.Errorf("%s %s: want the queues %s; got\n%s", c.line, c.flags, c.queues, out)
		}
	}
	if out := brokertest.Run(t, "log", "import", file, "--data", b.Dir); out.Code != 1 || !strings.Contains(out.Stderr, "edited routing_key") {
		t.Errorf("an edit that would have no effect is not refused: %+v", out)
	}
	if out := run("queue messages south"); !strings.Contains(out, "No message") {
		t.Errorf("a dry run has sent a message: %s", out)
	}
}
