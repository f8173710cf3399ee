package locktime

import (
	"runtime"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

func TestSamplesAddUpToTheTimeHeld(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, want := Mutex{Account: new(Account)}, time.Duration(0)
		for i := range 4 * sampled {
			hold := time.Duration(i%4) * time.Millisecond
			m.Lock()
			time.Sleep(hold)
			m.Unlock()
			time.Sleep(time.Second)
			want += hold
		}
		if held, waited := m.Account.Times(); held != want || waited != 0 {
			t.Errorf("held %v and waited %v, want %v and 0", held, waited, want)
		}
	})
}

func TestAMutexWithoutAnAccountExcludes(t *testing.T) {
	var m Mutex
	var users sync.WaitGroup
	uses := 0
	for range 2 * sampled {
		users.Go(func() {
			m.Lock()
			defer m.Unlock()
			before := uses
			runtime.Gosched() // so that the others wait
			uses = before + 1
		})
	}
	users.Wait()
	if uses != 2*sampled {
		t.Errorf("counted %d uses, want %d", uses, 2*sampled)
	}
}
