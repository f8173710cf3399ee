package forward

import (
	"cmp"
	"context"
	"errors"
	"time"
)

// firstPause is how long a link waits after its first failure. Each further failure doubles the pause.
const firstPause = 100 * time.Millisecond

// Retry calls attempt until it returns nil or an error marked by [Final], or until ctx ends. It reports each failure to the meter, and
// then pauses for longer each time, up to delay (0 is [DefaultDelay]).
func Retry(ctx context.Context, meter *Meter, delay time.Duration, attempt func(ctx context.Context) error) error {
	pauses := backoff{first: firstPause, longest: cmp.Or(delay, DefaultDelay)}
	for {
		began := time.Now()
		err := attempt(ctx)
		if err == nil {
			return nil
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		meter.fail(err)
		if isFinal(err) {
			return err
		}
		if time.Since(began) > pauses.longest {
			pauses.reset()
		}
		if !pauses.wait(ctx) {
			return context.Cause(ctx)
		}
	}
}

// Final marks an error after which neither [Run] nor [Retry] tries again.
func Final(err error) error { return final{err} }

type final struct{ error }

func (f final) Unwrap() error { return f.error }

func isFinal(err error) bool {
	_, is := errors.AsType[final](err)
	return is
}

// backoff is a series of growing pauses.
type backoff struct{ first, last, longest time.Duration }

func (b *backoff) reset() { b.last = 0 }

// wait makes the next pause, and reports whether ctx has outlasted it.
func (b *backoff) wait(ctx context.Context) bool {
	b.last = min(max(2*b.last, b.first), b.longest)
	select {
	case <-time.After(b.last):
		return true
	case <-ctx.Done():
		return false
	}
}
