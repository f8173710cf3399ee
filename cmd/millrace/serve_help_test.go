package main_test

import (
	"strings"
	"testing"

	main "github.com/millrace-mq/millrace/cmd/millrace"
)

const flagLine = "\n      --"

func stdoutOf(t *testing.T, args ...string) string {
	t.Helper()
	got := runInProcess(t.Context(), args...)
	if got.Code != 0 {
		t.Fatalf("millrace %q: %+v", args, got)
	}
	return got.Stdout
}

func TestServeHelpShowsTwentyFlagsAndNamesTheSubjects(t *testing.T) {
	help := stdoutOf(t, "serve", "--help")
	if strings.Count(help, flagLine) != 20 || strings.Count(help, "\n") > 60 || help != stdoutOf(t, "help", "serve") {
		t.Errorf("the help is\n%s", help)
	}
	_, named, _ := strings.Cut(help, "SUBJECT")
	completed := stdoutOf(t, "__complete", "help", "serve", "")
	for _, s := range main.Subjects {
		if !strings.Contains(named, " "+s.Name) || !strings.Contains(completed, s.Name+"\n") {
			t.Errorf("the subject %s is not named, or not completed", s.Name)
		}
	}
}

func TestEveryServeFlagIsInHelpManPageAndCompletions(t *testing.T) {
	var bySubject string
	for _, s := range main.Subjects {
		help := stdoutOf(t, "serve", "--help", s.Name)
		if help != stdoutOf(t, "help", "serve", s.Name) {
			t.Errorf("help and --help differ for %s", s.Name)
		}
		bySubject += help
	}
	all, man, completed := stdoutOf(t, "serve", "--help", "all"), stdoutOf(t, "man", "serve"), stdoutOf(t, "__complete", "serve", "--")
	for _, f := range documented(main.NewSettings()) {
		if n := strings.Count(all, flagLine+f.Name+" "); n != 1 {
			t.Errorf("--%s is listed %d times", f.Name, n)
		}
		for place, found := range map[string]bool{
			"subjects":    strings.Contains(bySubject, flagLine+f.Name+" "),
			"man page":    strings.Contains(man, "--"+f.Name+`\fP`),
			"completions": strings.Contains(completed, "--"+f.Name+"\t"),
		} {
			if !found {
				t.Errorf("--%s is missing from the %s", f.Name, place)
			}
		}
	}
	for line := range strings.SplitSeq(all+bySubject, "\n") {
		if len([]rune(line)) > 100 {
			t.Errorf("wider than 100 columns: %s", line)
		}
	}
}
