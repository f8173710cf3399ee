package metrics

import (
	"strings"

	dto "github.com/prometheus/client_model/go"
)

const (
	counter   = dto.MetricType_COUNTER
	gauge     = dto.MetricType_GAUGE
	histogram = dto.MetricType_HISTOGRAM
)

// heading is what all series of a metric have in common.
type heading struct {
	groups string // of /metrics/detailed in which the metric is, separated by spaces
	name   string
	help   string
	kind   dto.MetricType
}

// metric is one of the whole broker.
type metric struct {
	heading
	read func(*scrape) []*dto.Metric
}

// column is a metric of which each object has a series.
type column[T any] struct {
	heading
	read func(*T) float64
}

// family is a metric as the encoders want it.
func (h *heading) family(name string, series []*dto.Metric) *dto.MetricFamily {
	return &dto.MetricFamily{Name: &name, Help: &h.help, Type: &h.kind, Metric: series}
}

// number makes a series without labels.
func number(read func(*scrape) float64) func(*scrape) []*dto.Metric {
	return func(s *scrape) []*dto.Metric { return []*dto.Metric{series(read(s))} }
}

// series makes a series with labels, which are given as names and values in turn.
func series(value float64, names ...string) *dto.Metric {
	// The encoders look at the field that is the metric's type.
	return &dto.Metric{Gauge: &dto.Gauge{Value: &value}, Counter: &dto.Counter{Value: &value}, Label: labels(names...)}
}

func labels(names ...string) []*dto.LabelPair {
	all := make([]*dto.LabelPair, 0, len(names)/2)
	for i := 0; i < len(names); i += 2 {
		all = append(all, &dto.LabelPair{Name: &names[i], Value: &names[i+1]})
	}
	return all
}

// buckets makes a histogram of counts that are each for values up to a limit, the last one for all that are larger.
func buckets(counts []uint64, limit func(i int) float64, sum float64, names ...string) *dto.Metric {
	h := &dto.Histogram{SampleSum: &sum}
	all := uint64(0)
	for i, n := range counts {
		all += n
		if i < len(counts)-1 {
			h.Bucket = append(h.Bucket, &dto.Bucket{UpperBound: new(limit(i)), CumulativeCount: new(all)})
		}
	}
	h.SampleCount = &all
	return &dto.Metric{Histogram: h, Label: labels(names...)}
}

// selection says which metrics a page has, and under which names.
type selection func(*heading) (as string, ok bool)

// byGroup selects those of some groups for /metrics/detailed, where RabbitMQ's metrics have other names.
func byGroup(wanted map[string]bool) selection {
	return func(h *heading) (string, bool) {
		for group := range strings.FieldsSeq(h.groups) {
			if wanted[group] {
				if rest, theirs := strings.CutPrefix(h.name, prefix); theirs && !strings.HasPrefix(rest, "cluster_") {
					return prefix + "detailed_" + rest, true
				}
				return h.name, true
			}
		}
		return "", false
	}
}

// prefix is that of RabbitMQ's metrics.
const prefix = "rabbitmq_"
