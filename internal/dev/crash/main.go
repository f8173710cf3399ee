package main

import (
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

func main() {
	rounds := flag.Int("rounds", 200, "how much: rounds of kills and flips, a tenth of the cut points")
	only := flag.String("part", "", "run only the parts whose names contain this")
	special := flag.Bool("special", false, "leave out the parts that only repeat tests of make unit and make race")
	flag.Parse()
	if *rounds < 1 || flag.NArg() > 0 {
		fmt.Fprintln(os.Stderr, "crash: rounds are at least 1, and there are no arguments")
		os.Exit(2)
	}
	chosen := slices.DeleteFunc(parts(*rounds), func(p part) bool {
		return *special && !p.special
	})
	if !run(os.Stdout, chosen, *only) {
		os.Exit(1)
	}
}

// run runs the parts, prints the table and reports whether all passed.
func run(out io.Writer, parts []part, only string) bool {
	var done []outcome
	for _, p := range parts {
		if !strings.Contains(p.name, only) {
			continue
		}
		fmt.Fprintf(out, "== %s: go %s\n", p.name, strings.Join(p.args, " "))
		start := time.Now()
		cmd := exec.Command("go", p.args...)
		if slices.Contains(p.args, "-race") {
			cmd.Env = append(os.Environ(), "CGO_ENABLED=1")
		}
		text, err := cmd.CombinedOutput()
		o := judge(p.name, string(text), err)
		o.took = time.Since(start)
		if o.fault != "" {
			fmt.Fprintf(out, "%s\n== %s: %s\n", text, p.name, o.fault)
		}
		done = append(done, o)
	}
	return report(out, done)
}

// sum adds up the numbers that tests report.
type sum struct{ rounds, cuts, faults, looked, lost int }

// outcome is the result of one part.
type outcome struct {
	name    string
	took    time.Duration
	tests   int      // passed tests, including subtests
	skipped []string // tests that this machine cannot run
	sum     sum
	fault   string // empty if the part passed
}

var (
	sumLine  = regexp.MustCompile(`crash: (\d+) rounds, (\d+) cut points, (\d+) faults, (\d+) looked for, (\d+) lost`)
	testLine = regexp.MustCompile(`(?m)^\s*--- (PASS|FAIL|SKIP): (\S+)`)
	timedOut = regexp.MustCompile(`panic: test timed out .*\s+running tests:\s+(\S+)`)
)

// judge derives an outcome from the output and the error of `go test -v`.
func judge(name, text string, err error) outcome {
	o := outcome{name: name}
	var failed []string
	for _, m := range testLine.FindAllStringSubmatch(text, -1) {
		switch m[1] {
		case "PASS":
			o.tests++
		case "FAIL":
			failed = append(failed, m[2])
		case "SKIP":
			o.skipped = append(o.skipped, m[2])
		}
	}
	lines := sumLine.FindAllStringSubmatch(text, -1)
	for _, m := range lines {
		for i, n := range []*int{&o.sum.rounds, &o.sum.cuts, &o.sum.faults, &o.sum.looked, &o.sum.lost} {
			more, _ := strconv.Atoi(m[i+1])
			*n += more
		}
	}
	switch hung := timedOut.FindStringSubmatch(text); {
	case hung != nil:
		o.fault = hung[1] + " did not end"
	case len(failed) > 0:
		o.fault = fmt.Sprintf("%d tests failed, first %s", len(failed), failed[0])
	case err != nil:
		o.fault = err.Error()
	case o.sum.lost > 0:
		o.fault = fmt.Sprintf("%d lost", o.sum.lost)
	case o.tests == 0 && len(o.skipped) > 0:
		o.fault = "all skipped"
	case len(lines) == 0:
		o.fault = "no test said what it did"
	}
	return o
}

// report prints the table, and reports whether all parts passed.
func report(out io.Writer, done []outcome) bool {
	row := func(name string, cells ...any) {
		fmt.Fprintf(out, "%-28s %6v %6v %7v %7v %10v %8v %14v %5v  %v\n", append([]any{name}, cells...)...)
	}
	fmt.Fprintln(out)
	row("part", "time", "tests", "skipped", "rounds", "cut points", "faults", "looked for", "lost", "")
	all, well := outcome{name: "TOTAL"}, len(done) > 0
	for _, o := range done {
		row(o.name, o.took.Round(time.Second), o.tests, len(o.skipped), o.sum.rounds, o.sum.cuts, o.sum.faults, o.sum.looked, o.sum.lost, strings.ToUpper(o.fault))
		all.took += o.took
		all.tests += o.tests
		all.skipped = append(all.skipped, o.skipped...)
		all.sum.rounds += o.sum.rounds
		all.sum.cuts += o.sum.cuts
		all.sum.faults += o.sum.faults
		all.sum.looked += o.sum.looked
		all.sum.lost += o.sum.lost
		well = well && o.fault == ""
	}
	row(all.name, all.took.Round(time.Second), all.tests, len(all.skipped), all.sum.rounds, all.sum.cuts, all.sum.faults, all.sum.looked, all.sum.lost, "")
	fmt.Fprintf(out, "messages lost: %d", all.sum.lost)
	if n := len(all.skipped); n > 0 {
		slices.Sort(all.skipped)
		fmt.Fprintf(out, "; not looked for by %d tests, which were skipped: %s", n, strings.Join(slices.Compact(all.skipped), ", "))
	}
	fmt.Fprintln(out)
	if !well {
		fmt.Fprintln(out, "not all is well: a part that failed may have lost what no test has counted")
	}
	return well
}
