package wal

import (
	"errors"
	"syscall"
	"testing"
	"testing/synctest"
)

// The test plays the preallocator. A recycled file or another append may clear its error before the waiting append runs.
func TestLargeAppendAsksAgainAfterAFailureThatItMissed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const large = 2 << 20
		l := &Log{cfg: Config{SegmentSize: large / 2}, wakePreallocator: make(chan struct{}, 1)}
		sp, result := &l.spares, make(chan error, 1)
		sp.init(l)
		go func() {
			l.mu.Lock()
			defer l.mu.Unlock()
			result <- sp.awaitLocked(large, 0)
		}()
		for _, seen := range []error{nil, syscall.ENOSPC} {
			synctest.Wait()
			l.mu.Lock()
			if sp.wanted != large {
				t.Errorf("an append waits for %d bytes, but %d are requested", large, sp.wanted)
			}
			sp.err, sp.wanted = seen, 0
			sp.signalRoomLocked()
			l.mu.Unlock()
		}
		if err := <-result; !errors.Is(err, ErrFull) {
			t.Errorf("got %v, want ErrFull", err)
		}
	})
}
