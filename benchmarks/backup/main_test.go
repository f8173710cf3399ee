package main

import (
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/benchmarks/internal/driver"
)

func TestBadFlagsAreRefusedBeforeAnythingStarts(t *testing.T) {
	for args, want := range map[string]string{
		"-only cost,speed": `unknown part "speed"`,
		"-rounds 0":        "must be positive",
		"-paced-time -1s":  "must be positive",
		"cost":             `unexpected argument "cost"`,
	} {
		var out, errOut strings.Builder
		if code := run(t.Context(), strings.Fields(args), &out, &errOut); code != driver.ExitFailed || out.Len() > 0 || !strings.Contains(errOut.String(), want) {
			t.Errorf("%s: exit code %d, stdout %q, stderr %q", args, code, &out, &errOut)
		}
	}
}
