package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/testsize"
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

func TestSizedTestsAreFoundThroughTheirHelpers(t *testing.T) {
	inModule(t, map[string]string{"a": `
import size "example.com/testsize"
import "pgregory.net/rapid"

type fixture struct{}
type source struct{}
type plain struct{}
func (*Log) size() bool { return testing.Short() }
func (fixture) rounds() int { return size.Pick(1, 2, 3) }
func (*source) Read() bool { return testing.Short() }
func play(f fixture) { f.rounds() }
var table = []func(fixture){play}

func TestPlain(t *testing.T) { _ = plain{} }
func TestForeign(t *testing.T) { open().size() }
func TestDirect(t *testing.T) { _ = testing.Short() }
func TestTable(t *testing.T) { _ = table }
func TestInterface(t *testing.T) { use(&source{}) }
func TestRapid(t *testing.T) { rapid.Check(t, nil) }
func FuzzPlain(f *testing.F) {}
func Example() {}
`, "b": `
func TestMain(m *testing.M) { rounds = testing.Short() }
func TestAny(t *testing.T) {}
`})
	for dir, want := range map[string]map[string]bool{
		"a": {
			"TestDirect": true, "TestTable": true, "TestInterface": true, "TestForeign": true, "TestRapid": true,
			"TestPlain": false, "FuzzPlain": false, "Example": false,
		},
		"b": {"TestAny": true},
	} {
		got, err := findTests(dir)
		if err != nil || len(got) != len(want) {
			t.Fatalf("%s: %v, %v", dir, got, err)
		}
		for name, sized := range want {
			if got[name] != sized {
				t.Errorf("%s: sized is %v", name, got[name])
			}
		}
	}
}

func TestLongPatternsAreSplit(t *testing.T) {
	needed := map[string][]string{"./a": {strings.Repeat("a", maxPattern/2)}, "./b": {strings.Repeat("b", maxPattern/2)}}
	got := selecting(command{}, []string{"./a", "./b"}, needed)
	if len(got) != 2 {
		t.Fatalf("%d commands", len(got))
	}
	for i, pkg := range []string{"./a", "./b"} {
		if !slices.Equal(got[i].args(), []string{pkg, "-run", "^(" + needed[pkg][0] + ")$"}) {
			t.Errorf("command %d does not run the test of %s", i, pkg)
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

func TestOnlyPassedTestsOfOneSizeAreOmitted(t *testing.T) {
	testsize.NeedsCompiler(t)
	inModule(t, map[string]string{"a": `
func TestOneSize(t *testing.T) {}
func TestSized(t *testing.T) { _ = testing.Short() }
func TestSkipped(t *testing.T) { t.Skip() }
func TestPartlySkipped(t *testing.T) { t.Run("a/b", func(t *testing.T) { t.Skip() }) }
func TestNotRun(t *testing.T) {}
`})
	notes := t.TempDir()
	var out strings.Builder
	if err := run([]string{"-note-passed", "-short", "-skip", "NotRun", module + "/a"}, notes, &out); err != nil {
		t.Fatal(err, &out)
	}
	for notes, want := range map[string][]string{
		notes: {"TestSized", "TestSkipped", "TestPartlySkipped", "TestNotRun"},
		"":    {"TestOneSize", "TestSized", "TestSkipped", "TestPartlySkipped", "TestNotRun"},
	} {
		out.Reset()
		if err := run([]string{"-omit-passed", "-v", "./a"}, notes, &out); err != nil {
			t.Fatal(err, &out)
		}
		var got []string
		for line := range strings.Lines(out.String()) {
			if name, ok := strings.CutPrefix(line, "=== RUN"); ok && !strings.Contains(name, "/") {
				got = append(got, strings.TrimSpace(name))
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("ran %v, want %v", got, want)
		}
	}
}

func TestFailuresAreShownAndCanBeRepeated(t *testing.T) {
	testsize.NeedsCompiler(t)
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
		noted(t, notes, "repeat"):  {"go test ./bad -count=1 -run '^TestBad$'\n", "go test ./crash -count=1", "go test ./broken -count=1\n"},
		noted(t, notes, "skipped"): {"./good TestSkips: ", "no emulator"},
		noted(t, notes, "times"):   {" s  ./good TestGood\n"},
	} {
		for _, part := range parts {
			if !strings.Contains(text, part) || strings.Contains(text, "chatter") {
				t.Errorf("want %q, and no log of a test that passed:\n%s", part, text)
			}
		}
	}
	for args, want := range map[string]string{
		"-no-skips ./good":      "no emulator",
		"./good -run TestGone":  "no test has run",
		"./good -run TestSkips": "no test has run",
	} {
		if err := run(strings.Fields(args), "", &out); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", args, err, want)
		}
	}
}
