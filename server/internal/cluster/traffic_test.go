package cluster_test

import (
	"net"
	"os"
	"strings"
	"testing"
	"time"
)

// meteredConn counts the bytes that a machine receives, and slows them down by its receiveTime.
type meteredConn struct {
	net.Conn
	of *machine
}

func (c meteredConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n >= 4<<10 { // not heartbeats and reports
		c.of.received.Add(int64(n))
		pass(time.Duration(c.of.receiveTime.Load() * int64(n)))
	}
	return n, err
}

func TestReturningFollowerIsSentEachEntryOnce(t *testing.T) {
	running(t, func(s *sim) {
		const count, size = 100, 12 << 10
		leader := s.leader()
		m := s.others(leader)[0]
		s.awaitEqual()
		m.kill()
		m.received.Store(0)
		m.receiveTime.Store(int64(time.Microsecond))
		for i := range count {
			if i == count/2 {
				m.start()
			}
			if i >= count/2 && i%10 == 0 { // its answers are late, so raft repeats its probes
				m.silence(150 * time.Millisecond)
			}
			leader.send(strings.Repeat("x", size))
			pass(20 * time.Millisecond)
		}
		s.awaitEqual()
		if got := m.received.Load(); got > count*size*5/4 {
			t.Errorf("%d bytes were sent for %d", got, count*size)
		}
	})
}

func TestRunningNodeFetchesARemovedFileOnceWithoutASpareVoter(t *testing.T) {
	running(t, func(s *sim) {
		leader := s.leader()
		leader.sendBacklog()
		want, m := s.contents(), s.others(leader)[0]
		s.others(leader)[1].kill()
		path, _ := m.linkOf("order 9 ")
		m.received.Store(0)
		s.must(os.Remove(path))
		s.awaitLogged("was repaired")
		info, err := os.Stat(path)
		s.must(err)
		if got := m.received.Load(); got > info.Size() {
			t.Errorf("%d bytes were fetched for a file of %d", got, info.Size())
		}
		pass(2 * time.Second)
		m.verify()
		s.leader().send("later")
		s.wantContents(append(want, "later")...)
	})
}
