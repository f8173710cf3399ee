package bucket

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"math/rand/v2"
	"sync"
	"syscall"
	"time"
)

const (
	// patience is how long a read is repeated. S3 may throttle for minutes while it scales, and a self-hosted store may be restarting.
	patience     = 30 * time.Minute
	longestPause = 15 * time.Second
	warnInterval = time.Minute
)

// busy marks the answer of a store that asks to be called again later.
type busy struct{ error }

func (e busy) Unwrap() error { return e.error }

// outage marks an error that a wrong address causes just as well as a store that is down.
type outage struct{ error }

func (e outage) Unwrap() error { return e.error }

// mayPass reports whether the same request may succeed later. The system's errors are those of a file server that is restarting.
func mayPass(err error) bool {
	return errors.As(err, new(busy)) || errors.As(err, new(outage)) ||
		errors.Is(err, syscall.ESTALE) || errors.Is(err, syscall.ETIMEDOUT) || errors.Is(err, syscall.EHOSTDOWN)
}

// Patient returns a bucket whose reads wait while the store is busy or down. If the store has never answered, they fail at once, because
// the address may be wrong. warn reports the waiting, at most once a minute.
func Patient(b Bucket, warn func(format string, args ...any)) Bucket {
	return &patient{Bucket: b, warn: warn}
}

type patient struct {
	Bucket
	warn func(format string, args ...any)
	mu   struct {
		sync.Mutex
		answered bool      // the store has answered a request
		warned   time.Time // of the last warning
	}
}

func (p *patient) Get(ctx context.Context, name string) (data []byte, err error) {
	err = p.repeat(ctx, func() (err error) {
		data, err = p.Bucket.Get(ctx, name)
		return err
	})
	return data, err
}

func (p *patient) Folders(ctx context.Context, prefix string) (folders []string, err error) {
	err = p.repeat(ctx, func() (err error) {
		folders, err = p.Bucket.Folders(ctx, prefix)
		return err
	})
	return folders, err
}

// List continues a broken listing after its last object.
func (p *patient) List(ctx context.Context, prefix, after string) iter.Seq2[Object, error] {
	return func(yield func(Object, error) bool) {
		last := after
		err := p.repeat(ctx, func() error {
			for object, err := range p.Bucket.List(ctx, prefix, last) {
				if err != nil || !yield(object, nil) {
					return err
				}
				last = object.Name
			}
			return nil
		})
		if err != nil {
			yield(Object{}, err)
		}
	}
}

func (p *patient) repeat(ctx context.Context, read func() error) error {
	start := time.Now()
	for pause := time.Second; ; pause = min(2*pause, longestPause) {
		err := read()
		if !p.shouldWait(err) {
			return err
		}
		if time.Since(start) >= patience {
			return fmt.Errorf("%w; gave up after %.0f minutes", err, patience.Minutes())
		}
		if err := sleep(ctx, pause/2+rand.N(pause/2)); err != nil {
			return err
		}
	}
}

// shouldWait notes the result of a read, and reports whether to repeat it.
func (p *patient) shouldWait(err error) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.answered = p.mu.answered || err == nil || errors.As(err, new(busy))
	if !p.mu.answered || !mayPass(err) {
		return false
	}
	if time.Since(p.mu.warned) >= warnInterval {
		p.mu.warned = time.Now()
		p.warn("%v; retrying for up to %.0f minutes", err, patience.Minutes())
	}
	return true
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
