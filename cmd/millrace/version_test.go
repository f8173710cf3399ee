package main_test

import (
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	main "github.com/millrace-mq/millrace/cmd/millrace"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

func TestVersionIsThatOfTheBuild(t *testing.T) {
	for built, want := range map[string]string{
		"v1.2.3":                                     "1.2.3",
		"v1.2.3+dirty":                               "1.2.3+dirty",
		"v1.2.3-rc.1":                                "1.2.3-rc.1",
		"v1.2.4-0.20261217213000-ade636aabcde":       "1.2.4-0.20261217213000-ade636aabcde",
		"v0.0.0-20261217213000-ade636aabcde":         main.Release + "+ade636aabcde",
		"v0.0.0-20261217213000-ade636aabcde+dirty":   main.Release + "+ade636aabcde.dirty",
		"v1.2.4-0.20261217213000-ade636aabcde+dirty": "1.2.4-0.20261217213000-ade636aabcde+dirty",
		"(devel)": main.Release + "+dev",
		"":        main.Release + "+dev",
	} {
		if got := main.VersionOf(built); got != want {
			t.Errorf("%q: %s, want %s", built, got, want)
		}
	}
}

func TestPagesAndDeploymentsNameTheRelease(t *testing.T) {
	for page, pattern := range map[string]string{
		"CHANGELOG.md":                             `(?s)\A.*?\n## (\d\S*)`, // the first section with a number
		"docs/installation.md":                     `(?:\bv|millrace:|VERSION=)(\d+\.\d+\.\d+)`,
		"tools/packaging/container/compose.yaml":   `image: millrace:?(\S*)`,
		"tools/packaging/kubernetes/millrace.yaml": `image: millrace:?(\S*)`,
	} {
		named := regexp.MustCompile(pattern).FindAllStringSubmatch(readPage(t, page), -1)
		if len(named) == 0 {
			t.Errorf("%s names no version", page)
		}
		for _, found := range named {
			if found[1] != main.Release {
				t.Errorf("%s names version %q, want %s", page, found[1], main.Release)
			}
		}
	}
}

// The command line, clients and the log are told the same, with a version of the linker's and without.
func TestVersionIsTheSameEverywhere(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	linked := filepath.Join(t.TempDir(), "millrace")
	if out, err := exec.Command("go", "build", "-ldflags", "-w -X main.version=7.8.9", "-o", linked, ".").CombinedOutput(); err != nil {
		t.Fatalf("go build: %v\n%s", err, out)
	}
	for _, path := range []string{brokertest.Binary(t), linked} {
		out, err := exec.Command(path, "version").Output()
		check(t, err)
		want := strings.TrimPrefix(strings.TrimSpace(string(out)), "millrace ")
		if path == linked && want != "7.8.9" {
			t.Errorf("the linker's version is %s", want)
		}
		b, err := brokertest.Launch(path, t.TempDir())
		if b != nil {
			t.Cleanup(func() { b.Finish(t) })
		}
		check(t, err)
		if got := b.Connect(t).Conn.Properties["broker_version"]; got != want {
			t.Errorf("clients are told %v, not %s", got, want)
		}
		if !strings.HasPrefix(b.StartLine, "millrace "+want+" listening") {
			t.Errorf("the start line tells another version than %s: %s", want, b.StartLine)
		}
		if code := b.Stop(); code != 0 {
			t.Errorf("exit code %d", code)
		}
		log := strings.Join(brokertest.LogCommand(t, b.Dir, "cat", "--json"), "")
		if !strings.Contains(log, `"version":"`+want+`"`) {
			t.Errorf("the log does not say %s:\n%s", want, log)
		}
	}
}
