package chans

import (
	"context"
	"time"
)

// Signal sends on a channel of capacity 1, unless a signal is already pending.
func Signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Closed reports whether a channel is closed. Nothing may be sent on that channel.
func Closed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// Await waits until c has a value or is closed. It reports false if ctx ends first.
func Await[T any](ctx context.Context, c <-chan T) bool {
	select {
	case <-c:
		return true
	case <-ctx.Done():
		return false
	}
}

// Sleep waits for d. It reports false if ctx ends first.
func Sleep(ctx context.Context, d time.Duration) bool { return Await(ctx, time.After(d)) }

// Woken waits for a signal on wake. It returns false if stop is closed first.
func Woken(wake, stop <-chan struct{}) bool {
	select {
	case <-wake:
		return true
	case <-stop:
		return false
	}
}

// Until returns a context that also ends when stop is closed.
func Until(parent context.Context, stop <-chan struct{}) (ctx context.Context, cancel context.CancelFunc) {
	ctx, cancel = context.WithCancel(parent)
	go func() {
		select {
		case <-stop:
			cancel()
		case <-ctx.Done():
		}
	}()
	return ctx, cancel
}
