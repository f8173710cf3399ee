package main_test

import (
	"strings"
	"testing"

	main "github.com/millrace-mq/millrace/cmd/millrace"
	"github.com/millrace-mq/millrace/tools/command"
)

func TestServeHelpBeginsWithADozenFlagsAndListsEachOnce(t *testing.T) {
	var help strings.Builder
	command.Run(t.Context(), main.RootCommand(), command.Streams{Out: &help}, []string{"help", "serve"})
	const flagLine = "\n      --"
	if first, _, _ := strings.Cut(help.String(), "\nExamples:"); strings.Count(first, flagLine) != 12 || strings.Count(first, "\n") > 34 {
		t.Errorf("the help begins with\n%s", first)
	}
	for _, f := range documented(main.NewSettings()) {
		if n := strings.Count(help.String(), flagLine+f.Name+" "); n != 1 {
			t.Errorf("--%s is listed %d times", f.Name, n)
		}
	}
}
