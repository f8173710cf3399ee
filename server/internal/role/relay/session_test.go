package relay

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace-mq/millrace/server/internal/frontend"
)

// wire is one direction between two nodes.
type wire struct {
	writes     atomic.Int32
	dropsLarge atomic.Bool
	mute       atomic.Bool // like a frozen process
}

// wiredConn writes to a wire.
type wiredConn struct {
	net.Conn
	*wire
}

func (c wiredConn) Write(p []byte) (int, error) {
	const jumboFrame = 9000
	c.writes.Add(1)
	if len(p) > jumboFrame && c.dropsLarge.Load() || c.mute.Load() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

// nodePair is a relay and its leader, in memory.
type nodePair struct {
	*Relay
	unread         Unread
	stoppable      atomic.Pointer[stream] // the client that the host can stop
	wires          [2]wire
	dials          atomic.Int32
	served         chan frontend.Multiplexed
	changed, acked chan struct{}
}

// withNodePair runs a test in fake time.
func withNodePair(t *testing.T, test func(*testing.T, *nodePair)) {
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(time.Minute) }) // pause: fake time, for the links to end
		p := &nodePair{served: make(chan frontend.Multiplexed), changed: make(chan struct{}), acked: make(chan struct{})}
		host := Host{Unread: &p.unread, AwaitAcks: func(context.Context) { <-p.acked }, StopInterrupted: p.stop, Serve: func(conn net.Conn) {
			ReadPreamble(conn)
			Welcome(conn)
			p.served <- conn.(frontend.Multiplexed)
		}}
		p.Relay = newRelay(t, func(context.Context, string) (net.Conn, error) {
			p.dials.Add(1)
			near, far := net.Pipe()
			go host.ServeShared(wiredConn{far, &p.wires[0]})
			return wiredConn{near, &p.wires[1]}, nil
		})
		test(t, p)
	})
}

func (p *nodePair) stop() {
	if s := p.stoppable.Load(); s != nil {
		s.Close()
	}
}

func (p *nodePair) connect(t *testing.T) (client net.Conn, leader frontend.Multiplexed) {
	link, err := p.Connect(t.Context(), Leader{Name: "a", Changed: p.changed}, Client{Protocol: AMQP})
	check(t, err)
	client, accepted := net.Pipe()
	go link.Copy(accepted)
	return client, <-p.served
}

func TestClientsShareAConnectionAndASlowOneHoldsUpNoOther(t *testing.T) {
	withNodePair(t, func(t *testing.T, p *nodePair) {
		slow, slowAtLeader := p.connect(t)
		fill(t, slow)
		fill(t, slowAtLeader)
		for range 1100 { // more than yamux allows by default
			p.connect(t)
		}
		client, leader := p.connect(t)
		sent := make([]byte, 3<<20)
		rand.Read(sent)
		go func() {
			leader.Write(sent)
			leader.Close()
		}()
		got, err := io.ReadAll(client)
		check(t, errors.Join(err, p.Check(t.Context(), "a")))
		if !bytes.Equal(got, sent) || p.dials.Load() != 1 {
			t.Errorf("got %d of %d bytes, over %d connections", len(got), len(sent), p.dials.Load())
		}
	})
}

func TestAStreamKeepsFlowingWhileItsReaderIsWoken(t *testing.T) {
	withNodePair(t, func(t *testing.T, p *nodePair) {
		client, leader := p.connect(t)
		const size = 20 << 20 // more than yamux's window
		go client.Write(make([]byte, size))
		buf := make([]byte, 32<<10)
		for total := 0; total < size; {
			leader.SetReadDeadline(time.Time{})
			go leader.SetReadDeadline(longAgo)
			n, err := leader.Read(buf)
			if total += n; !errors.Is(err, os.ErrDeadlineExceeded) {
				check(t, err)
			}
			synctest.Wait()
		}
	})
}

func TestALeaderThatDoesNotReadLearnsWhoEndedAStream(t *testing.T) {
	for cause, end := range map[string]func(*nodePair, net.Conn){
		"client":      func(_ *nodePair, client net.Conn) { client.Close() },
		"crash":       func(p *nodePair, _ net.Conn) { p.Close() },
		"lost leader": func(p *nodePair, _ net.Conn) { close(p.changed) },
	} {
		withNodePair(t, func(t *testing.T, p *nodePair) {
			client, leader := p.connect(t)
			client.Write([]byte("unread"))
			end(p, client)
			time.Sleep(time.Second) // pause: fake time
			if !leader.HungUp() || leader.Interrupted() != (cause != "client") {
				t.Errorf("%s: hung up %v, interrupted %v", cause, leader.HungUp(), leader.Interrupted())
			}
		})
	}
}

func TestAnUnreachableLeaderIsDialedLessAndLessOften(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		refused, dials := errors.New("refused"), 0
		r := newRelay(t, func(context.Context, string) (net.Conn, error) { dials++; return nil, refused })
		for range 1000 {
			if err := r.Check(t.Context(), "a"); !errors.Is(err, refused) {
				t.Fatalf("got %v", err)
			}
			time.Sleep(10 * time.Millisecond) // pause: fake time
		}
		if dials < 10 || dials > 20 {
			t.Errorf("%d dials in 10 s", dials)
		}
	})
}

func TestADrainWaitsForAcksAndThenForTheClose(t *testing.T) {
	withNodePair(t, func(t *testing.T, p *nodePair) {
		_, leader := p.connect(t)
		const job = 5 * time.Second
		time.AfterFunc(job, func() {
			if !leader.Draining() || leader.Interrupted() {
				t.Error("the client is not draining during its job")
			}
			close(p.acked)
			synctest.Wait()
			leader.Close()
		})
		began := time.Now()
		p.Drain(time.Minute)
		if time.Since(began) != job || !leader.Interrupted() {
			t.Errorf("drained after %v, interrupted %v", time.Since(began), leader.Interrupted())
		}
	})
}

func TestUnreadInputIsMeasuredUntilItIsRead(t *testing.T) {
	withNodePair(t, func(t *testing.T, p *nodePair) {
		const size, preamble = 200_000, 1000
		client, leader := p.connect(t)
		client.Write(make([]byte, size))
		synctest.Wait()
		if got := p.unread.Memory(); got < 2*(size-preamble) || got > 2*size {
			t.Errorf("%d unread bytes take %d", size, got)
		}
		_, err := io.CopyN(io.Discard, leader, size)
		if got := p.unread.Memory(); got != 0 || err != nil {
			t.Errorf("after reading: %d, %v", got, err)
		}
	})
}

func TestADrainClosesAClientThatReachesTheBrokerLate(t *testing.T) {
	withNodePair(t, func(t *testing.T, p *nodePair) {
		_, leader := p.connect(t)
		close(p.acked)
		time.AfterFunc(time.Second, func() { p.stoppable.Store(leader.(*stream)) })
		began := time.Now()
		p.Drain(time.Minute)
		if time.Since(began) > 2*time.Second {
			t.Errorf("drained after %v", time.Since(began))
		}
	})
}

func TestAStormOfClientsIsNotLimitedByTheBacklog(t *testing.T) {
	withNodePair(t, func(t *testing.T, p *nodePair) {
		const atOnce, rounds = 1000, 2
		var clients sync.WaitGroup
		for range atOnce {
			clients.Go(func() {
				for range rounds {
					if _, err := p.Connect(t.Context(), Leader{Name: "a"}, Client{Protocol: MQTT}); err != nil {
						t.Error(err)
						return
					}
					<-p.served
				}
			})
		}
		clients.Wait()
		if p.dials.Load() != 1 {
			t.Errorf("%d connections", p.dials.Load())
		}
	})
}

func TestACheckTakesOneWriteEachWayAndFindsDroppedLargePackets(t *testing.T) {
	for way := range 2 {
		withNodePair(t, func(t *testing.T, p *nodePair) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			for range 2 { // the first also connects
				p.wires[way].writes.Store(0)
				check(t, p.Check(ctx, "a"))
				time.Sleep(time.Second) // pause: fake time
			}
			if writes := p.wires[way].writes.Load(); writes != 1 {
				t.Errorf("a check took %d writes", writes)
			}
			p.wires[way].dropsLarge.Store(true)
			if p.Check(ctx, "a") == nil {
				t.Error("the check passes without large packets")
			}
		})
	}
}

func TestAResetByTheLeaderFailsTheNextWriteOfTheClient(t *testing.T) {
	client, accepted := socketPair(t)
	accepted.SetReadDeadline(time.Now().Add(time.Minute)) // fake time stands still while a socket is read
	withNodePair(t, func(t *testing.T, p *nodePair) {
		link, err := p.Connect(t.Context(), Leader{Name: "a", Changed: p.changed}, Client{Protocol: AMQP})
		check(t, err)
		leader := <-p.served
		leader.Write([]byte("close"))
		leader.Reset()
		synctest.Wait()
		link.Copy(accepted)
	})
	if got, _ := io.ReadAll(client); string(got) != "close" {
		t.Errorf("the client read %q", got)
	}
	if _, err := client.Write([]byte("publish")); err == nil {
		t.Error("the client could write after the reset")
	}
}
