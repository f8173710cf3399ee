package state

import (
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
)

func TestLongRoutingsLeaveProcessorsFree(t *testing.T) { // TOPIC-05
	synctest.Test(t, func(t *testing.T) {
		s, processors := New(Config{}), runtime.GOMAXPROCS(0)
		var running atomic.Int64
		var all sync.WaitGroup
		finish := make(chan struct{})
		ask := func(route func(*Inquiry)) {
			var i Inquiry
			i.Init()
			_ = i.Ask(newHost(s, 1, "/"), func() error { route(&i); return nil })
		}
		for range 2 * processors {
			all.Go(func() {
				ask(func(i *Inquiry) {
					i.Message.Pause()
					running.Add(1)
					<-finish
					i.Message.Pause()
				})
			})
		}
		synctest.Wait()
		if n := int(running.Load()); n != max(processors/2, 1) {
			t.Errorf("%d long routings run on %d processors", n, processors)
		}
		ask(func(*Inquiry) {}) // a short one waits for none of them
		close(finish)
		all.Wait()
	})
}
