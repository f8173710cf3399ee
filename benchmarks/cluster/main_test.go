package main

import (
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/benchmarks/internal/driver"
)

func TestBadFlagsAreRefusedBeforeAnythingStarts(t *testing.T) {
	for args, want := range map[string]string{
		"-only idle,speed": `unknown part "speed"`,
		"-failovers 0":     "must be positive",
		"-idle-time -1s":   "must be positive",
		"idle":             `unexpected argument "idle"`,
	} {
		var out, errOut strings.Builder
		if code := run(t.Context(), strings.Fields(args), &out, &errOut); code != driver.ExitFailed || out.Len() > 0 || !strings.Contains(errOut.String(), want) {
			t.Errorf("%s: exit code %d, stdout %q, stderr %q", args, code, &out, &errOut)
		}
	}
}
