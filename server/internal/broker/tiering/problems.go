package tiering

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// Kind says which work a problem stops.
type Kind int

// The kinds of problems.
const (
	// Storing means that a stream's messages stay on the disks, or its cold ones do not expire.
	Storing Kind = iota
	// Reading means that a consumer waits for a cold message.
	Reading
	kinds
)

// patience is how long the target may take before that counts as a problem.
var patience = [kinds]time.Duration{Storing: 30 * time.Second, Reading: 5 * time.Second}

// Problem is work of the tier that fails or hangs. It is retried until it succeeds.
type Problem struct {
	Kind         Kind
	VHost, Queue string
	Consumer     string // if it is reading
	Text         string
	Since        time.Time
}

// problems follows the work that is under way or has failed.
type problems struct {
	mu      sync.Mutex
	jobs    map[any]*job // by owner
	failing [kinds]int
}

// job is the work of one stream or reader. Guarded by problems.mu.
type job struct {
	of      *problems
	owner   any
	host    *state.Host
	queue   *queue.Queue
	problem Problem   // has a text if the last attempt has failed
	began   time.Time // the present attempt; zero if there is none
	causes  int       // how many have been logged since the last success
}

// loggedCauses limits the warnings for a series of failures. The first cause may only be a slow start, so one is too few. There must be a
// limit, because an error that names a port or a request differs each time.
const loggedCauses = 3

// begin notes the start of an attempt.
func (p *problems) begin(owner any, problem Problem, h *state.Host, q *queue.Queue) *job {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.jobs == nil {
		p.jobs = make(map[any]*job)
	}
	if p.jobs[owner] == nil {
		p.jobs[owner] = &job{of: p, owner: owner, host: h, queue: q, problem: problem}
	}
	p.jobs[owner].began = time.Now()
	return p.jobs[owner]
}

// pause notes that the attempt waits for something other than the target.
func (j *job) pause() {
	j.of.mu.Lock()
	defer j.of.mu.Unlock()
	j.began = time.Time{}
}

// end notes the result of an attempt, and reports whether it has failed for a new cause that is worth logging.
func (j *job) end(err error) (isNews bool) {
	if err == nil {
		j.of.forget(j.owner)
		return false
	}
	j.of.mu.Lock()
	defer j.of.mu.Unlock()
	if j.problem.Text == "" {
		j.problem.Since = j.began
		j.of.failing[j.problem.Kind]++
	}
	if isNews = err.Error() != j.problem.Text && j.causes < loggedCauses; isNews {
		j.causes++
	}
	j.problem.Text, j.began = err.Error(), time.Time{}
	return isNews
}

func (p *problems) forget(owner any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if j := p.jobs[owner]; j != nil && j.problem.Text != "" {
		p.failing[j.problem.Kind]--
	}
	delete(p.jobs, owner)
}

// isOnly reports whether just one job of a kind is failing.
func (p *problems) isOnly(kind Kind) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.failing[kind] == 1
}

// has reports whether an owner's job fails or hangs.
func (p *problems) has(owner any) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	j := p.jobs[owner]
	return j != nil && (j.problem.Text != "" || j.hangs())
}

func (j *job) hangs() bool {
	return !j.began.IsZero() && time.Since(j.began) > patience[j.problem.Kind]
}

// current returns copies of the jobs that fail or hang.
func (p *problems) current() (all []job) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, j := range p.jobs {
		if j.problem.Text != "" {
			all = append(all, *j)
		} else if j.hangs() {
			hung := *j
			hung.problem.Text, hung.problem.Since = "the target does not answer, or is very slow", j.began
			all = append(all, hung)
		}
	}
	return all
}

// Problems returns the present problems, by stream. It does not wait for the target.
func (t *Tier) Problems() (all []Problem) {
	for _, j := range t.problems.current() {
		j.host.LockQueues()
		deleted := j.queue.Deleted()
		j.host.UnlockQuiet()
		if deleted {
			t.problems.forget(j.owner)
		} else {
			all = append(all, j.problem)
		}
	}
	slices.SortFunc(all, func(a, b Problem) int {
		return cmp.Or(cmp.Compare(a.VHost, b.VHost), cmp.Compare(a.Queue, b.Queue), cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Consumer, b.Consumer))
	})
	return all
}
