package load

import (
	"cmp"
	"slices"
	"sync"
	"time"
)

// Outage is a time in which at least one client had no service. It begins when the first client starts to wait in vain. It ends
// when the last consumer has subscribed again, and the last producer has a confirm again.
type Outage struct {
	At          time.Duration `json:"at"` // since the run began
	Length      time.Duration `json:"length"`
	Connections int           `json:"connections"` // how many broke
	Cause       string        `json:"cause"`
	Ongoing     bool          `json:"ongoing,omitempty"` // the run ended first
}

// outages collects the outages of single clients.
type outages struct {
	mu  sync.Mutex // a leaf
	all []Outage
}

func (o *outages) add(outage Outage) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.all = append(o.all, outage)
}

func (o *outages) any() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.all) > 0
}

// end ends the ongoing outages.
func (o *outages) end(now time.Duration) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for i := range o.all {
		if outage := &o.all[i]; outage.Ongoing {
			outage.Length, outage.Ongoing = now-outage.At, false
		}
	}
}

// merged returns the outages in order. Those that overlap become one.
func (o *outages) merged() (merged []Outage) {
	o.mu.Lock()
	defer o.mu.Unlock()
	slices.SortStableFunc(o.all, func(a, b Outage) int { return cmp.Compare(a.At, b.At) })
	for _, next := range o.all {
		n := len(merged) - 1
		if n < 0 || !merged[n].Ongoing && next.At > merged[n].At+merged[n].Length {
			merged = append(merged, next)
			continue
		}
		last := &merged[n]
		if last.Connections == 0 && next.Connections > 0 {
			last.Cause = next.Cause
		}
		last.Length = max(last.Length, next.At+next.Length-last.At)
		last.Connections += next.Connections
		last.Ongoing = last.Ongoing || next.Ongoing
	}
	return merged
}

// enterOutages gives each outage to the result of the phase in which it began.
func (m *Measurement) enterOutages(results []Result) {
	if len(results) == 0 {
		return
	}
	for _, outage := range m.outages.merged() {
		i := len(results) - 1
		for i > 0 && outage.At < results[i].began {
			i--
		}
		results[i].Outages = append(results[i].Outages, outage)
	}
}
