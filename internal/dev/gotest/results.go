package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace-mq/millrace/internal/dev/lane"
)

// event is a line of `go test -json`.
type event struct {
	Action, Package, Test, Output string
	Elapsed                       float64
}

type testID struct{ pkg, name string }

func (id testID) String() string { return id.pkg + " " + id.name }

// makeVariables selects the test for a target of the Makefile. Without a name it selects the package.
func (id testID) makeVariables() string {
	if id.name == "" {
		return "PKG=" + id.pkg
	}
	return fmt.Sprintf("PKG=%s RUN='^%s$'", id.pkg, id.name)
}

// cpuPrefix begins the line with the user and system seconds of a test binary.
const cpuPrefix = "gotest: CPU seconds "

// results turns events into the usual output of `go test`, and collects the outcomes.
type results struct {
	out      io.Writer
	verbose  bool
	packages map[string]*packageRun // that are running

	passed                           int      // top-level tests
	failed                           []testID // top-level tests; a package that failed for another reason has no name
	skipped, testTimes, packageTimes []string // lines for the folder of results
}

type packageRun struct {
	tests      map[string]*testRun // that are running
	report     []string            // what the package prints if it fails
	last       string              // its closing line
	cpuSeconds float64
	failed     bool // one of its tests has
}

type testRun struct {
	output   []string
	subtests float64 // their seconds
}

func newResults(out io.Writer, verbose bool) *results {
	return &results{out: out, verbose: verbose, packages: map[string]*packageRun{}}
}

func (r *results) read(events io.Reader) error {
	for lines := bufio.NewReader(events); ; {
		line, err := lines.ReadBytes('\n')
		var e event
		if json.Unmarshal(line, &e) != nil {
			e = event{Output: string(line)}
		}
		r.add(e)
		if err == nil {
			continue
		}
		for _, pkg := range slices.Sorted(maps.Keys(r.packages)) { // `go test` was killed
			r.endPackage(pkg, event{Action: "fail"})
		}
		if err == io.EOF {
			return nil
		}
		return err
	}
}

func (r *results) add(e event) {
	if r.verbose || e.Package == "" { // the compiler's errors have no package
		fmt.Fprint(r.out, e.Output)
	}
	if e.Package == "" {
		return
	}
	pkg := folderOf(e.Package)
	if r.packages[pkg] == nil {
		r.packages[pkg] = &packageRun{tests: map[string]*testRun{}}
	}
	p, ends := r.packages[pkg], e.Action == "pass" || e.Action == "fail" || e.Action == "skip"
	switch {
	case ends && e.Test == "":
		r.endPackage(pkg, e)
	case ends:
		r.endTest(testID{pkg, e.Test}, e)
	case e.Action == "run":
		p.test(e.Test)
	case e.Action != "output", strings.HasPrefix(e.Output, "=== "):
	case strings.HasPrefix(e.Output, cpuPrefix):
		for field := range strings.FieldsSeq(strings.TrimPrefix(e.Output, cpuPrefix)) {
			seconds, _ := strconv.ParseFloat(strings.Replace(field, ",", ".", 1), 64) // bash follows the locale
			p.cpuSeconds += seconds
		}
	case e.Test == "":
		p.report, p.last = append(p.report, e.Output), e.Output
	default:
		t := p.test(e.Test)
		t.output = append(t.output, e.Output)
	}
}

func (p *packageRun) test(name string) *testRun {
	if p.tests[name] == nil {
		p.tests[name] = &testRun{}
	}
	return p.tests[name]
}

// parent returns the running test that has started a subtest, or nil for a top-level test. A subtest's own name may have slashes.
func (p *packageRun) parent(name string) *testRun {
	for i := strings.LastIndex(name, "/"); i >= 0; i = strings.LastIndex(name[:i], "/") {
		if t := p.tests[name[:i]]; t != nil {
			return t
		}
	}
	return nil
}

func (r *results) endTest(id testID, e event) {
	p := r.packages[id.pkg]
	t := p.test(id.name)
	delete(p.tests, id.name)
	verdict, log := splitVerdict(t.output)
	switch e.Action {
	case "fail":
		p.report = slices.Concat(p.report, verdict, log)
	case "skip":
		reason := strings.Join(log[max(len(log)-1, 0):], "")
		if i := slices.IndexFunc(log, lane.Accepts); i >= 0 { // a deferred call may have logged more
			reason = log[i]
		}
		r.skipped = append(r.skipped, fmt.Sprintf("%v: %s", id, strings.TrimSpace(reason)))
	}
	seconds := max(e.Elapsed, t.subtests) // a test's own time omits its parallel subtests
	if strings.Contains(id.name, "/") {
		if parent := p.parent(id.name); parent != nil {
			parent.subtests += seconds
		}
		return
	}
	r.testTimes = append(r.testTimes, fmt.Sprintf("%7.1f s  %v", seconds, id))
	switch e.Action {
	case "fail":
		r.failed, p.failed = append(r.failed, id), true
	case "pass":
		r.passed++
	}
}

// splitVerdict separates a test's line "--- FAIL: …" from its log. With -json that line comes last, and otherwise first.
func splitVerdict(output []string) (verdict, log []string) {
	for _, line := range output {
		if strings.HasPrefix(line, "--- ") {
			verdict = append(verdict, line)
		} else {
			log = append(log, line)
		}
	}
	return verdict, log
}

func (r *results) endPackage(pkg string, e event) {
	p := r.packages[pkg]
	delete(r.packages, pkg)
	if e.Action == "skip" { // it has no test files
		return
	}
	r.packageTimes = append(r.packageTimes, fmt.Sprintf("%7.1f s %7.1f s of CPU  %s", e.Elapsed, p.cpuSeconds, pkg))
	text := []string{fmt.Sprintf("%s\t%.1fs of CPU\n", strings.TrimSuffix(p.last, "\n"), p.cpuSeconds)}
	if e.Action == "fail" {
		text = nil
		for _, name := range slices.Sorted(maps.Keys(p.tests)) { // a timeout or a crash is in the output of a test that never ends
			text = append(text, p.tests[name].output...)
		}
		text = append(text, p.report...)
		if !p.failed {
			r.failed = append(r.failed, testID{pkg: pkg})
		}
	}
	if !r.verbose {
		fmt.Fprint(r.out, strings.Join(text, ""))
	}
}
