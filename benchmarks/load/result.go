package load

import (
	"fmt"
	"strings"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/millrace-mq/millrace/benchmarks/contender"
	"github.com/millrace-mq/millrace/benchmarks/processors"
)

// Result is what a phase of a workload gave. Durations are in nanoseconds when it is encoded.
type Result struct {
	Workload  string `json:"workload"`
	ID        string `json:"id,omitempty"`
	Phase     string `json:"phase,omitempty"` // publish or drain, of a workload with a backlog
	Declared  uint64 `json:"declared,omitempty"`
	Published uint64 `json:"published"` // with confirms: those confirmed
	Delivered uint64 `json:"delivered"`
	// PublishedBytes is the sum of the bodies published, about, if their sizes vary.
	PublishedBytes uint64 `json:"published_bytes"`

	PublishTime time.Duration `json:"publish_time"` // until the last publish was confirmed or taken
	Elapsed     time.Duration `json:"elapsed"`      // until the last delivery too

	GeneratorCPU time.Duration `json:"generator_cpu"`
	Broker       *Cost         `json:"broker,omitempty"` // nil when the process is not known
	Growth       *Growth       `json:"growth,omitempty"`
	PerDelivery  bool          `json:"per_delivery,omitempty"` // costs are per delivery

	// Machine is what others took of the processors meanwhile; nil: nobody knows.
	Machine *processors.Shared `json:"machine,omitempty"`

	Pace     *Pace    `json:"pace,omitempty"` // nil without a rate
	Confirm  *Latency `json:"confirm_latency,omitempty"`
	EndToEnd *Latency `json:"end_to_end_latency,omitempty"`

	ConfirmHistogram  *hdrhistogram.Histogram `json:"-"` // in nanoseconds
	EndToEndHistogram *hdrhistogram.Histogram `json:"-"`

	// Evenness is that of deliveries; nil: at no time had all queues and consumers work.
	Evenness *Evenness `json:"evenness,omitempty"`

	// Neighbour is what another load did meanwhile; nil: there was none.
	Neighbour *Neighbour `json:"neighbour,omitempty"`

	Schedule    []StageResult `json:"schedule,omitempty"`
	Timeline    []Sample      `json:"timeline,omitempty"` // with a schedule or [Measurement.Timeline], as is the peak
	PeakBacklog uint64        `json:"peak_backlog,omitempty"`

	Rejected   uint64  `json:"rejected,omitempty"`   // they count as delivered
	Requeued   uint64  `json:"requeued,omitempty"`   // they count when they return
	Unroutable uint64  `json:"unroutable,omitempty"` // publishes to an existing exchange that reached no queue
	Return     *Return `json:"return,omitempty"`
	Limited    bool    `json:"limited,omitempty"` // the queues were asked to refuse publishes at a limit

	Faults Faults `json:"faults"`
	Fates
	Left      uint64   `json:"left"` // messages in the queues after all had been delivered and acknowledged
	Unchecked []string `json:"unchecked,omitempty"`
	// Unverified says that no delivery was compared with a publish, so losses are not known.
	Unverified bool `json:"unverified,omitempty"`
	// Interrupted says that the run ended before its time.
	Interrupted bool `json:"interrupted,omitempty"`

	Reconnect bool     `json:"reconnect,omitempty"` // the run was asked to ride through outages
	Outages   []Outage `json:"outages,omitempty"`

	began time.Duration // on the run's clock
}

// Return counts the deliveries of a run that publishes to an existing topology, and consumes from it.
type Return struct {
	Own    uint64 `json:"own"`    // messages of the run that arrived at least once
	Others uint64 `json:"others"` // deliveries of other messages
}

// Cost is what the broker's processes used.
type Cost struct {
	CPU      time.Duration `json:"cpu"`
	PeakRSS  int64         `json:"peak_rss"`  // with the log's mapped files
	PeakAnon int64         `json:"peak_anon"` // without
	Mallocs  uint64        `json:"mallocs,omitempty"`
	DiskRead *int64        `json:"disk_read,omitempty"` // bytes, of a drain; nil if unknown

	Serial *contender.Serial `json:"serial,omitempty"`
}

// Neighbour is another load on the same broker.
type Neighbour struct {
	CPU         time.Duration `json:"cpu"` // of its generator, while this one was measured
	PublishRate float64       `json:"publish_rate"`
	DeliverRate float64       `json:"deliver_rate"`
}

// Growth is how much more memory the broker held because of so many things.
type Growth struct {
	What  string `json:"what"`
	Count int    `json:"count"`
	Bytes int64  `json:"bytes"`
}

// Latency is a distribution in short.
type Latency struct {
	Mean time.Duration `json:"mean"`
	P50  time.Duration `json:"p50"`
	P90  time.Duration `json:"p90"`
	P99  time.Duration `json:"p99"`
	P999 time.Duration `json:"p999"`
	Max  time.Duration `json:"max"`
}

// summarise returns nil for an empty histogram.
func summarise(h *hdrhistogram.Histogram) *Latency {
	if h.TotalCount() == 0 {
		return nil
	}
	at := func(percent float64) time.Duration { return time.Duration(h.ValueAtQuantile(percent)) }
	return &Latency{
		Mean: time.Duration(h.Mean()), P50: at(50), P90: at(90), P99: at(99), P999: at(99.9), Max: time.Duration(h.Max()),
	}
}

// enter records the findings of an audit.
func (r *Result) enter(found findings) {
	found.Refused = r.Faults.Refused
	r.Faults, r.Fates = found.Faults, found.Fates
}

// Failed reports whether the broker did what it must not.
func (r *Result) Failed() bool {
	faults := r.Faults
	faults.Refused = r.unexpectedRefusals()
	return faults.Any() || r.Left+r.unexpectedQueued()+r.unexpectedRepeats() > 0
}

// unexpectedQueued is 0 after an interrupt, which leaves messages in the queues.
func (r *Result) unexpectedQueued() uint64 {
	if r.Interrupted {
		return 0
	}
	return r.Queued
}

// unexpectedRefusals is 0 after an outage, in which a broker should refuse what it cannot store, and if it was asked to refuse.
func (r *Result) unexpectedRefusals() uint64 {
	if r.Reconnect && len(r.Outages) > 0 || r.Limited {
		return 0
	}
	return r.Faults.Refused
}

// unexpectedRepeats is 0 with Reconnect, because a fail-over redelivers even on connections that survive it. An interrupted
// instance leaves its messages to the others.
func (r *Result) unexpectedRepeats() uint64 {
	if r.Reconnect || r.Interrupted {
		return 0
	}
	return r.Redelivered
}

// Account describes the outages, and the messages that did not arrive exactly once. It returns no line for an undisturbed run.
func (r *Result) Account() (lines []string) {
	for i, o := range r.Outages {
		length := o.Length.Round(time.Millisecond).String()
		if o.Ongoing {
			length = "at least " + length
		}
		cause, _, _ := strings.Cut(o.Cause, "\n")
		lines = append(lines, fmt.Sprintf("outage %d: %s, from %.1fs into the run; %s", i+1, length, o.At.Seconds(), cause))
	}
	if len(lines) == 0 && r.Fates == (Fates{}) && (!r.Limited || r.Faults.Refused == 0) {
		return nil
	}
	if r.Unverified {
		return append(lines, fmt.Sprintf("losses not checked: %d unknown, %d unconfirmed, %d refused", r.Unknown, r.Unconfirmed, r.Faults.Refused))
	}
	return append(lines,
		fmt.Sprintf("not delivered: %d lost, %d unconfirmed, %d refused, %d still queued, %d unknown",
			r.Faults.Lost, r.Unconfirmed, r.Faults.Refused, r.Queued, r.Unknown),
		fmt.Sprintf("repeated: %d with the redelivered flag, %d without it", r.Redelivered, r.Faults.Duplicated))
}

// Title names workload and phase.
func (r *Result) Title() string {
	if r.Phase == "" {
		return r.Workload
	}
	return r.Workload + " " + r.Phase
}

// Trouble describes the faults and the messages that could not be checked, or returns "none".
func (r *Result) Trouble() string {
	var found []string
	for _, f := range []struct {
		name  string
		count uint64
	}{
		{"lost", r.Faults.Lost},
		{"duplicated", r.Faults.Duplicated},
		{"reordered", r.Faults.Reordered},
		{"misrouted", r.Faults.Misrouted},
		{"foreign", r.Faults.Foreign},
		{"refused", r.unexpectedRefusals()},
		{"left", r.Left},
		{"still queued", r.unexpectedQueued()},
		{"redelivered", r.unexpectedRepeats()},
		{"unknown", r.Unknown},
	} {
		if f.count > 0 {
			found = append(found, fmt.Sprintf("%d %s", f.count, f.name))
		}
	}
	switch {
	case len(found) > 0:
		return strings.Join(found, ", ")
	case r.Unverified:
		return "unknown"
	}
	return "none"
}

// messages is what costs are divided by: publishes, and deliveries where there are none.
func (r *Result) messages() uint64 {
	switch {
	case r.PerDelivery:
		return max(r.Delivered, 1)
	case r.Declared > 0:
		return r.Declared
	case r.Published > 0:
		return r.Published
	}
	return max(r.Delivered, 1)
}

// PerMessage is a share of a time in microseconds.
func (r *Result) PerMessage(d time.Duration) float64 {
	return float64(d.Nanoseconds()) / 1e3 / float64(r.messages())
}

// PublishRate, DeliverRate and DeclareRate are a second; 0 is none.
func (r *Result) PublishRate() float64 { return perSecond(r.Published, r.PublishTime) }

// DeliverRate is deliveries a second.
func (r *Result) DeliverRate() float64 { return perSecond(r.Delivered, r.Elapsed) }

// DeclareRate is queues declared a second.
func (r *Result) DeclareRate() float64 { return perSecond(r.Declared, r.Elapsed) }

func perSecond(n uint64, d time.Duration) float64 {
	if d <= 0 {
		return 0
	}
	return float64(n) / d.Seconds()
}
