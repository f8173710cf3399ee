package tools_test

import (
	"context"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/tools"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/logtest"
)

// The first interruption ends a command, whatever it is at: an expression that takes for ever, somebody who does not read
// what it prints, or an archive that does not come.
func TestTheFirstInterruptionEndsACommand(t *testing.T) {
	data := logtest.Compressed(t)
	for name, args := range map[string][]string{
		"an expression": {"log", "cat", "--data", data, "--where", "all(1..100000, all(1..100000, # > 0))"},
		"a full pipe":   {"log", "cat", "--data", data},
		"no archive":    {"log", "import", "-"},
	} {
		silent, neverWritten := io.Pipe()
		neverRead, full := io.Pipe()
		ctx, interrupt := context.WithCancel(t.Context())
		time.AfterFunc(20*time.Millisecond, interrupt)
		root := command.Root("test", tools.LogCommand(tools.Offline{}))
		var errOut strings.Builder
		code := command.Run(ctx, root, command.Streams{In: silent, Out: full, Err: &errOut}, args)
		if code != command.ExitInterrupted || !strings.HasSuffix(errOut.String(), ": interrupted\n") {
			t.Errorf("%s: exit code %d: %s", name, code, &errOut)
		}
		neverWritten.Close()
		neverRead.Close()
	}
}
