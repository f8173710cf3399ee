package locktime

import (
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
