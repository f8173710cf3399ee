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
	for _, c := range []struct {
		line, flags, queues string
		warns               bool
	}{
		{line, "", "north", false},
		{edited, "", "north", true},
		{edited, "--as-published", "south", false},
		{strings.Replace(edited, `"queue":"north",`, "", 1), "", "south", false},
		{edited, "--as-published --url " + b.URL, `\?`, false},
	} {
		check(t, os.WriteFile(file, []byte(c.line), 0o600))
		out := run("log import --dry-run " + file + " " + c.flags)
		if !regexp.MustCompile(`amq.direct +`+c.queues+"\n").MatchString(out) || strings.Contains(out, "edited routing_key") != c.warns {
			t.Errorf("%s %s: want the queues %s, and a warning: %t; got\n%s", c.line, c.flags, c.queues, c.warns, out)
		}
	}
	if out := run("queue messages south"); !strings.Contains(out, "No message") {
		t.Errorf("a dry run has sent a message: %s", out)
	}
}
