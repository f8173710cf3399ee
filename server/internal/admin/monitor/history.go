package monitor

import (
	"maps"
	"math"
	"slices"
	"sync"
	"time"
)

// Range is a time that ends now, and the distance between its samples.
type Range struct{ Age, Step time.Duration }

// Numbers are the current counters of an exchange, channel or connection, always in the same order.
type Numbers struct {
	Of  string  // identifies the object
	Now []int64 // they only rise, so a fall means that the name has been reused
}

// Moment is one sample of some numbers.
type Moment struct {
	At      int64 // ms
	Numbers []int64
}

// history keeps samples for the objects that package timeline does not record. Each request is a sample, and numbers are interpolated
// between two requests.
type history struct {
	sync.Mutex
	series map[string]*series
	swept  int64 // when series were last dropped, in ms
}

type series struct {
	asked  int64    // when last, in ms
	oldest int64    // the greatest age that was asked for, in ms
	past   []Moment // the earliest first
}

const (
	// mostSeries bounds the memory. A series that is watched for a day has 300 moments of up to 100 bytes.
	mostSeries = 1000
	// forgottenAfter is the time in ms after which an unused series may be evicted.
	forgottenAfter = 60_000
	// momentsApart is the least distance between moments in ms. The time of the newest sample is a multiple of it.
	momentsApart = 5000
)

// keptApart returns how far apart moments of an age are kept, in ms: as in RabbitMQ, less is remembered of what is long ago.
func keptApart(age int64) int64 {
	const second, minute, hour = 1000, 60_000, 3_600_000
	switch {
	case age <= 10*minute:
		return momentsApart - second/2 // a program that asks every 5 s is not always on time
	case age <= hour:
		return minute
	case age <= 8*hour:
		return 10 * minute
	}
	return 30 * minute
}

// Past returns numbers at the moments of a range, the latest first, as far as earlier requests for a range have seen them.
func (m *Monitor) Past(n Numbers, over Range) []Moment {
	return m.history.look(m.broker.Now(), n, over)
}

func (h *history) look(now int64, n Numbers, over Range) []Moment {
	h.Lock()
	defer h.Unlock()
	last := now - now%momentsApart
	s := h.of(now, n.Of)
	if s == nil {
		return []Moment{{last, n.Now}}
	}
	s.add(now, n, over.Age.Milliseconds())
	var all []Moment
	for at := last; at >= last-over.Age.Milliseconds(); at -= over.Step.Milliseconds() {
		numbers := s.at(at, Moment{now, n.Now})
		if numbers == nil {
			break
		}
		all = append(all, Moment{at, numbers})
	}
	return all
}

// of finds or creates a series. It returns nil if there are too many.
func (h *history) of(now int64, name string) *series {
	if s := h.series[name]; s != nil {
		return s
	}
	if len(h.series) >= mostSeries {
		if now-h.swept < forgottenAfter/10 { // a long list must not sweep once for each row
			return nil
		}
		h.swept = now
		maps.DeleteFunc(h.series, func(_ string, s *series) bool { return now-s.asked > forgottenAfter })
		if len(h.series) >= mostSeries {
			return nil
		}
	}
	if h.series == nil {
		h.series = make(map[string]*series)
	}
	s := &series{}
	h.series[name] = s
	return s
}

// add records the current numbers unless the last sample is too recent, and thins out old samples.
func (s *series) add(now int64, n Numbers, age int64) {
	s.asked, s.oldest = now, max(s.oldest, age)
	if last := len(s.past) - 1; last >= 0 {
		before := s.past[last]
		if len(before.Numbers) != len(n.Now) || fell(before.Numbers, n.Now) {
			s.past = nil
		} else if now-before.At < keptApart(0) {
			return
		}
	}
	s.past = append(s.past, Moment{now, n.Now})
	kept := s.past[:0]
	for i, m := range s.past {
		tooOld := i+1 < len(s.past) && s.past[i+1].At <= now-s.oldest-momentsApart // the next one covers the longest range
		if last := len(kept) - 1; !tooOld && (last < 0 || m.At-kept[last].At >= keptApart(now-m.At)) {
			kept = append(kept, m)
		}
	}
	clear(s.past[len(kept):])
	s.past = kept
}

func fell(before, now []int64) bool {
	for i := range now {
		if now[i] < before[i] {
			return true
		}
	}
	return false
}

// at interpolates the numbers at a time. It returns nil if that is before the first sample.
func (s *series) at(at int64, now Moment) []int64 {
	next := slices.IndexFunc(s.past, func(m Moment) bool { return m.At > at })
	switch {
	case next == 0 && s.past[0].At-at < momentsApart: // the first request has a sample too
		return s.past[0].Numbers
	case next == 0:
		return nil
	}
	after := now
	if next > 0 {
		after = s.past[next]
	} else {
		next = len(s.past)
	}
	before := s.past[next-1]
	if after.At <= before.At {
		return before.Numbers
	}
	share := float64(at-before.At) / float64(after.At-before.At)
	numbers := make([]int64, len(before.Numbers))
	for i, n := range before.Numbers {
		numbers[i] = n + int64(math.Round(float64(after.Numbers[i]-n)*share))
	}
	return numbers
}
