package qpid

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/server/millracetest/transcript"
)

var (
	toRecord = flag.String("qpid.record", "", "the scenarios to record, separated by commas")
	command  = flag.String("qpid.run", "", "the command that runs a scenario; it gets the scenario's name and host:port as further arguments")
)

func TestQpidClients(t *testing.T) {
	if *toRecord != "" {
		for scenario := range strings.SplitSeq(*toRecord, ",") {
			t.Run("record "+scenario, func(t *testing.T) { record(t, scenario) })
		}
	}
	files, err := filepath.Glob("testdata/*.txt")
	if len(files) == 0 {
		t.Fatal("there are no transcripts:", err)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			t.Parallel()
			transcript.Replay(t, file, newTranslator())
		})
	}
}

// record runs a scenario through a recorder to a broker of its own.
func record(t *testing.T, scenario string) {
	r := transcript.StartRecorder(t, newTranslator())
	args := append(strings.Fields(*command), scenario, r.Address())
	output, err := exec.CommandContext(t.Context(), args[0], args[1:]...).CombinedOutput()
	text := r.Stop()
	if err != nil || t.Failed() {
		t.Fatalf("%v\n%s\n%s", err, text, output)
	}
	head := fmt.Sprintf("# The scenario %s, recorded by -qpid.record. See ../doc.go.\n", scenario)
	if err := os.WriteFile("testdata/"+scenario+".txt", []byte(head+text), 0o644); err != nil {
		t.Fatal(err)
	}
}
