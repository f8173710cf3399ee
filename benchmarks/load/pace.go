package load

import "time"

// Pace says whether the rate of a workload was reached. If not, messages waited in front of the broker or in its queues
// for longer and longer: then a latency says how long the run was, and nothing of the broker at that rate.
type Pace struct {
	Rate      int  `json:"rate"`      // messages a second that were to be published
	Published bool `json:"published"` // they were
	Delivered bool `json:"delivered"` // and consumers got them as fast; false too when nobody consumes
}

// pace judges what was measured; nil is a workload without a rate. All that was sent is known.
func (m *Measurement) pace(r *running, result *Result) *Pace {
	w := &m.Workload
	if w.Schedule != nil && r.produce { // a burst is meant to build a backlog, so deliveries may be late
		var all uint64
		for i := range w.Schedule {
			all += w.Schedule[i].messages()
		}
		return &Pace{Rate: int(perSecond(all, w.Duration)), Published: !farBehind(w.Duration, result.PublishTime), Delivered: true}
	}
	if w.keepsTiming() && r.produce {
		return recordedPace(m.producers, r, result)
	}
	if w.Rate == 0 || !r.produce {
		return nil
	}
	rate := float64(w.Rate)
	if m.team != nil { // this instance's share of the deliveries is not known
		own := rate * float64(len(m.producers)) / float64(w.Producers)
		planned := time.Duration(float64(sum(m.published.sent))/rate*float64(time.Second)) - w.WarmUp
		return &Pace{w.Rate, own == 0 || kept(result.Published, own, result.PublishTime, result.Confirm), !farBehind(planned, result.Elapsed)}
	}
	p := &Pace{Rate: w.Rate, Published: kept(result.Published, rate, result.PublishTime, result.Confirm)}
	if result.Delivered > 0 {
		p.Delivered = kept(result.Delivered, rate*m.copies(), result.Elapsed, result.EndToEnd)
	}
	return p
}

// copies is how many deliveries a publish makes, on average.
func (m *Measurement) copies() float64 {
	return float64(sum(m.routing.expected(m.published.sent))) / float64(max(sum(m.published.sent), 1))
}

// kept says whether n messages that were due at a rate were through in time. A broker that is too slow is late by more and
// more, so half of the messages waited for at least a quarter of what it is late by in the end. One that merely paused
// towards the end is late, too, but most messages did not feel it.
func kept(n uint64, rate float64, took time.Duration, latency *Latency) bool {
	const precision = 2 * time.Millisecond
	due := time.Duration(float64(n) / rate * float64(time.Second))
	late := took - due
	if farBehind(due, took) {
		return false
	}
	if latency == nil {
		return late <= max(due/100, 10*precision)
	}
	return late-latency.P50 <= max(due/200, precision) || latency.P50 < late/4
}

// farBehind reports whether a run took longer than a pause of the broker explains.
func farBehind(due, took time.Duration) bool { return took-due > max(due/20, 250*time.Millisecond) }

// ConfirmAtRate is the latency of confirms. Of a workload whose rate was not reached it is nil, and reached is false.
func (r *Result) ConfirmAtRate() (l *Latency, reached bool) {
	return atRate(r.Confirm, r.Pace == nil || r.Pace.Published)
}

// EndToEndAtRate is the latency of deliveries, in the same way.
func (r *Result) EndToEndAtRate() (l *Latency, reached bool) {
	return atRate(r.EndToEnd, r.Pace == nil || r.Pace.Delivered)
}

func atRate(l *Latency, reached bool) (*Latency, bool) {
	if l == nil || reached {
		return l, true
	}
	return nil, false
}
