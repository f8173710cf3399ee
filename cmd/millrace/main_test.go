package main_test

import (
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	main "github.com/millrace-mq/millrace/cmd/millrace"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// When the test binary is called by the name millrace, it runs the program. Transcripts therefore need no build.
func TestMain(m *testing.M) {
	testscript.Main(suite{m}, map[string]func(){"millrace": main.Main})
}

// suite runs the tests through the harness.
type suite struct{ *testing.M }

// Run implements testscript.TestingM.
func (s suite) Run() int { return brokertest.Main(s.M) }

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
