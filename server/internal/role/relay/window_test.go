package relay

import (
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"
)

// openStream returns both ends of a new stream.
func (p *nodePair) openStream(t *testing.T) (follower, leader *stream) {
	link, err := p.Connect(t.Context(), Leader{Name: "a"}, Client{Protocol: AMQP})
	check(t, err)
	return link.conn, (<-p.served).(*stream)
}

// writeUntilBlocked returns how much of data a stream takes.
func writeUntilBlocked(t *testing.T, s *stream, data []byte) int {
	s.SetWriteDeadline(time.Now().Add(time.Second))
	n, err := s.Write(data)
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("wrote %d bytes that nobody reads: %v", n, err)
	}
	return n
}

func TestBlockedClientsHoldLittleMemoryAndDelayNoOther(t *testing.T) {
	withNodePair(t, func(t *testing.T, p *nodePair) {
		const clients = 1000
		data, total, held := make([]byte, 2*maxWindow), 0, make(map[*stream]int)
		for range clients {
			follower, leader := p.openStream(t)
			held[leader] = writeUntilBlocked(t, follower, data)
			total += held[leader]
		}
		if total > 40<<20+clients*16<<10 {
			t.Errorf("%d blocked clients hold %d MiB", clients, total>>20)
		}

		follower, leader := p.openStream(t)
		began := time.Now()
		go follower.Write(data)
		if _, err := io.CopyN(io.Discard, leader, int64(len(data))); err != nil || time.Since(began) > 0 {
			t.Errorf("another client waited for %v: %v", time.Since(began), err)
		}

		for blocked, bytes := range held { // half of them leave, and half become idle
			if blocked.raw.StreamID()%4 == 1 {
				blocked.Close()
			} else if _, err := io.CopyN(io.Discard, blocked, int64(bytes)); err != nil {
				t.Fatal(err)
			}
		}
		time.Sleep(time.Second) // pause: fake time
		if n := writeUntilBlocked(t, follower, data); n < maxWindow-minReport {
			t.Errorf("the window has grown back to only %d bytes", n)
		}
	})
}

func TestABlockedWriteEndsAsOnASocket(t *testing.T) {
	for cause, test := range map[string]struct {
		end  func(follower, leader *stream)
		want error
	}{
		"close":      {func(_, leader *stream) { leader.Close() }, net.ErrClosed},
		"deadline":   {func(_, leader *stream) { leader.SetWriteDeadline(time.Now().Add(time.Second)) }, os.ErrDeadlineExceeded},
		"peer close": {func(follower, _ *stream) { follower.Close() }, net.ErrClosed},
		"cut":        {func(follower, _ *stream) { follower.cut() }, net.ErrClosed},
		"crash":      {func(follower, _ *stream) { follower.session.mux.Close() }, net.ErrClosed},
		"half-close": {func(follower, _ *stream) { follower.finish(); io.Copy(io.Discard, follower) }, nil},
	} {
		withNodePair(t, func(t *testing.T, p *nodePair) {
			follower, leader := p.openStream(t)
			go func() {
				synctest.Wait()
				test.end(follower, leader)
			}()
			if _, err := leader.Write(make([]byte, 2*maxWindow)); !errors.Is(err, test.want) {
				t.Errorf("%s: got %v", cause, err)
			}
		})
	}
}
