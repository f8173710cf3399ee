package bridge

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/internal/forward"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/bridge/amqp10"
	"github.com/millrace-mq/millrace/server/internal/bridge/spec"
)

// closeGrace is how long a link that is told to stop may keep its connections. The engine gives up sooner by itself.
const closeGrace = 5 * time.Second

// Attempt is what a [Link] gets for one run. It is safe for concurrent use.
type Attempt struct {
	// Immutable.
	supervisor *Supervisor
	job        *job
	owner      access.Login
	lasting    context.Context // the attempt's connections close when it ends
	end        func()

	// Of the last connection to the destination.
	localDestination atomic.Bool // it is one to the link's own broker
	// A copy names its original only if both are in this cluster: no other broker's word counts, and its records mean nothing here.
	outside           atomic.Bool // the attempt has connected to another broker
	destinationLinks  atomic.Bool // see [amqp.Stamp.Original]
	destinationStamps atomic.Bool // see [client.Conn.Stamps]

	mu struct { // a leaf lock
		sync.Mutex
		dialled map[Side]target
	}
}

// newAttempt fails if the link's owner may not have it run. Otherwise the caller must call end.
func newAttempt(ctx context.Context, s *Supervisor, j *job) (*Attempt, error) {
	owner, err := s.ownerOf(j.Plan)
	if err != nil {
		return nil, err
	}
	j.mu.Lock()
	j.mu.owner, j.mu.warning = &owner, ""
	j.mu.Unlock()
	lasting, cancel := context.WithCancel(s.patient)
	release := context.AfterFunc(ctx, func() { time.AfterFunc(closeGrace, cancel) })
	a := &Attempt{supervisor: s, job: j, owner: owner, lasting: lasting, end: func() { release(); cancel() }}
	a.mu.dialled = make(map[Side]target)
	return a, nil
}

// ownerOf returns the login of a link's owner, who must still be allowed to create the link. It may wait for a login service.
func (s *Supervisor) ownerOf(p *Plan) (access.Login, error) {
	login, err := s.cfg.Broker.Control().OwnerLogin(p.Owner, p.VHost, time.Now())
	if err == nil && !login.MaySetPolicies() {
		err = fmt.Errorf("its owner %q no longer has the policymaker tag", login.Name)
	}
	return login, err
}

// Link returns the link that makes the attempt.
func (a *Attempt) Link() Link { return a.job.Link }

// Meter returns the link's state and counters, which last from one attempt to the next.
func (a *Attempt) Meter() *forward.Meter { return &a.job.meter }

// Options returns the engine's options with the link's meter and delay.
func (a *Attempt) Options(mode spec.AckMode, prefetch int) forward.Options {
	return forward.Options{
		Ack: ackModes[mode], Prefetch: prefetch, Delay: a.job.ReconnectDelay, Meter: a.Meter(),
		Describe: amqp10.Describe, SetAside: a.setAsideRefused,
	}
}

var ackModes = map[spec.AckMode]forward.AckMode{spec.OnConfirm: forward.OnConfirm, spec.OnPublish: forward.OnPublish, spec.NoAck: forward.NoAck}

// Warn sets a cause that is shown while the link runs, for a fault that does not stop it. An empty text clears it, and so does a new attempt.
func (a *Attempt) Warn(text string) {
	a.job.mu.Lock()
	a.job.mu.warning = text
	a.job.mu.Unlock()
	if text != "" && a.job.log.noteWarning(text) {
		a.job.log.logger.Warn("bridge has a fault", "cause", text)
	}
}

// gapShownFor is how long a gap stays in a link's status.
const gapShownFor = 24 * time.Hour

// ReportGap tells operators why the link has missed messages for good.
func (a *Attempt) ReportGap(cause string) {
	a.job.log.logger.Warn("bridge has missed messages", "cause", cause)
	a.job.mu.Lock()
	defer a.job.mu.Unlock()
	a.job.mu.gap, a.job.mu.gapAt = cause, time.Now()
}

// SetBacklog reports how many messages wait at the source.
func (a *Attempt) SetBacklog(messages int64) {
	a.job.mu.Lock()
	defer a.job.mu.Unlock()
	a.job.mu.backlog = messages
}

// hostsStillAllowed reports whether the attempt could make its connections again.
func (a *Attempt) hostsStillAllowed() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	hosts := a.supervisor.hosts.Load()
	return !slices.ContainsFunc(slices.Collect(maps.Values(a.mu.dialled)), func(t target) bool { return !hosts.allows(t) })
}

// ownerStillAllowed reports whether the owner has the standing with which the attempt began. The front end sees to the permissions.
func (a *Attempt) ownerStillAllowed() bool {
	now, err := a.supervisor.ownerOf(a.job.Plan)
	return err == nil && now.MayAdminister() == a.owner.MayAdminister() && now.MayImpersonate() == a.owner.MayImpersonate()
}
