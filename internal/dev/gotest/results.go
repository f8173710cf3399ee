package main

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
)

// event is a line of `go test -json`.
type event struct {
	Action, Package, Test, Output string
	Elapsed                       float64
}

type testID struct{ pkg, name string }

func (id testID) String() string { return id.pkg + " " + id.name }

// results turns events into the usual output of `go test`, and collects the outcomes.
type results struct {
	out      io.Writer
	verbose  bool
	packages map[string]*packageRun // that are running

	ran                    bool     // a test has passed, in a package that had tests to run
	failed                 []testID // top-level tests; a package that failed for another reason has no name
	passed, skipped, times []string // the lines of the files with these names
}

type packageRun struct {
	tests          map[string]*testRun // that are running
	report         []string            // what the package prints if it fails
	last           string              // its closing line
	passed, failed bool                // one of its tests has
}

type testRun struct {
	output   []string
	subtests float64 // their seconds
	partial  bool    // a subtest was skipped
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
			r.endPackage(pkg, "fail")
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
		r.endPackage(pkg, e.Action)
	case ends:
		r.endTest(testID{pkg, e.Test}, e)
	case e.Action == "run":
		p.test(e.Test)
	case e.Action != "output", strings.HasPrefix(e.Output, "=== "):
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
	case "pass":
		p.passed = true
	case "fail":
		p.report = slices.Concat(p.report, verdict, log)
	case "skip":
		reason := strings.Join(log[max(len(log)-1, 0):], "")
		r.skipped = append(r.skipped, fmt.Sprintf("%v: %s", id, strings.TrimSpace(reason)))
		t.partial = true
	}
	seconds := max(e.Elapsed, t.subtests) // a test's own time omits its parallel subtests
	if top, _, isSubtest := strings.Cut(id.name, "/"); isSubtest {
		if parent := p.parent(id.name); parent != nil {
			parent.subtests += seconds
		}
		if t.partial {
			p.test(top).partial = true
		}
		return
	}
	r.times = append(r.times, fmt.Sprintf("%7.1f s  %v", seconds, id))
	if e.Action == "fail" {
		r.failed, p.failed = append(r.failed, id), true
	} else if !t.partial {
		r.passed = append(r.passed, id.String())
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

func (r *results) endPackage(pkg, action string) {
	p := r.packages[pkg]
	delete(r.packages, pkg)
	text := []string{p.last}
	if action == "fail" {
		text = nil
		for _, name := range slices.Sorted(maps.Keys(p.tests)) { // a timeout or a crash is in the output of a test that never ends
			text = append(text, p.tests[name].output...)
		}
		text = append(text, p.report...)
		if !p.failed {
			r.failed = append(r.failed, testID{pkg: pkg})
		}
	}
	r.ran = r.ran || p.passed && !strings.Contains(p.last, "[no tests to run]")
	if !r.verbose {
		fmt.Fprint(r.out, strings.Join(text, ""))
	}
}
