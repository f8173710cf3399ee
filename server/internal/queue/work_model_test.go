package queue_test

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/testsize"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// job is a message in the model of a work queue.
type job struct {
	lsn      segment.LSN
	key      queue.Key
	turn     int64 // when it arrived or is due
	late     bool  // it was scheduled
	until    int64 // when its wait ends; 0 if it does not wait
	retrying bool
	parked   bool
	retried  bool // it has ever been rejected
	replaced bool // a newer value came while it was unsettled
	attempts uint8
	tag      queue.Tag // 0 unless it is unsettled
}

func (j *job) ready() bool { return j.tag == 0 && j.until == 0 && !j.parked }

// overtakes reports whether j has its turn before a job that was published earlier.
func (j *job) overtakes(earlier *job) bool {
	return earlier.late && !earlier.retried && (j.retried || j.turn < earlier.turn || j.turn == earlier.turn && !j.late)
}

// workModel plays random operations on a queue and on a list of jobs. It keeps a log, from which it can make the queue again.
type workModel struct {
	*fixture
	rand    *rand.Rand
	rules   queue.Rules
	q       *queue.Queue
	out     *outlet
	session *queue.Session
	jobs    []*job
	keys    map[segment.LSN]queue.Key
	log     []func(*queue.Queue)
	stored  int // how much of the log the last checkpoint covers
}

var retrySteps = []int64{20, 60}

func TestWorkQueueMatchesItsModel(t *testing.T) {
	for name, change := range map[string]func(*queue.Rules){
		"plain":      func(*queue.Rules) {},
		"groups":     func(r *queue.Rules) { r.KeyHeader, r.Groups = "group", true },
		"last value": func(r *queue.Rules) { r.KeyHeader = "key" },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newFixture(t)
			for seed := range uint64(testsize.Pick(10, 40, 2000)) {
				m := &workModel{fixture: f, rand: rand.New(rand.NewPCG(seed, 0)), rules: queue.NoRules, keys: map[segment.LSN]queue.Key{}}
				m.rules.RetryDelays = queue.MakeDelays(retrySteps)
				change(&m.rules)
				m.restart(false)
				for step := range 400 {
					if what := m.step(); t.Failed() {
						t.Fatalf("seed %d, step %d: %s", seed, step, what)
					}
				}
			}
		})
	}
}

func (m *workModel) step() (what string) {
	switch n := m.rand.IntN(100); {
	case n < 30:
		what = m.publish()
	case n < 55:
		what = m.get()
	case n < 80:
		what = m.settleOne()
	case n < 90:
		what = "time passes"
		m.now += m.rand.Int64N(30)
	case n < 95:
		what = m.operate()
	case n < 97:
		what = "checkpoint"
		m.checkpoint(m.q)
		m.stored = len(m.log)
	case n < 99:
		what = "restart"
		m.restart(m.rand.IntN(2) == 0)
	default:
		what = "purge"
		before, upTo := len(m.jobs), m.last-min(m.last, segment.LSN(m.rand.IntN(2)*m.rand.IntN(12)))
		m.jobs = slices.DeleteFunc(m.jobs, func(j *job) bool { return j.tag == 0 && j.lsn <= upTo })
		want(m, "purgeable", m.q.Purgeable(upTo), before-len(m.jobs))
		want(m, "purged", m.q.Purge(upTo), before-len(m.jobs))
	}
	m.advance()
	m.compare()
	return what
}

func (m *workModel) publish() string {
	m.last += segment.LSN(1 + m.rand.IntN(2))
	j := &job{lsn: m.last, key: queue.NoKey + queue.Key(m.rand.IntN(4)), turn: m.now}
	message := queue.Message{LSN: j.lsn, Size: 10, Time: m.now, Expiration: -1}
	if j.late = m.rand.IntN(3) == 0; j.late {
		message.Due = m.now + 1 + m.rand.Int64N(80)
		j.turn, j.until = message.Due, message.Due
	}
	m.jobs, m.keys[j.lsn] = append(m.jobs, j), j.key
	push := func(q *queue.Queue) { q.PushKeyed(message, j.key) }
	if m.rand.IntN(8) == 0 { // as after a change of policy
		push = func(q *queue.Queue) { q.Push(message); q.Schedule() }
	}
	push(m.q)
	m.log = append(m.log, push)
	return fmt.Sprintf("publish %+v", *j)
}

// next returns the job that a get must take, or nil.
func (m *workModel) next() *job {
	held := map[queue.Key]bool{}
	for _, j := range m.jobs {
		held[j.key] = held[j.key] || m.rules.Groups && j.key != queue.NoKey && (j.tag != 0 || j.retrying)
	}
	ready := slices.DeleteFunc(slices.Clone(m.jobs), func(j *job) bool { return !j.ready() || held[j.key] })
	if len(ready) == 0 {
		return nil
	}
	return slices.MinFunc(ready, func(a, b *job) int { return cmp.Compare(a.turn, b.turn) })
}

func (m *workModel) get() string {
	found, err := m.q.Take(m.session, false, m.now)
	for ; errors.Is(err, queue.ErrBusy) || errors.Is(err, queue.ErrBehindHorizon); found, err = m.q.Take(m.session, false, m.now) {
		m.advance()
	}
	j := m.next()
	want(m, "found", found, j != nil)
	if !found || j == nil {
		return "get"
	}
	d := m.out.take()[0]
	got := m.jobs[slices.IndexFunc(m.jobs, func(j *job) bool { return j.lsn == d.LSN })]
	// The order is exact among the jobs that have not been retried. One that has may pass a scheduled one.
	exact := !slices.ContainsFunc(m.jobs, func(j *job) bool { return j.ready() && j.retried })
	if !got.ready() || exact && got != j && got.turn != j.turn {
		m.Errorf("got %+v, want %+v", *got, *j)
	}
	if m.rules.Groups && got.key != queue.NoKey && slices.ContainsFunc(m.jobs, func(j *job) bool {
		return j.key == got.key && (j.tag != 0 || j.retrying || j.ready() && !j.late && j.lsn < got.lsn)
	}) {
		m.Errorf("got %+v before its turn in its group", *got)
	}
	want(m, "retries", d.Retries, got.attempts)
	got.tag = d.Tag
	return "get"
}

func (m *workModel) pick(fits func(*job) bool) *job {
	all := slices.DeleteFunc(slices.Clone(m.jobs), func(j *job) bool { return !fits(j) })
	if len(all) == 0 {
		return nil
	}
	return all[m.rand.IntN(len(all))]
}

func (m *workModel) remove(gone *job) {
	m.jobs = slices.DeleteFunc(m.jobs, func(j *job) bool { return j == gone })
}

func (m *workModel) settleOne() string {
	j := m.pick(func(j *job) bool { return j.tag != 0 })
	if j == nil {
		return "nothing to settle"
	}
	outcome := []queue.Outcome{queue.Acked, queue.Acked, queue.Rejected, queue.Rejected, queue.Returned}[m.rand.IntN(5)]
	if m.rand.IntN(4) > 0 {
		want(m, "settle", m.session.Settle(j.tag, false, outcome), nil)
	} else {
		want(m, "reserve", m.session.Reserve(j.tag, false, outcome), nil)
		m.session.Reserved(func(_ *queue.Queue, _ *queue.ConsumerRef, what queue.Settlement, lsn segment.LSN) {
			m.logSettled(what, segment.Range{From: lsn, To: lsn})
		})
		m.session.Commit()
	}
	switch j.tag = 0; {
	case outcome == queue.Acked:
		m.remove(j)
	case outcome == queue.Returned:
	case int(j.attempts) == len(retrySteps):
		j.parked = true
	default:
		j.until, j.retrying = m.now+retrySteps[j.attempts]+1, true
		j.attempts, j.retried = j.attempts+1, true
	}
	return fmt.Sprintf("outcome %d of %d", outcome, j.lsn)
}

// operate releases or drops a job that waits.
func (m *workModel) operate() string {
	j := m.pick(func(j *job) bool { return j.until != 0 || j.parked })
	if j == nil {
		return "nothing waits"
	}
	found, err := m.q.Waits().List(nil, queue.Scheduled|queue.Retrying|queue.Parked, j.lsn-1, 1)
	if err != nil || len(found) != 1 || found[0].LSN != j.lsn {
		m.Fatalf("waiters from %d on: %v, %v", j.lsn, found, err)
	}
	if m.rand.IntN(3) == 0 {
		want(m, "dropped", m.q.Waits().Drop(found[0]), true)
		m.remove(j)
		return fmt.Sprint("drop ", j.lsn)
	}
	want(m, "released", m.q.Waits().BeginRelease(&found[0], m.now), true)
	m.q.Waits().EndRelease(found[0])
	if j.parked {
		j.parked, j.attempts = false, 0
	} else if j.until = m.now; !j.retrying {
		j.turn = m.now
	}
	return fmt.Sprint("release ", j.lsn)
}

func (m *workModel) logSettled(what queue.Settlement, r segment.Range) {
	m.log = append(m.log, func(q *queue.Queue) {
		if what.Reason.Removes() {
			q.Settled(r.From, r.To)
		} else {
			q.Marked(r.From, r.To, what)
		}
	})
}

// advance does what the broker does in the background, and what time does to the jobs.
func (m *workModel) advance() {
	m.agenda.Tick(m.now)
	m.dispatch()
	var request queue.KeyRequest
	for m.agenda.TakeKeyRequest(&request) {
		var keys []queue.Key
		for _, lsn := range request.Messages {
			keys = append(keys, m.keys[lsn])
		}
		request.Answer(keys)
		m.dispatch()
	}
	for _, q := range m.agenda.TakeJournal(nil) {
		q.TakeJournal(nil, func(_ *queue.ConsumerRef, what queue.Settlement, ranges []segment.Range) {
			for _, r := range ranges {
				m.logSettled(what, r)
			}
		})
		if to, ok := q.Horizon().Next(); ok {
			q.Horizon().Raise(to)
		}
	}
	newest := map[queue.Key]*job{}
	for _, j := range slices.Clone(m.jobs) {
		if j.until <= m.now {
			j.until, j.retrying = 0, false
		}
		if (j.until == 0 || j.retrying) && !j.replaced && j.key != queue.NoKey && m.rules.KeyHeader != "" && !m.rules.Groups {
			older := newest[j.key]
			if older != nil && j.overtakes(older) {
				older, j = j, older
			}
			if newest[j.key] = j; older != nil {
				older.replaced = true
			}
		}
	}
	m.jobs = slices.DeleteFunc(m.jobs, func(j *job) bool { return j.replaced && j.tag == 0 })
}

// restart makes the queue again: from its last checkpoint and the log after that, or from the whole log.
func (m *workModel) restart(withIndex bool) {
	m.agenda = &queue.Agenda{Now: func() int64 { return m.now }}
	if !withIndex || m.stored == 0 {
		m.ids, m.stored = m.ids+1, 0
	}
	entries, err := m.store.NewQueue(m.ids), error(nil)
	if m.stored > 0 {
		entries, err = m.store.LoadQueue(m.ids)
	}
	if err != nil {
		m.Fatal(err)
	}
	m.q = queue.New(queue.Declaration{ID: m.ids, Durable: true}, entries, m.agenda)
	m.q.SetRules(m.rules, m.now)
	for _, apply := range m.log[m.rand.IntN(m.stored+1):] { // a checkpoint may be ahead of its mark
		apply(m.q)
	}
	want(m, "recovery", m.q.Recovered(), nil)
	m.out = newOutlet()
	m.session = queue.NewSession(1, m.out)
	for _, j := range m.jobs {
		j.tag = 0
	}
}

func (m *workModel) compare() {
	var ready, unsettled int
	var w queue.Waiting
	for _, j := range m.jobs {
		switch {
		case j.ready():
			ready++
		case j.tag != 0:
			unsettled++
		case j.parked:
			w.Parked++
		case !j.retrying:
			w.Scheduled++
		default:
			if w.Retrying++; m.rules.Groups && j.key != queue.NoKey {
				w.BlockedGroups++
			}
		}
	}
	w.Bytes = 10 * int64(w.Total())
	wantCounts(m, m.q, ready, unsettled)
	want(m, "waiting", m.q.Waiting(), w)
	want(m, "faults of the index", check(m.q), nil)
}
