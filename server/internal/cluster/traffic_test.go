package cluster_test

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/server/internal/rigs/simtest"
)

func TestReturningFollowerIsSentEachEntryOnce(t *testing.T) {
	simtest.Running(t, func(s *simtest.Sim) {
		const count, size = 100, 12 << 10
		leader := s.Leader()
		m := s.Others(leader)[0]
		s.AwaitEqual()
		m.Kill()
		m.Received.Store(0)
		m.ReceiveTime.Store(int64(time.Microsecond))
		for i := range count {
			if i == count/2 {
				m.Start()
			}
			if i >= count/2 && i%10 == 0 { // its answers are late, so raft repeats its probes
				m.Silence(150 * time.Millisecond)
			}
			leader.Send(strings.Repeat("x", size))
			simtest.Pass(20 * time.Millisecond)
		}
		s.AwaitEqual()
		if got := m.Received.Load(); got > count*size*5/4 {
			t.Errorf("%d bytes were sent for %d", got, count*size)
		}
	})
}

func TestRunningNodeFetchesARemovedFileOnceWithoutASpareVoter(t *testing.T) {
	simtest.Running(t, func(s *simtest.Sim) {
		leader := s.Leader()
		sendBacklog(leader)
		want, m := s.Contents(), s.Others(leader)[0]
		s.Others(leader)[1].Kill()
		path, _ := linkOf(m, "order 9 ")
		m.Received.Store(0)
		s.Must(os.Remove(path))
		s.AwaitLogged("was repaired")
		info, err := os.Stat(path)
		s.Must(err)
		if got := m.Received.Load(); got > info.Size() {
			t.Errorf("%d bytes were fetched for a file of %d", got, info.Size())
		}
		simtest.Pass(2 * time.Second)
		m.Verify()
		s.Leader().Send("later")
		s.WantContents(append(want, "later")...)
	})
}
