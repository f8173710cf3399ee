package bridge

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/forward"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/bridge/spec"
)

// A link's queue at its source grows until the link removes it, so a cleanup is retried while the source is unreachable.
// The retries outlast the supervisor: see cleanup_record.go.
const (
	// retireTimeout limits the first attempt of a removed link. A new link of the same name waits for that attempt.
	retireTimeout = 10 * time.Second
	// cleanupTime is how long a cleanup is retried, and maxCleanups how many are retried at once.
	cleanupTime = 7 * 24 * time.Hour
	maxCleanups = 1000
	// maxFormerSources bounds the sources that one runner has yet to leave.
	maxFormerSources = 64
)

// formerSource is a source of a link's earlier settings, at which it may still have a queue.
type formerSource struct {
	job   *job // its link is a Leaver
	uri   spec.URI
	since time.Time
	key   string // of its cleanupRecord
	done  bool
}

// noteFormerSources updates the sources to leave, when next takes the place of the last job.
func (r *runner) noteFormerSources(next *job) {
	r.former = slices.DeleteFunc(r.former, func(f formerSource) bool {
		returns := !slices.ContainsFunc(f.job.Link.(Leaver).Leaves(next.Link), f.uri.SameHost)
		if returns {
			f.job.store(f.key, nil)
		}
		return returns
	})
	if r.last == nil {
		return
	}
	if link, ok := r.last.Link.(Leaver); ok {
		leaves := link.Leaves(next.Link)
		for i, u := range link.Sources() {
			if len(r.former) < maxFormerSources && slices.ContainsFunc(leaves, u.SameHost) {
				r.addFormerSource(r.last, i)
			}
		}
	}
}

// cleanUpRemoved retires a removed link and leaves its former sources, until that is done or ctx ends.
func (r *runner) cleanUpRemoved(ctx context.Context) {
	j := r.last
	if j == nil && len(r.former) > 0 {
		j = r.former[0].job
	}
	wait := r.leaveFormerSources(ctx, nil)
	if r.last != nil && r.retire(ctx, j) {
		j.store(r.recordKey(), nil)
		r.last = nil
	}
	wait()
	if j != nil && r.last == nil && len(r.former) == 0 {
		r.finishShovel(j)
	}
}

// leaveFormerSources starts a goroutine for each former source. next is nil if the link was removed.
func (r *runner) leaveFormerSources(ctx context.Context, next *job) (wait func()) {
	var leaving sync.WaitGroup
	for i := range r.former {
		f := &r.former[i]
		leaving.Go(func() {
			if next == nil || next.awaitConnected(ctx) {
				f.done = r.retryCleanup(ctx, f.job, f.since, func(ctx context.Context) error { return r.leave(ctx, f, next) })
			}
			if f.done {
				f.job.store(f.key, nil)
			}
		})
	}
	return func() {
		leaving.Wait()
		r.former = slices.DeleteFunc(r.former, func(f formerSource) bool { return f.done })
	}
}

var errNotConnected = errors.New("the link is not connected")

// awaitConnected reports whether the link has connected before ctx ended.
func (j *job) awaitConnected(ctx context.Context) bool {
	return forward.Retry(ctx, new(forward.Meter), time.Second, func(context.Context) error {
		if state := j.meter.Status().State; state != forward.Running && state != forward.Stalled {
			return errNotConnected
		}
		return nil
	}) == nil
}

func (r *runner) leave(ctx context.Context, f *formerSource, next *job) error {
	return r.cleanUp(ctx, f.job, func(ctx context.Context, a *Attempt) (err error) {
		var successor *Attempt
		if next != nil {
			if successor, err = newAttempt(ctx, r.supervisor, r.newJob(next.Plan)); err != nil { // a copy, so that the link's status stays
				return err
			}
			defer successor.end()
		}
		return f.job.Link.(Leaver).Leave(ctx, a, f.uri, successor)
	})
}

// Siblings yields the other links that federate the same exchange from the same remote name, each with an attempt that lasts for the
// visit. One of them may be this link under a new upstream name.
func (a *Attempt) Siblings(yield func(*Attempt) bool) {
	for _, r := range a.supervisor.currentRunners() {
		renamed := r.key
		if renamed.Name = a.job.Name; renamed != a.job.Key || r.key == a.job.Key {
			continue
		}
		j := r.wantedJob()
		if j == nil {
			continue
		}
		if sibling, err := newAttempt(a.lasting, a.supervisor, r.newJob(j.Plan)); err == nil {
			more := yield(sibling)
			sibling.end()
			if !more {
				return
			}
		}
	}
}

// retire cleans up after a removed link. It returns false if ctx has ended first.
func (r *runner) retire(ctx context.Context, j *job) bool {
	if j.removed.IsZero() {
		j.log.logger.Info("bridge removed")
		j.removed = time.Now()
		r.saveLink(j)
	}
	if err := r.supervisor.pages.remove(r.key.ID()); err != nil {
		j.log.logger.Warn("cannot remove the sequence numbers of a removed bridge", "error", err)
	}
	first, cancel := context.WithTimeout(r.supervisor.serving, retireTimeout)
	defer cancel()
	link, ok := j.Link.(Retirer)
	return !ok || r.retryCleanup(ctx, j, j.removed, func(ctx context.Context) error {
		if first.Err() == nil && !j.resumed {
			ctx = first
			defer cancel()
		}
		return r.cleanUp(ctx, j, link.Retire)
	})
}

// cleanUp calls f with the rights of a job's owner. A refusal of those rights is final.
func (r *runner) cleanUp(ctx context.Context, j *job, f func(context.Context, *Attempt) error) error {
	a, err := newAttempt(ctx, r.supervisor, j)
	if errors.Is(err, access.ErrUnavailable) {
		return err
	} else if err != nil {
		return forward.Final(err)
	}
	defer a.end()
	err = r.supervisor.contain(func() error { return f(ctx, a) })
	if client.ClosedWith(err, amqp.AccessRefused) || client.ClosedWith(err, amqp.NotAllowed) {
		return forward.Final(err)
	}
	return err
}

// retryCleanup calls try until it succeeds or is given up. It returns false if ctx has ended first.
func (r *runner) retryCleanup(ctx context.Context, j *job, began time.Time, try func(context.Context) error) bool {
	defer r.supervisor.cleanups.Add(-1)
	tooMany := r.supervisor.cleanups.Add(1) > maxCleanups
	var failure error
	attempts := 0
	_ = forward.Retry(ctx, new(forward.Meter), j.ReconnectDelay, func(ctx context.Context) error { // failure has the error
		if attempts++; attempts == 2 {
			j.log.logger.Warn("cannot remove a bridge's queue at its former source; retrying", "error", failure)
		}
		if failure = try(ctx); failure != nil && (tooMany || time.Since(began) > cleanupTime) {
			return forward.Final(failure)
		}
		return failure
	})
	if failure != nil && ctx.Err() == nil {
		j.log.logger.Warn("a bridge's queue at its former source is not removed", "error", failure)
	}
	return failure == nil || ctx.Err() == nil
}
