package main

import (
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"
)

func main() {
	rounds := flag.Int("rounds", 200, "how much: rounds of kills and flips, a tenth of the cut points")
	only := flag.String("part", "", "run only the parts whose names contain this")
	special := flag.Bool("special", false, "leave out the parts that only repeat tests of make test and make race")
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
