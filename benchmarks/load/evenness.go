package load

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// Evenness says how evenly a broker spread its deliveries while all queues and consumers had work: from when measuring began
// until the first queue had delivered all that it ever got. Later the others get what is left, so in the end all would look
// alike.
type Evenness struct {
	Elapsed   time.Duration `json:"elapsed"`
	Queues    Shares        `json:"queues"`
	Consumers Shares        `json:"consumers"`
}

// Shares are the deliveries of the one that got least and of the one that got most. An even share is what the workload
// itself gives each: a queue may have more producers than another one, and a consumer may share its queue.
type Shares struct {
	Count       int     `json:"count"`
	Least       uint64  `json:"least"`
	Most        uint64  `json:"most"`
	LeastOfEven float64 `json:"least_of_even"` // 0.9 is a tenth less than an even share
	MostOfEven  float64 `json:"most_of_even"`
}

// note enters one more that got so much.
func (s *Shares) note(got uint64, even float64) {
	of := 0.0
	if even > 0 {
		of = float64(got) / even
	}
	if s.Count++; s.Count == 1 {
		s.Least, s.Most, s.LeastOfEven, s.MostOfEven = got, got, of, of
		return
	}
	s.Least, s.Most = min(s.Least, got), max(s.Most, got)
	s.LeastOfEven, s.MostOfEven = min(s.LeastOfEven, of), max(s.MostOfEven, of)
}

// tally counts the deliveries of a phase by queue and consumer.
type tally struct {
	clock  clock
	queues []queueTally     // immutable but for their counters
	fed    map[*route][]int // the queues that routes lead to, each once, by the first of the routes; immutable once it runs

	mu struct {
		sync.Mutex
		supply   []uint64 // what each queue got, or will have got, of the producers that have ended
		pending  []int    // producers of each queue that have not
		from, to moment   // while all had work
	}
}

// queueTally counts the deliveries of a queue.
type queueTally struct {
	consumers []*atomic.Uint64 // what each has got; written by its reader
	delivered atomic.Uint64
	fresh     atomic.Uint64 // without repeats
	supply    atomic.Uint64 // one more than all that there will ever be; 0: not known yet
}

// moment is what stood on the clock and on the counters.
type moment struct {
	at  time.Duration
	got [][]uint64 // by queue and consumer; nil: the moment has not come
}

func newTally(queues int, clock clock) *tally {
	t := &tally{clock: clock, queues: make([]queueTally, queues), fed: map[*route][]int{}}
	t.mu.supply, t.mu.pending = make([]uint64, queues), make([]int, queues)
	return t
}

// consumer adds one, before any is counted.
func (t *tally) consumer(queue int) *atomic.Uint64 {
	got := new(atomic.Uint64)
	t.queues[queue].consumers = append(t.queues[queue].consumers, got)
	return got
}

// add counts n more deliveries of a consumer.
func (t *tally) add(queue int, consumer *atomic.Uint64, n uint64) {
	consumer.Add(n)
	q := &t.queues[queue]
	t.check(q, q.delivered.Add(n))
}

// check ends the time in question when a queue has delivered everything. Between supplied and add, one of the two sees the
// other's number.
func (t *tally) check(q *queueTally, delivered uint64) {
	if all := q.supply.Load(); all > 1 && delivered >= all-1 { // one that gets nothing takes no part
		t.end()
	}
}

// supplied says how much a queue will ever have got.
func (t *tally) supplied(queue int, all uint64) {
	q := &t.queues[queue]
	q.supply.Store(all + 1)
	t.check(q, q.delivered.Load())
}

// feeds says which queues a producer will publish to, before any runs.
func (t *tally) feeds(routes []route) {
	queues, known := t.fed[&routes[0]]
	if !known {
		for _, r := range routes {
			queues = append(queues, r.queues...)
		}
		slices.Sort(queues)
		queues = slices.Compact(queues)
		t.fed[&routes[0]] = queues
	}
	for _, q := range queues {
		t.mu.pending[q]++
	}
}

// ended says that a producer has published all of its messages, n with those of earlier phases.
func (t *tally) ended(routes []route, n uint64) {
	t.mu.Lock()
	addShares(t.mu.supply, routes, n)
	var complete []int
	for _, q := range t.fed[&routes[0]] {
		if t.mu.pending[q]--; t.mu.pending[q] == 0 {
			complete = append(complete, q)
		}
	}
	supply := t.mu.supply
	t.mu.Unlock()
	for _, q := range complete { // whose supply nobody changes any more
		t.supplied(q, supply[q])
	}
}

// begin begins the time in question.
func (t *tally) begin() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mu.from = t.now()
}

// end ends it, once.
func (t *tally) end() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.mu.from.got != nil && t.mu.to.got == nil {
		t.mu.to = t.now()
	}
}

func (t *tally) now() moment {
	m := moment{at: t.clock.now(), got: make([][]uint64, len(t.queues))}
	for q := range t.queues {
		for _, consumer := range t.queues[q].consumers {
			m.got[q] = append(m.got[q], consumer.Load())
		}
	}
	return m
}

// evenness compares what they got. supplies are in proportion to what the workload gives the queues; one that it gives nothing
// takes no part. It is nil if nothing was delivered while all had work.
func (t *tally) evenness(supplies []uint64) *Evenness {
	t.mu.Lock()
	defer t.mu.Unlock()
	from, to := t.mu.from, t.mu.to
	if from.got == nil || to.got == nil {
		return nil
	}
	queues := make([]uint64, len(t.queues))
	var all, supply uint64
	for q := range queues {
		for c := range to.got[q] {
			queues[q] += to.got[q][c] - from.got[q][c]
		}
		all += queues[q]
		supply += supplies[q]
	}
	if all == 0 {
		return nil
	}
	e := &Evenness{Elapsed: to.at - from.at}
	for q, got := range queues {
		if supplies[q] == 0 {
			continue
		}
		even := float64(all) * float64(supplies[q]) / float64(supply)
		e.Queues.note(got, even)
		for c := range to.got[q] {
			e.Consumers.note(to.got[q][c]-from.got[q][c], even/float64(len(to.got[q])))
		}
	}
	return e
}

// tellSupplies tells the tally what is in the queues, if nothing is published meanwhile.
func (m *Measurement) tellSupplies(r *running) {
	if r.produce {
		return // producers tell when they end
	}
	for q, n := range m.backlog() {
		m.tally.supplied(q, n)
	}
}

// backlog is what is in each queue before it is consumed.
func (m *Measurement) backlog() []uint64 {
	if m.Workload.Mode == ModeConsume {
		return m.there
	}
	return m.routing.expected(m.published.sent)
}

// evenness compares the queues with what the workload gives each: while something is published that is their share of it, from
// a backlog it is the same for all that have one.
func (m *Measurement) evenness(r *running) *Evenness {
	w := r.workload
	if !r.consume || w.StopReading || w.mqtt || w.Instances > 0 || w.Existing != nil || w.Recording != nil { // a recording does not feed its queues evenly
		return nil
	}
	supplies := make([]uint64, w.Queues)
	switch {
	case r.produce:
		const each = 1 << 20
		supplies = m.routing.expected(slices.Repeat([]uint64{each}, w.Producers))
	case w.Mode == ModeConsume && w.Duration > 0: // another process may publish to any queue
		supplies = slices.Repeat([]uint64{1}, w.Queues)
	default:
		for q, n := range m.backlog() {
			supplies[q] = min(n, 1)
		}
	}
	return m.tally.evenness(supplies)
}
