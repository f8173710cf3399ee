package load

import (
	"math"
	"slices"
	"sort"
	"time"
)

// timetable says when the messages of one producer are due, counted from the start. It is immutable.
type timetable interface {
	due(sequence uint64) time.Duration
}

// recordedTimes is the timetable of a recording.
type recordedTimes struct {
	workload *Workload
	producer int
	stretch  float64 // multiplies the recorded times

	// With a Rate, the warm-up is scaled on its own, so that the measured part has that rate too.
	warmUp      uint64 // its messages
	warmStretch float64
	shift       float64 // is added to the later times
}

// keepsTiming reports whether the workload is a recording that keeps its timing.
func (w *Workload) keepsTiming() bool { return w.Recording != nil && (w.Rate > 0 || w.Speed > 0) }

// recordedPacer returns a producer's pacer for such a workload. A Rate is the mean of the part that is played, which may be busier or
// quieter than the whole recording.
func (w *Workload) recordedPacer(start time.Duration, producer int) pacer {
	t := &recordedTimes{workload: w, producer: producer, stretch: 1 / w.Speed}
	if rate := float64(w.Rate); rate > 0 {
		warm, measured := math.Ceil(rate*w.WarmUp.Seconds()), math.Ceil(float64(w.Messages)+rate*w.Duration.Seconds())
		gap, from, to := float64(time.Second)/rate, w.Recording.At(uint64(warm)), w.Recording.At(uint64(warm+measured))
		t.stretch = measured * gap / max(to-from, 1)
		t.warmUp, t.warmStretch, t.shift = uint64(warm), warm*gap/max(from, 1), warm*gap-t.stretch*from
	}
	mean := t.stretch * float64(w.Producers) * float64(time.Second) / w.Recording.Rate()
	return pacer{start: start, interval: max(saturated(mean), 1), times: t}
}

// saturated converts nanoseconds to a Duration to which a time of the run can still be added.
func saturated(ns float64) time.Duration { return time.Duration(min(math.Round(ns), never)) }

func (t *recordedTimes) due(sequence uint64) time.Duration {
	n := t.workload.recordedNumber(t.producer, sequence)
	at := t.workload.Recording.At(n)
	if n < t.warmUp {
		return saturated(t.warmStretch * at)
	}
	return saturated(t.stretch*at + t.shift)
}

// readyIn returns how many messages are due by a time.
func readyIn(t timetable, now time.Duration) uint64 {
	most := 1
	for most < 1<<(sequenceBits-1) && t.due(uint64(most)) <= now {
		most *= 2
	}
	return uint64(sort.Search(most, func(n int) bool { return t.due(uint64(n)) > now }))
}

// longRest is the wait from which a producer with a timetable watches its link, instead of sleeping precisely. It can pause for hours.
const longRest = 20 * time.Millisecond

// doze waits for most of a long rest.
func (p *producer) doze(d time.Duration) error {
	select {
	case <-time.After(d - longRest/2):
	case _, open := <-p.moved:
		if !open {
			return errLinkLost
		}
	}
	return nil
}

// pausing reports whether a producer waits for the next message of its timetable, so that a lack of progress is no stall.
func pausing(producers []*producer, now time.Duration) bool {
	return slices.ContainsFunc(producers, func(p *producer) bool {
		sent := p.sent.Load()
		return p.pace.times != nil && sent < p.total && p.pace.due(sent) > now-time.Second
	})
}

// recordedPace judges whether a run has kept up with its recording.
func recordedPace(producers []*producer, r *running, result *Result) *Pace {
	planned := time.Microsecond
	for _, p := range producers {
		if sent := p.sent.Load(); sent > 0 {
			planned = max(planned, p.pace.due(sent-1)-r.timing.measured)
		}
	}
	// Messages wait in a burst, so their latency does not show whether the broker keeps up.
	pace := &Pace{Rate: r.workload.Rate}
	if pace.Rate == 0 {
		pace.Rate = int(math.Ceil(perSecond(result.Published, planned)))
	}
	pace.Published = result.Published > 0 && !farBehind(planned, result.PublishTime)
	pace.Delivered = result.Delivered > 0 && !farBehind(planned, result.Elapsed)
	return pace
}
