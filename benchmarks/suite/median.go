package suite

import (
	"math"
	"slices"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/chart"
	"github.com/millrace-mq/millrace/benchmarks/load"
)

// metric is a number of a result; NaN when it has none, and infinite when it is a latency at a rate that was not reached.
type metric func(*load.Result) float64

// rounds are what the rounds gave a broker, the least first.
func (r *Row) rounds(broker int, of metric) (values []float64) {
	for i := range r.Results[broker] {
		if v := of(&r.Results[broker][i]); !math.IsNaN(v) {
			values = append(values, v)
		}
	}
	slices.Sort(values)
	return values
}

// median is the middle of what the rounds gave a broker, NaN if they gave nothing.
func (r *Row) median(broker int, of metric) float64 { return median(r.rounds(broker, of)) }

// notMeasured fills the cell of a broker whose TLS port is not known.
const notMeasured = "not measured"

// cell formats the median, followed by the range if there were several rounds.
func (r *Row) cell(broker int, of metric) string {
	if slices.Contains(r.NoTLS, broker) {
		return notMeasured
	}
	values := r.rounds(broker, of)
	text := thousands(median(values))
	if len(values) > 1 && !r.brief && !math.IsInf(median(values), 1) {
		text += " (" + thousands(values[0]) + "–" + atMost(values[len(values)-1]) + ")"
	}
	return text
}

// atMost formats the maximum of several rounds.
func atMost(v float64) string {
	if math.IsInf(v, 1) {
		return "rate missed"
	}
	return thousands(v)
}

// spans are the least and the most of the rounds of each broker; of one round there is nothing to tell.
func (r *Row) spans(of metric) []chart.Span {
	spans := make([]chart.Span, len(r.Results))
	for broker := range spans {
		if values := r.rounds(broker, of); len(values) > 1 {
			spans[broker] = chart.Span{Low: values[0], High: values[len(values)-1]}
		}
	}
	return spans
}

// median of an even number is between the two in the middle.
func median(values []float64) float64 {
	if len(values) == 0 {
		return math.NaN()
	}
	values = slices.Sorted(slices.Values(values))
	return (values[(len(values)-1)/2] + values[len(values)/2]) / 2
}

// medians are those of all brokers.
func (r *Row) medians(of metric) []float64 {
	all := make([]float64, len(r.Results))
	for broker := range all {
		all[broker] = r.median(broker, of)
	}
	return all
}

// has says whether any broker has the number.
func (r *Row) has(of metric) bool {
	return slices.ContainsFunc(r.medians(of), func(v float64) bool { return !math.IsNaN(v) })
}

// id is the row's own of the ids of its case: the first is that of what is published, the second of the drain.
func (r *Row) id() string {
	ids := strings.Split(r.Case.Workload.ID, "/")
	if r.Phase == "drain" {
		return ids[len(ids)-1]
	}
	return ids[0]
}

// title names the row in a table or a chart.
func (r *Row) title() string {
	if r.Phase == "drain" {
		return "drain of that backlog"
	}
	if r.Phase == "publish" {
		messages, _, _ := strings.Cut(r.Case.Workload.Summary, ":")
		return messages + ", publish only"
	}
	return r.Case.Workload.Summary
}

// speed is what the row is about, a second: deliveries if there are any, publishes, or queues declared. Of a
// load with a rate it is none: the broker does not decide it.
func (r *Row) speed(result *load.Result) float64 {
	switch {
	case r.Case.Workload.Rate > 0:
		return math.NaN()
	case result.Declared > 0:
		return result.DeclareRate()
	case result.Delivered > 0:
		return result.DeliverRate()
	}
	return positive(result.PublishRate())
}

// cost is the broker's CPU time in microseconds, and that of the kernel's threads: else a broker that has them work would look cheap.
func cost(result *load.Result) float64 {
	if result.Broker == nil {
		return math.NaN()
	}
	cpu := result.Broker.CPU
	if result.Machine != nil {
		cpu += result.Machine.Kernel
	}
	return result.PerMessage(cpu)
}

// diskRead is the number of bytes that the broker read from disk for each message of a drain.
func diskRead(result *load.Result) float64 {
	if result.Broker == nil || result.Broker.DiskRead == nil || result.Delivered == 0 {
		return math.NaN()
	}
	return float64(*result.Broker.DiskRead) / float64(result.Delivered)
}

// generator is the load generator's CPU time in microseconds.
func generator(result *load.Result) float64 { return result.PerMessage(result.GeneratorCPU) }

// peak is the broker's largest resident set in MiB.
func peak(result *load.Result) float64 {
	if result.Broker == nil {
		return math.NaN()
	}
	return positive(float64(result.Broker.PeakRSS) / (1 << 20))
}

// evenness is what the consumer got that got least, in percent of an even share.
func evenness(result *load.Result) float64 {
	if result.Evenness == nil || result.Evenness.Consumers.Count < 2 {
		return math.NaN()
	}
	return 100 * result.Evenness.Consumers.LeastOfEven
}

// growth is the memory of each connection or queue in KiB.
func growth(result *load.Result) float64 {
	if result.Growth == nil {
		return math.NaN()
	}
	return float64(result.Growth.Bytes) / (1 << 10) / float64(result.Growth.Count)
}

// declaring is how many seconds all declarations took.
func (r *Row) declaring(result *load.Result) float64 {
	if r.Case.Workload.Mode != load.ModeDeclare || result.Declared == 0 {
		return math.NaN()
	}
	return result.Elapsed.Seconds()
}

// latencies of both kinds, in milliseconds.
func confirmed(of func(*load.Latency) time.Duration) metric {
	return func(r *load.Result) float64 { return milliseconds(r.ConfirmAtRate, of) }
}

func delivered(of func(*load.Latency) time.Duration) metric {
	return func(r *load.Result) float64 { return milliseconds(r.EndToEndAtRate, of) }
}

func milliseconds(at func() (*load.Latency, bool), of func(*load.Latency) time.Duration) float64 {
	l, reached := at()
	switch {
	case !reached:
		return math.Inf(1) // it would have grown for as long as the load went on
	case l == nil:
		return math.NaN()
	}
	return float64(of(l)) / 1e6
}

func positive(v float64) float64 {
	if v <= 0 {
		return math.NaN()
	}
	return v
}

// better says what of a number is better.
type better int

const (
	neither better = iota
	more
	less
)

// ahead is how many times the first broker is ahead of another one, and over what is divided by what, as it is written
// above: of rates the first by the other, of costs the other by the first.
func ahead[T any](first, other T, b better) (over, under T) {
	if b == less {
		return other, first
	}
	return first, other
}

// times is how many times the first broker is ahead of each other one.
func times(values []float64, b better) []float64 {
	ratios := make([]float64, 0, len(values))
	for _, v := range values[1:] {
		over, under := ahead(values[0], v, b)
		ratios = append(ratios, over/under)
	}
	return ratios
}

// ratioNames stand above what times returns.
func ratioNames(brokers []string, b better) []string {
	names := make([]string, 0, len(brokers))
	for _, other := range brokers[1:] {
		over, under := ahead(brokers[0], other, b)
		names = append(names, over+" : "+under)
	}
	return names
}
