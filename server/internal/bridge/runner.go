package bridge

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/forward"
	"github.com/millrace-mq/millrace/server/internal/access"
)

// runner runs the links of one key, one after the other.
type runner struct {
	// Immutable.
	supervisor *Supervisor
	key        Key

	queues sourceQueues // of a shovel

	// Owned by run.
	last   *job // has run, and is not retired
	former []formerSource

	mu struct { // a leaf lock below the supervisor's
		sync.Mutex
		job       *job               // nil once the link is no longer wanted
		interrupt context.CancelFunc // has the runner look at job again
		attempt   *Attempt           // the one in progress, or nil
	}
}

func newRunner(s *Supervisor, key Key) *runner {
	r := &runner{supervisor: s, key: key}
	r.mu.interrupt = func() {}
	return r
}

// want sets the plan, or removes the link if plan is nil.
func (r *runner) want(plan *Plan) {
	r.mu.Lock()
	defer r.mu.Unlock()
	old := r.mu.job
	switch {
	case plan == nil && old == nil:
		return
	case plan == nil:
		r.mu.job = nil
	case old != nil && old.Version == plan.Version && old.Owner == plan.Owner && old.host == plan.host:
		return
	default:
		r.mu.job = r.newJob(plan)
	}
	if old != nil {
		old.noteSourceTried()
	}
	r.mu.interrupt()
}

// restart reports whether the link is wanted.
func (r *runner) restart() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.job != nil {
		r.mu.interrupt()
	}
	return r.mu.job != nil
}

// review restarts the link unless its attempt may go on.
func (r *runner) review(mayGoOn func(*Attempt) bool) {
	r.mu.Lock()
	a := r.mu.attempt
	r.mu.Unlock()
	if a != nil && !mayGoOn(a) {
		r.restart()
	}
}

func (r *runner) reviewOwner(before, after *access.State) {
	r.review(func(a *Attempt) bool { return after.SameAccount(before, a.owner.Name) || a.ownerStillAllowed() })
}

func (r *runner) run() {
	s := r.supervisor
	for s.serving.Err() == nil {
		ctx, interrupt := context.WithCancel(s.serving)
		r.mu.Lock()
		j := r.mu.job
		r.mu.interrupt = interrupt
		r.mu.Unlock()
		if j == nil {
			r.cleanUpRemoved(ctx)
		} else {
			if j == r.last {
				j.meter.Report(forward.Starting, nil)
			} else {
				r.replaceShovel(r.last, j)
				r.noteFormerSources(j)
			}
			wait := r.leaveFormerSources(ctx, j)
			r.serve(ctx, j)
			<-ctx.Done()
			wait()
			r.last = j
		}
		interrupt()
		if r.last == nil && len(r.former) == 0 && s.forget(r) {
			return
		}
	}
}

// serve makes attempts until ctx ends, or the link does.
func (r *runner) serve(ctx context.Context, j *job) {
	_ = forward.Retry(ctx, &j.meter, j.ReconnectDelay, func(ctx context.Context) error { // the meter has the error
		r.saveLink(j)
		err := r.attempt(ctx, j)
		if err != nil && j.ReconnectDelay == 0 {
			return forward.Final(err)
		}
		return err
	})
}

func (r *runner) attempt(ctx context.Context, j *job) error {
	before := r.supervisor.cfg.Broker.Access()
	a, err := newAttempt(ctx, r.supervisor, j)
	if err != nil {
		return err
	}
	defer a.end()
	r.setAttempt(a)
	defer r.setAttempt(nil)
	r.reviewOwner(before, r.supervisor.cfg.Broker.Access()) // a change until now has not found the attempt
	if expires := a.owner.Expires; !expires.IsZero() {
		defer time.AfterFunc(time.Until(expires), func() { r.restart() }).Stop()
	}
	if left := time.Until(j.Expires); left > 0 {
		defer time.AfterFunc(left, func() { r.restart() }).Stop()
	}
	return r.supervisor.contain(func() error { return j.Link.Run(ctx, a) })
}

// wantedJob returns the link's job, or nil if the link is no longer wanted.
func (r *runner) wantedJob() *job {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.mu.job
}

func (r *runner) setAttempt(a *Attempt) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.mu.attempt = a
}

// errPanic is the cause that operators see for a panic.
var errPanic = errors.New("internal error; the broker's log has the details")

// contain calls f, and logs a panic, which may also be that of one of the engine's goroutines.
func (s *Supervisor) contain(f func() error) error {
	err := forward.Contain(f)
	p, panicked := errors.AsType[*forward.PanicError](err)
	if !panicked {
		return err
	}
	if text := fmt.Sprint(p.Value); s.lastPanic.Swap(text) != text {
		s.cfg.Logger.Error("panic in a bridge", "panic", text, "stack", string(p.Stack))
	}
	return errPanic
}
