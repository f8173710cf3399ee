package forward

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"sync"
	"time"
)

// grace is how long messages on their way may take to be confirmed when a link stops, and then to be acknowledged.
const grace = 2 * time.Second

// Run forwards messages until the source or a hook fails, or ctx ends. It returns nil at the meter's limit, and after [ErrDone]. It
// tries the destination again by itself. When ctx ends, messages on their way get a moment to be confirmed and acknowledged.
//
// A source may give up while the destination refuses messages, for example at its consumer timeout. Consuming again would then cost
// each message one more delivery, again and again. So Run goes on trying the oldest message alone, and returns once that is taken.
func Run(ctx context.Context, source OpenSource, destination OpenDestination, options Options) error {
	p := newPump(ctx, options)
	defer p.stop(nil)

	// The connections outlast the pump's context by the grace.
	sourceLife, endSource := context.WithCancel(context.WithoutCancel(ctx))
	defer endSource()
	destinationLife, endDestination := context.WithCancel(sourceLife)
	defer endDestination()

	var running sync.WaitGroup
	finished := make(chan struct{})
	running.Go(p.guarded(func() { p.deliver(destinationLife, destination) }))
	running.Go(p.guarded(func() { p.consume(sourceLife, source) }))
	go func() {
		running.Wait()
		close(finished)
	}()

	<-p.ctx.Done()
	defer time.AfterFunc(grace, endDestination).Stop()
	defer time.AfterFunc(2*grace, endSource).Stop()
	err := p.await(finished)
	p.meter.update(func(s *Status) { s.Pending, s.PendingBytes, s.Blocked = 0, 0, false })
	if err != ErrDone {
		return err
	}
	return nil
}

// await waits for the goroutines of a pump that has stopped, and returns its result. After a panic the wait is limited, as the pump's lock
// may never be released.
func (p *pump) await(finished <-chan struct{}) error {
	select {
	case err := <-p.crashed:
		select {
		case <-finished:
		case <-time.After(3 * grace):
		}
		return err
	case <-finished:
	}
	select {
	case err := <-p.crashed:
		return err
	default:
		return context.Cause(p.ctx)
	}
}

// pump is the state of one Run. Messages are numbered from 0 in the order of their arrival.
//
// Three goroutines work on it. One receives, one sends, and one acknowledges; each has a channel that wakes it.
type pump struct {
	options Options
	meter   *Meter
	ctx     context.Context // ends when nothing more is to be sent; its cause is the result of Run
	stop    context.CancelCauseFunc

	connected chan struct{} // closed when the destination is first open
	delivered chan struct{} // closed when no message can be confirmed any more
	abandoned chan struct{} // closed when the source is lost but the pump goes on
	crashed   chan error    // has room for the first panic

	mayReceive, maySend, mayAck signal

	mu struct { // taken before the meter's
		sync.Mutex
		held     backlog
		prepared uint64 // the messages before this one have passed Options.Prepare
		sending  *slot  // in use by Destination.Send, which may outlast the confirm
		end      uint64 // the pump stops once the messages before this one are released
		result   error  // of Run when end is reached
		lost     bool   // the source has failed

		consuming bool  // the source has been opened
		down      error // why there is no destination
		blocked   error // why the destination takes nothing
		trouble   error // the last refusal or lost connection, until messages flow again

		detour       detour
		newestTaken  uint64 // number of the latest message that the destination has taken
		largestTaken int    // and the length of the longest
		suspects     uint64 // one of the messages before this one has made the destination close a connection
	}
}

func newPump(ctx context.Context, options Options) *pump {
	options.Prefetch = cmp.Or(max(options.Prefetch, 0), DefaultPrefetch)
	options.Bytes = cmp.Or(max(options.Bytes, 0), DefaultBytes)
	options.Delay = cmp.Or(max(options.Delay, 0), DefaultDelay)
	p := &pump{
		options: options, meter: cmp.Or(options.Meter, new(Meter)),
		connected: make(chan struct{}), delivered: make(chan struct{}), abandoned: make(chan struct{}), crashed: make(chan error, 1),
		mayReceive: make(signal, 1), maySend: make(signal, 1), mayAck: make(signal, 1),
	}
	p.ctx, p.stop = context.WithCancelCause(ctx)
	p.mu.held = newBacklog(options.Prefetch, options.Bytes)
	p.mu.end = math.MaxUint64
	return p
}

// open calls an opener with a context that ends with life, and also if the pump stops before the opener returns.
func open[End any](p *pump, life context.Context, opener func(context.Context) (End, error)) (End, context.CancelFunc, error) {
	ctx, hangUp := context.WithCancel(life)
	unhook := context.AfterFunc(p.ctx, hangUp)
	end, err := opener(ctx)
	unhook()
	return end, hangUp, err
}

// reportLocked tells the meter the state and its cause.
func (p *pump) reportLocked() {
	state, cause := Stalled, cmp.Or(p.mu.blocked, p.mu.trouble)
	switch {
	case p.mu.down != nil:
		state, cause = Down, p.mu.down
	case cause == nil && (!p.mu.consuming || p.mu.lost):
		return // the cause of the last failure stays until both ends work
	case cause == nil:
		state = Running
	}
	if cause != nil && p.mu.lost {
		cause = fmt.Errorf("%w; %w", cause, p.mu.result)
	}
	p.meter.update(func(s *Status) { s.Blocked = p.mu.blocked != nil })
	p.meter.Report(state, cause)
}

// signal wakes one goroutine. It has room for one call, so none is missed.
type signal chan struct{}

func (s signal) wake() {
	select {
	case s <- struct{}{}:
	default:
	}
}
