package jms

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"testing"

	"github.com/millrace-mq/millrace/server/millracetest/transcript"
)

var classpath = flag.String("jms.classpath", "", "the jars of Qpid JMS; records the transcripts again")

func TestQpidJMS(t *testing.T) {
	source, err := os.ReadFile("Scenarios.java")
	if err != nil {
		t.Fatal(err)
	}
	var scenarios []string
	for _, found := range regexp.MustCompile(`(?m)^    public void (\w+)\(\)`).FindAllSubmatch(source, -1) {
		scenarios = append(scenarios, string(found[1]))
	}
	if len(scenarios) == 0 {
		t.Fatal("Scenarios.java has no scenarios")
	}
	if *classpath != "" {
		record(t, scenarios)
	}
	for _, scenario := range scenarios {
		t.Run(scenario, func(t *testing.T) {
			t.Parallel()
			transcript.Replay(t, transcriptOf(scenario), new(translator))
		})
	}
}

func transcriptOf(scenario string) string { return "testdata/" + scenario + ".txt" }

// record runs the scenarios in one JVM, each through a recorder to a broker of its own.
func record(t *testing.T, scenarios []string) {
	java := exec.CommandContext(t.Context(), "java", "-cp", *classpath, "Scenarios.java")
	recorders := map[string]*transcript.Recorder{}
	for _, scenario := range scenarios {
		r := transcript.StartRecorder(t, new(translator))
		recorders[scenario] = r
		java.Args = append(java.Args, scenario+"="+r.Address())
	}
	output, err := java.CombinedOutput()
	for scenario, r := range recorders {
		text := r.Stop()
		if bytes.Contains(output, []byte("ok   "+scenario+"\n")) {
			version := regexp.MustCompile(`:version="(.*?)"`).FindStringSubmatch(text)[1]
			head := fmt.Sprintf("# Qpid JMS %s running %s of Scenarios.java, recorded by -jms.classpath. See ../doc.go.\n", version, scenario)
			if err := os.WriteFile(transcriptOf(scenario), []byte(head+text), 0o644); err != nil {
				t.Fatal(err)
			}
		}
	}
	if err != nil {
		t.Fatalf("java: %v\n%s", err, output)
	}
}
