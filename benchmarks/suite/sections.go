package suite

import (
	"math"
	"slices"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/load"
)

// section is a table with its heading, and the chart that goes with it.
type section struct {
	title, text string
	table       *table
	chart       string
}

func (r *Report) sections() []section {
	all := r.compared(r.rowsOn(""))
	for _, axis := range r.axes() {
		if axis == axisNeighbours {
			all = append(all, r.neighbours()...)
			continue
		}
		all = append(all, r.scaled(axis))
	}
	return slices.DeleteFunc(all, func(s section) bool { return s.table == nil })
}

// axes are what is varied, in the order of the cases.
func (r *Report) axes() (axes []string) {
	for _, row := range r.Rows {
		if axis := row.Case.Axis; axis != "" && !slices.Contains(axes, axis) {
			axes = append(axes, axis)
		}
	}
	return axes
}

func (r *Report) rowsOn(axis string) (rows []*Row) {
	for _, row := range r.Rows {
		if row.Case.Axis == axis {
			rows = append(rows, row)
		}
	}
	return rows
}

// compared are the tables of workloads side by side.
func (r *Report) compared(rows []*Row) []section {
	return []section{
		{
			title: "Rate", text: "Messages delivered per second, or published if there is no consumer, or queues declared. Higher is better.",
			table: r.sideBySide(rows, more, func(row *Row) metric { return row.speed }), chart: chartRate,
		},
		{
			title: "Broker CPU time", text: "User and system time in µs per published message, including all broker processes and the kernel threads that write and sync for them. Drains and fan-outs are per delivery, and declarations per queue. Lower is better.",
			table: r.sideBySide(rows, less, func(*Row) metric { return cost }), chart: chartCost,
		},
		{
			title: "Disk reads", text: "Bytes that the broker read from disk per drained message. Reads from the page cache do not count. Lower is better.",
			table: r.sideBySide(rows, neither, func(*Row) metric { return diskRead }),
		},
		{
			title: "Cost of AMQP 1.0", text: "Each broker's CPU time over AMQP 1.0, divided by its own over AMQP 0-9-1.",
			table: r.protocolCosts(rows, "A"),
		},
		{
			title: "Cost of AMQP 0-10", text: "Each broker's CPU time over AMQP 0-10, divided by its own over AMQP 0-9-1.",
			table: r.protocolCosts(rows, "B"),
		},
		{
			title: "Latency", text: "Milliseconds, p50 / p99 / p99.9, at a fixed rate (open loop), from each message's scheduled send time. Lower is better. No latency is shown if the broker could not keep up with the rate.",
			table: r.latencies(rows), chart: chartLatency,
		},
		{
			title: "Memory", text: "Peak resident memory in MiB, including mapped files, summed over the broker's processes. Lower is better.",
			table: r.sideBySide(rows, less, func(*Row) metric { return peak }),
		},
		{
			title: "Memory per queue or connection", text: "Growth of resident memory in KiB. Lower is better.",
			table: r.sideBySide(rows, less, func(*Row) metric { return growth }),
		},
		{
			title: "Declaration time", text: "Seconds to declare all queues, one at a time. Lower is better.",
			table: r.sideBySide(rows, less, func(row *Row) metric { return row.declaring }),
		},
		{
			title: "Evenness", text: "The least-served consumer's deliveries as a percentage of an even share, while all queues and consumers were busy. 100 is perfectly even.",
			table: r.sideBySide(rows, neither, func(*Row) metric { return evenness }),
		},
		{
			title: "The load generator", text: "The generator's own CPU time in µs per message. On a shared machine, it competes with the broker.",
			table: r.sideBySide(rows, neither, func(*Row) metric { return generator }),
		},
	}
}

// sideBySide is a table of one number, with how many times the first broker is ahead of each other one.
func (r *Report) sideBySide(rows []*Row, better better, of func(*Row) metric) *table {
	title := append([]string{"", "workload"}, r.Brokers...)
	if better != neither {
		title = append(title, ratioNames(r.Brokers, better)...)
	}
	var t *table
	for _, row := range rows {
		if !row.has(of(row)) {
			continue
		}
		if t == nil {
			t = newTable(2, title...)
		}
		cells := []string{row.id(), row.title()}
		for broker := range r.Brokers {
			cells = append(cells, row.cell(broker, of(row)))
		}
		if better != neither {
			for _, ratio := range times(row.medians(of(row)), better) {
				cells = append(cells, factor(ratio))
			}
		}
		t.row(cells...)
	}
	return t
}

// percentiles are those that tables show.
func percentiles() []func(*load.Latency) time.Duration {
	return []func(*load.Latency) time.Duration{
		func(l *load.Latency) time.Duration { return l.P50 },
		func(l *load.Latency) time.Duration { return l.P99 },
		func(l *load.Latency) time.Duration { return l.P999 },
	}
}

// kinds are the two latencies.
type kind struct {
	name string
	of   func(func(*load.Latency) time.Duration) metric
}

func kinds() []kind { return []kind{{"end to end", delivered}, {"confirm", confirmed}} }

func (r *Report) latencies(rows []*Row) *table {
	var t *table
	for _, row := range rows {
		for _, kind := range kinds() {
			if !row.has(kind.of(percentiles()[0])) {
				continue
			}
			if t == nil {
				t = newTable(2, append([]string{"", "latency"}, r.Brokers...)...)
			}
			cells := []string{row.id(), row.title() + ": " + kind.name}
			for broker := range r.Brokers {
				cells = append(cells, row.latencies(broker, kind.of, percentiles()))
			}
			t.row(cells...)
		}
	}
	return t
}

// latencies formats percentiles, or says that the requested rate was not reached.
func (r *Row) latencies(broker int, of func(func(*load.Latency) time.Duration) metric, percentiles []func(*load.Latency) time.Duration) string {
	if slices.Contains(r.NoTLS, broker) {
		return notMeasured
	}
	var parts []string
	for _, p := range percentiles {
		if math.IsInf(r.median(broker, of(p)), 1) {
			return "rate not reached"
		}
		parts = append(parts, r.cell(broker, of(p)))
	}
	return strings.Join(parts, " / ")
}

// scaled is the table of one axis: rates, costs, and how much the cost has grown from the first place.
func (r *Report) scaled(axis string) section {
	title := []string{axis}
	for _, name := range r.Brokers {
		title = append(title, name+": messages/s", "CPU µs/message", "relative to first row", "peak MiB")
	}
	t := newTable(0, title...)
	rows := r.rowsOn(axis)
	for _, row := range rows {
		cells := []string{row.Case.Place}
		for broker := range r.Brokers {
			now := row.median(broker, cost)
			cells = append(cells, row.cell(broker, row.speed), row.cell(broker, cost),
				thousands(now/firstCost(rows, broker)), row.cell(broker, peak))
		}
		t.row(cells...)
	}
	return section{title: "By " + axis, table: t, chart: chartName(axis)}
}

func firstCost(rows []*Row, broker int) float64 {
	for _, row := range rows {
		if v := row.median(broker, cost); !math.IsNaN(v) {
			return v
		}
	}
	return math.NaN()
}
