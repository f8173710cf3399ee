package suite

import (
	"fmt"
	"math"
	"runtime"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/chart"
	"github.com/millrace-mq/millrace/benchmarks/load"
)

// Neighbour is a load that another process puts on the same broker while a workload is measured.
type Neighbour struct {
	Summary string
	Flags   []string // of 'millrace bench'; without an end, for it is interrupted
}

// forEver is longer than any measurement.
const forEver = "1h"

// Neighbours measures one workload alone, and then beside each kind of bad neighbour.
func Neighbours() Suite {
	s := Suite{Name: "neighbours", Summary: "a paced workload alone, and beside slow consumers, clients that stop reading, and floods"}
	add := func(place, summary string, flags ...string) {
		w := load.Base()
		w.Name, w.Summary = "beside-"+place, summary
		w.Persistent, w.Window, w.Rate, w.AckEvery = true, 10_000, 2000, 1
		w.Messages, w.WarmUp = 10_000, 2*time.Second
		c := Case{Workload: w, Axis: axisNeighbours, Place: place}
		if len(flags) > 0 {
			c.Beside = &Neighbour{Summary: summary, Flags: append(flags, "--duration", forEver)}
		}
		s.Cases = append(s.Cases, c)
	}
	add("nobody", "alone")
	add("slow", "a queue gets 2,000 messages of 4 KiB per second, and its two consumers take 200",
		"--size", "4096", "--rate", "2000", "--consumers", "2", "--consumer-rate", "200", "--prefetch", "100", "--ack-every", "10")
	add("deaf", "four consumers without a prefetch limit stop reading; their queues get 400 transient messages of 64 KiB per second",
		"--size", "65536", "--rate", "400", "--producers", "4", "--queues", "4", "--consumers", "4", "--prefetch", "0", "--stop-reading")
	add("flood", "four connections publish transient messages of 1 KiB as fast as they can; their queues have no consumers",
		"--producers", "4", "--queues", "4", "--backlog")
	add("flood-persistent", "the same with persistent messages, without confirms",
		"--producers", "4", "--queues", "4", "--backlog", "--persistent")
	return s
}

// axisNeighbours has places, but no order: what is beside the workload that is measured.
const (
	axisNeighbours  = "neighbours"
	chartNeighbours = "neighbours"
)

const neighboursText = `The measured load is 2,000 persistent 1 KiB messages per second, each confirmed and acked, with its own connections and queue.
Latencies are in ms from the scheduled send time, p50 / p99, followed by their ratio to the run alone; the goal is at most 2×. The neighbour
is a separate process at nice 19, so it affects the measured load only through the broker. CPUs is the usage of broker / generator /
neighbour, out of %d. If these add up to all CPUs, some of the latency is scheduling delay. MiB is the broker's peak memory without / with mapped files.`

// neighbours is the table of a workload beside others.
func (r *Report) neighbours() []section {
	rows := r.rowsOn(axisNeighbours)
	t := newTable(2, "neighbour", "broker", "end to end", "confirm", "MiB", "CPUs", "neighbour publishes/s", "consumes/s")
	for _, row := range rows {
		for broker, name := range r.Brokers {
			t.row(row.Case.Place, name, besideAlone(row, rows[0], broker, delivered), besideAlone(row, rows[0], broker, confirmed),
				row.cell(broker, peakAnon)+" / "+row.cell(broker, peak), row.shares(broker),
				row.cell(broker, ofNeighbour(func(n *load.Neighbour) float64 { return n.PublishRate })),
				row.cell(broker, ofNeighbour(func(n *load.Neighbour) float64 { return n.DeliverRate })))
		}
	}
	text := fmt.Sprintf(neighboursText, runtime.NumCPU())
	kinds := newTable(3, "neighbour", "load", "millrace bench")
	for _, row := range rows {
		if n := row.Case.Beside; n != nil {
			kinds.row(row.Case.Place, n.Summary, "`"+strings.Join(n.Flags, " ")+"`")
		}
	}
	return []section{
		{title: "Noisy neighbours", text: strings.ReplaceAll(text, "\n", " "), table: t, chart: chartNeighbours},
		{title: "The neighbours", table: kinds},
	}
}

// besideAlone formats p50 / p99, and their ratios to the first row.
func besideAlone(row, alone *Row, broker int, of func(func(*load.Latency) time.Duration) metric) string {
	var ratios []string
	for _, p := range percentiles()[:2] {
		ratios = append(ratios, factor(row.median(broker, of(p))/alone.median(broker, of(p))))
	}
	text := row.latencies(broker, of, percentiles()[:2])
	if row != alone {
		text += "; " + strings.Join(ratios, " / ")
	}
	return text
}

// shares formats the CPU use of the broker, the generator and the neighbour.
func (r *Row) shares(broker int) string {
	var parts []string
	for _, cpu := range []func(*load.Result) float64{
		func(result *load.Result) float64 {
			if result.Broker == nil {
				return math.NaN()
			}
			return result.Broker.CPU.Seconds()
		},
		func(result *load.Result) float64 { return result.GeneratorCPU.Seconds() },
		ofNeighbour(func(n *load.Neighbour) float64 { return n.CPU.Seconds() }),
	} {
		share := r.median(broker, func(result *load.Result) float64 { return cpu(result) / result.Elapsed.Seconds() })
		if math.IsNaN(share) {
			parts = append(parts, "–")
		} else {
			parts = append(parts, fmt.Sprintf("%.2f", share))
		}
	}
	return strings.Join(parts, " / ")
}

func ofNeighbour(of func(*load.Neighbour) float64) metric {
	return func(r *load.Result) float64 {
		if r.Neighbour == nil {
			return math.NaN()
		}
		return of(r.Neighbour)
	}
}

// peakAnon is the broker's largest resident set without mapped files in MiB.
func peakAnon(result *load.Result) float64 {
	if result.Broker == nil {
		return math.NaN()
	}
	return positive(float64(result.Broker.PeakAnon) / (1 << 20))
}

// neighbourDots are the latencies beside each neighbour.
func (r *Report) neighbourDots() (dots []chart.Row) {
	for _, row := range r.rowsOn(axisNeighbours) {
		for _, kind := range kinds() {
			for i, name := range []string{"p50", "p99"} {
				if of := kind.of(percentiles()[i]); row.has(of) {
					dots = append(dots, row.dot(row.Case.Place, kind.name+", "+name, of, less))
				}
			}
		}
	}
	return dots
}
