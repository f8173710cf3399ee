package main

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// inModule makes the working directory a module with a test file in each of the given folders.
func inModule(t *testing.T, sources map[string]string) {
	t.Chdir(t.TempDir())
	files := map[string]string{"go.mod": "module " + module + "\n\ngo 1.27\n"}
	for dir, source := range sources {
		files[dir+"/x_test.go"] = "package x\n\nimport \"testing\"\n" + source
	}
	for name, text := range files {
		if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(name, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
}

func noted(t *testing.T, notes, name string) string {
	text, err := os.ReadFile(filepath.Join(notes, name))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestFailuresAreShownAndCanBeRepeated(t *testing.T) {
	inModule(t, map[string]string{
		"good": `func TestGood(t *testing.T) { t.Log("chatter") }
func TestSkips(t *testing.T) { t.Skip("no emulator") }`,
		"bad": `func TestGood(t *testing.T) { t.Log("chatter") }
func TestBad(t *testing.T) { t.Run("part", func(t *testing.T) { t.Error("wrong answer") }) }`,
		"crash":  `func TestCrash(t *testing.T) { go panic("boom"); select {} }`,
		"broken": `func TestBroken(t *testing.T) { missing() }`,
	})
	notes := t.TempDir()
	var out strings.Builder
	if run([]string{"./good", "./bad", "./crash", "./broken"}, notes, &out) == nil {
		t.Error("no error")
	}
	for text, parts := range map[string][]string{
		out.String(): {
			"ok  \t" + module + "/good", "--- FAIL: TestBad/part", "wrong answer", "FAIL\t" + module + "/bad", "panic: boom", "undefined: missing",
		},
		noted(t, notes, "repeat"):   {"PKG=./bad RUN='^TestBad$'\n", "PKG=./crash", "PKG=./broken\n"},
		noted(t, notes, "skipped"):  {"./good TestSkips: ", "no emulator"},
		noted(t, notes, "tests"):    {" s  ./good TestGood\n"},
		noted(t, notes, "packages"): {" s of CPU  ./good\n", " s of CPU  ./bad\n"},
	} {
		for _, part := range parts {
			if !strings.Contains(text, part) || strings.Contains(text, "chatter") {
				t.Errorf("want %q, and no log of a test that passed:\n%s", part, text)
			}
		}
	}
	for args, want := range map[string]string{
		"./good -run TestGone":  "no test has run",
		"./good -run TestSkips": "no test has run",
	} {
		if err := run(strings.Fields(args), "", &out); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", args, err, want)
		}
	}
}

func TestATestThatBelongsToNoLaneFailsCI(t *testing.T) {
	inModule(t, map[string]string{"a": `func TestGood(t *testing.T) {}
func TestAtNight(t *testing.T) { t.Skip("waits for the night: needs RabbitMQ") }
func TestNever(t *testing.T) { t.Run("cell", func(t *testing.T) { t.Skip("later") }) }`})
	if err := run([]string{"./a"}, t.TempDir(), io.Discard); err == nil || !strings.Contains(err.Error(), "TestNever/cell") || strings.Contains(err.Error(), "Night") {
		t.Errorf("in CI: %v", err)
	}
	if err := run([]string{"./a"}, "", io.Discard); err != nil {
		t.Errorf("outside CI: %v", err)
	}
}

func TestCPUTimeIncludesChildProcesses(t *testing.T) {
	inModule(t, map[string]string{"a": `import "os/exec"
func TestBusy(t *testing.T) { _ = exec.Command("bash", "-c", "ulimit -t 1; while :; do :; done").Run() }`})
	notes := t.TempDir()
	if err := run([]string{"./a"}, notes, io.Discard); err != nil {
		t.Fatal(err)
	}
	var wall, cpu float64
	if _, err := fmt.Sscanf(noted(t, notes, "packages"), "%f s %f s", &wall, &cpu); err != nil || cpu < 0.5 {
		t.Errorf("%v; the note is %q", err, noted(t, notes, "packages"))
	}
}
