package broker

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// slowSender counts its writes.
type slowSender struct {
	write  func()
	writes atomic.Int32
}

func (s *slowSender) SendLater() {}

func (s *slowSender) SendNow(bool) {
	s.write()
	s.writes.Add(1)
}

func TestTheSyncerWritesOnlyAFewConfirmsItself(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f confirmer
		for _, n := range []int{1, inlineConfirms, inlineConfirms + 1, 1001, 1} {
			var all []Sender
			for range n {
				all = append(all, &slowSender{write: func() { time.Sleep(time.Second) }})
			}
			start := time.Now()
			f.send(all)
			if waited := time.Since(start) > 0; waited != (n <= inlineConfirms) {
				t.Errorf("%d connections: the syncer waited for %v", n, time.Since(start))
			}
			f.send(all) // while the workers are busy
			time.Sleep(time.Hour)
			for i, s := range all {
				if writes := s.(*slowSender).writes.Load(); writes != 2 {
					t.Fatalf("connection %d of %d has %d writes, want 2", i, n, writes)
				}
			}
		}
	})
}
