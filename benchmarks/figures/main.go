// Command figures measures the manual's performance tables and writes them into their pages; see 'make figures'. Two
// comments mark and name each table. A table that cannot be measured is left unchanged, and the exit code is then 1.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
)

// figures is one run.
type figures struct {
	millrace string  // executable
	commit   string  // that it was built from
	reports  string  // folder for the reports of suites, with all rounds
	scale    float64 // of the numbers of messages
}

// step measures one table of the page.
type step struct {
	name string
	run  func(*figures, context.Context) (table string, err error)
}

// steps are in the order in which they are measured: machine and latency are told by the runs of compare.
var steps = []step{
	{"limit", (*figures).limit},
	{"compare", besideOthers("compare", compareScale)}, // every workload
	{"machine", (*figures).machine},
	{"latency", (*figures).latency},
	{"interleaved", figuresOf("^TestScaleOfInterleavedBacklogs$", "messages/s", "CPU µs", "KiB read")},
	{"ordinary", besideOthers("ordinary", ordinaryScale)}, // moderate rates, and publishers that wait
	{"amqp1", besideOthers("amqp1", 1)},                   // one workload over both versions of AMQP
	{"scaling", (*figures).scaling},
	{"neighbours", (*figures).neighbours},
	{"restarts", (*figures).restarts},
	{"history", figuresOf("^TestScaleOf(AStream|AReplay|Restores)$", "result")},
	{"cold", figuresOf("^TestScaleOfAColdDrain$", "result")},
	{"long", figuresOf("^TestScaleOfALongRunInLittleMemory$", "result")},
	{"mqtt", figuresOf("^TestScaleOfMQTT", "Millrace", "Mosquitto")},
	{"parts", (*figures).parts},
}

func main() {
	f := &figures{}
	flag.StringVar(&f.millrace, "millrace", "bin/millrace", "executable to measure")
	flag.StringVar(&f.commit, "commit", "", "commit that it was built from, for the suites' reports")
	flag.StringVar(&f.reports, "reports", "docs/results", "folder in which the suites' reports are written")
	flag.Float64Var(&f.scale, "scale", 1, "multiply numbers of messages, to try it out")
	pages := flag.String("page", "docs/performance.md,docs/reference/measurements.md", "pages to write the tables into")
	only := flag.String("only", "", "only these tables, such as limit,parts")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	if err := f.write(ctx, strings.Split(*pages, ","), *only); err != nil {
		fmt.Fprintln(os.Stderr, "figures:", err)
		os.Exit(1)
	}
}

// write measures and writes one table after the other.
func (f *figures) write(ctx context.Context, pages []string, only string) error {
	var faults []error
	for _, s := range steps {
		if only != "" && !slices.Contains(strings.Split(only, ","), s.name) {
			continue
		}
		began := time.Now()
		table, err := s.run(f, ctx)
		if err == nil {
			err = replaceTable(pages, s.name, table)
		}
		if ctx.Err() != nil {
			return errors.Join(append(faults, context.Cause(ctx))...)
		}
		if err != nil {
			faults = append(faults, fmt.Errorf("%s: %w", s.name, err))
		}
		fmt.Fprintf(os.Stderr, "%s: %v\n", s.name, time.Since(began).Round(time.Second))
	}
	return errors.Join(faults...)
}

// replaceTable puts a table between the comments of that name, on the first page that has them.
func replaceTable(pages []string, name, table string) error {
	begin, end := "<!-- "+name+" -->\n", "<!-- end -->"
	for _, page := range pages {
		text, err := os.ReadFile(page)
		if err != nil {
			return err
		}
		before, rest, _ := strings.Cut(string(text), begin)
		if _, after, found := strings.Cut(rest, end); found {
			return os.WriteFile(page, []byte(before+begin+strings.TrimSpace(table)+"\n"+end+after), 0o644)
		}
	}
	return fmt.Errorf("no page has the comments %q and %q", begin, end)
}

// output runs a command in the background of this one and returns what it prints. Progress goes to the terminal.
func output(ctx context.Context, name string, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) } // it has brokers to stop and data to delete
	cmd.WaitDelay = 30 * time.Second
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%s %s: %w", filepath.Base(name), strings.Join(args, " "), err)
	}
	return string(out), err
}
