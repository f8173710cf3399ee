package benchmarks

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"runtime"
	"slices"
	"strconv"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/millrace-mq/millrace/benchmarks/load"
	"github.com/millrace-mq/millrace/tools/command"
)

// report shows results, each as soon as it is there, or as one JSON document at the end.
type report struct {
	out     io.Writer
	json    bool
	locks   bool // show the time under locks and in the kernel
	results []load.Result
	notes   []string // the notes already shown
}

const (
	headFormat = "%-20s %12s %12s %9s %10s %10s %9s %9s  %s\n"
	rowFormat  = "%-20s %12s %12s %9s %10s %10.2f %9s %9s  %s\n"
)

// add shows a result.
func (r *report) add(result load.Result) {
	r.results = append(r.results, result)
	if r.json {
		return
	}
	if len(r.results) == 1 {
		fmt.Fprintf(r.out, headFormat, "", "published", "delivered", "published", "broker", "generator", "peak", "w/o log", "")
		fmt.Fprintf(r.out, headFormat, "workload", "msg/s", "msg/s", "MB/s", "µs/msg", "µs/msg", "MiB", "MiB", "faults")
	}
	cpu, peak, anon := "-", "-", "-"
	if b := result.Broker; b != nil {
		cpu = strconv.FormatFloat(result.PerMessage(b.CPU), 'f', 2, 64)
		peak = mebibytes(b.PeakRSS)
		if b.PeakAnon > 0 {
			anon = mebibytes(b.PeakAnon)
		}
	}
	megabytes := "-"
	if result.PublishedBytes > 0 {
		megabytes = strconv.FormatFloat(perSecond(result.PublishedBytes, result.PublishTime)/1e6, 'f', 1, 64)
	}
	fmt.Fprintf(r.out, rowFormat, result.Title(), rate(result.PublishRate()), rate(result.DeliverRate()), megabytes,
		cpu, result.PerMessage(result.GeneratorCPU), peak, anon, result.Trouble())
	// An outage lowers the rate, but its latencies are what the user wants to see.
	reconnected := slices.ContainsFunc(result.Outages, func(o load.Outage) bool { return o.Connections > 0 })
	if _, reached := result.ConfirmAtRate(); reached || reconnected {
		r.latency("confirm", result.Confirm)
	} else {
		r.missed("confirm", result.Pace, rate(result.PublishRate())+" were published")
	}
	if _, reached := result.EndToEndAtRate(); reached || reconnected {
		r.latency("end to end", result.EndToEnd)
	} else {
		copies := max(float64(result.Delivered)/float64(max(result.Published, 1)), 1) // the target counts each message once
		r.missed("end to end", result.Pace, rate(result.DeliverRate()/copies)+" were delivered")
	}
	r.details(&result)
}

func (r *report) details(result *load.Result) {
	for _, line := range result.Account() {
		fmt.Fprintf(r.out, "  %s\n", line)
	}
	if result.Schedule != nil {
		writeSchedule(r.out, result)
	} else if result.PeakBacklog > 0 {
		fmt.Fprintf(r.out, "  peak backlog: %s\n", rate(float64(result.PeakBacklog)))
	}
	if result.Rejected+result.Requeued > 0 {
		fmt.Fprintf(r.out, "  consumers rejected %d messages, and requeued %d\n", result.Rejected, result.Requeued)
	}
	if result.Unroutable > 0 {
		fmt.Fprintf(r.out, "  %d messages were routed to no queue\n", result.Unroutable)
	}
	if back := result.Return; back != nil {
		fmt.Fprintf(r.out, "  received %d of this run's messages, and %d others\n", back.Own, back.Others)
	}
	if result.Declared > 0 {
		fmt.Fprintf(r.out, "  %s queues declared in %v, %s per second\n", rate(float64(result.Declared)), short(result.Elapsed), rate(result.DeclareRate()))
	}
	if g := result.Growth; g != nil {
		fmt.Fprintf(r.out, "  %.1f KiB of broker memory per %s\n", float64(g.Bytes)/1024/float64(g.Count), g.What)
	}
	if result.PerDelivery {
		fmt.Fprintln(r.out, "  costs are per delivery")
	}
	if e := result.Evenness; e != nil && e.Consumers.Count > 1 {
		r.spread("queues", &e.Queues)
		r.spread("consumers", &e.Consumers)
	}
	if b := result.Broker; r.locks && b != nil && b.Serial != nil && b.CPU > 0 {
		percent := func(d time.Duration) float64 { return 100 * d.Seconds() / b.CPU.Seconds() }
		fmt.Fprintf(r.out, "  serial             append lock %.1f %%, state lock %.1f %%, confirming %.1f %% of the CPU time; %.2f µs/msg waited for locks\n",
			percent(b.Serial.Append), percent(b.Serial.State), percent(b.Serial.Confirm), result.PerMessage(b.Serial.Waited))
	}
	if m := result.Machine; r.locks && m != nil && m.Kernel > 0 {
		fmt.Fprintf(r.out, "  kernel             %.2f µs/msg in kernel threads, which write and sync for a local broker\n", result.PerMessage(m.Kernel))
	}
	if m := result.Machine; m != nil && m.Busy() {
		fmt.Fprintf(r.out, "  busy machine: %s\n", m)
	}
	for _, note := range result.Unchecked {
		if !slices.Contains(r.notes, note) {
			r.notes = append(r.notes, note)
			fmt.Fprintf(r.out, "  not checked: %s\n", note)
		}
	}
}

// spread shows how evenly deliveries were spread while all had work.
func (r *report) spread(over string, s *load.Shares) {
	if s.Count > 1 {
		fmt.Fprintf(r.out, "  %-18s %.0f %% to %.0f %% of an even share, %s to %s deliveries each\n",
			fmt.Sprintf("%d %s", s.Count, over), 100*s.LeastOfEven, 100*s.MostOfEven, rate(float64(s.Least)), rate(float64(s.Most)))
	}
}

// missed says why there is no latency.
func (r *report) missed(what string, pace *load.Pace, got string) {
	fmt.Fprintf(r.out, "  %-18s not measured: the target rate was %s per second, but only %s\n",
		what, rate(float64(pace.Rate)), got)
}

func (r *report) latency(what string, l *load.Latency) {
	if l == nil {
		return
	}
	fmt.Fprintf(r.out, "  %-18s p50 %v  p90 %v  p99 %v  p99.9 %v  max %v\n", what,
		short(l.P50), short(l.P90), short(l.P99), short(l.P999), short(l.Max))
}

// finish writes the JSON document, or sums up a single result.
func (r *report) finish() error {
	if !r.json {
		if len(r.results) == 1 {
			fmt.Fprint(r.out, "\n", inWords(&r.results[0]))
		}
		return nil
	}
	encoder := json.NewEncoder(r.out)
	encoder.SetIndent("", "  ")
	return encoder.Encode(documentOf(r.results))
}

// document is the JSON of a run.
type document struct {
	CPUs    int           `json:"cpus"`
	Go      string        `json:"go"`
	Results []load.Result `json:"results"`
}

func documentOf(results []load.Result) document {
	return document{runtime.NumCPU(), runtime.Version(), results}
}

// conclude finishes the report, and returns the command's error.
func (r *report) conclude(faults ...error) error {
	if err := errors.Join(append(faults, r.finish())...); err != nil || !r.failed() {
		return err
	}
	return command.ErrFaults
}

// failed reports whether any result has a fault.
func (r *report) failed() bool {
	return slices.ContainsFunc(r.results, func(result load.Result) bool { return result.Failed() })
}

func perSecond(n uint64, d time.Duration) float64 {
	if d <= 0 {
		return 0
	}
	return float64(n) / d.Seconds()
}

// rate formats a number with thousands separators, and zero as "-".
func rate(n float64) string {
	if n == 0 {
		return "-"
	}
	return humanize.Commaf(math.RoundToEven(n))
}

func mebibytes(n int64) string { return strconv.FormatInt(n>>20, 10) }

// short rounds a duration to three digits or so.
func short(d time.Duration) time.Duration {
	unit := time.Duration(1)
	for d/unit >= 1000 {
		unit *= 10
	}
	return d.Round(unit)
}
