package bridge

import (
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/forward"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/bridge/spec"
)

// job is a plan, and what is known of its link across attempts.
type job struct {
	*Plan
	created time.Time
	meter   forward.Meter
	log     causeLog
	queues  *sourceQueues // the runner's
	resumed bool          // made from a cleanupRecord
	removed time.Time     // zero while the link is wanted; owned by the runner

	// sourceTried is closed by noteSourceTried: when the link has first prepared its source or failed to, or is no longer wanted.
	sourceTried     chan struct{}
	noteSourceTried func()

	mu struct { // a leaf lock
		sync.Mutex
		source, destination End
		backlog             int64
		gap                 string // see Status.Gap
		gapAt               time.Time
		warning             string
		owner               *access.Login // as of the last attempt; nil before the first
	}
}

func (r *runner) newJob(plan *Plan) *job {
	j := &job{Plan: plan, created: time.Now(), queues: &r.queues, sourceTried: make(chan struct{})}
	j.noteSourceTried = sync.OnceFunc(func() { close(j.sourceTried) })
	j.log.logger = r.supervisor.cfg.Logger.With("vhost", plan.VHost, "bridge", plan.Key.String())
	j.meter.Reported = func(state forward.State, cause string) {
		j.log.report(state, cause)
		if state != forward.Starting {
			j.noteSourceTried()
		}
	}
	j.mu.source, j.mu.destination, j.mu.backlog = plan.Source, plan.Destination, Unknown
	return j
}

// connected notes which alternative of an end is in use.
func (j *job) connected(side Side, u spec.URI) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if side == Source {
		j.mu.source = j.mu.source.At(u)
	} else {
		j.mu.destination = j.mu.destination.At(u)
	}
}

// ends returns the source and the destination.
func (j *job) ends() [2]End {
	j.mu.Lock()
	defer j.mu.Unlock()
	return [2]End{j.mu.source, j.mu.destination}
}
