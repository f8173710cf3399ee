package relay

import (
	"io"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
)

// knownLeader is a node's view of who leads.
type knownLeader struct {
	mu      sync.Mutex
	name    string
	changed chan struct{}
}

func (k *knownLeader) current() (string, <-chan struct{}) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.name, k.changed
}

// set changes the view, and lets time pass.
func (k *knownLeader) set(name string, lasts time.Duration) {
	k.mu.Lock()
	close(k.changed)
	k.name, k.changed = name, make(chan struct{})
	k.mu.Unlock()
	time.Sleep(lasts) // pause: fake time
}

// watchClose returns a function that reports whether the other end has closed a connection.
func watchClose(conn net.Conn) (isClosed func() bool) {
	closed := make(chan struct{})
	go func() {
		io.Copy(io.Discard, conn)
		close(closed)
	}()
	return func() bool {
		synctest.Wait()
		return chans.Closed(closed)
	}
}

func TestClientsOutlastShortCutsButNotAnotherLeaderOrALongCut(t *testing.T) {
	for name, end := range map[string]func(*knownLeader){
		"another leader": func(k *knownLeader) { k.set("", time.Second); k.set("b", time.Second) },
		"a long cut":     func(k *knownLeader) { k.set("", leaderlessTimeout+time.Second) },
	} {
		t.Run(name, func(t *testing.T) {
			withNodePair(t, func(t *testing.T, p *nodePair) {
				known := &knownLeader{name: "a", changed: make(chan struct{})}
				link, err := p.Connect(t.Context(), Leader{Name: "a", Changed: known.changed, Current: known.current}, Client{Protocol: AMQP})
				check(t, err)
				client, accepted := net.Pipe()
				go link.Copy(accepted)
				<-p.served
				isClosed := watchClose(client)
				for range 3 {
					known.set("", 10*time.Second)
					known.set("a", time.Second)
				}
				if isClosed() {
					t.Error("a short cut has closed the client")
				}
				end(known)
				if !isClosed() {
					t.Error("the client is still connected")
				}
			})
		})
	}
}

func TestLeaderGivesUpTheClientsOfAFrozenNodeAfterAMinute(t *testing.T) {
	withNodePair(t, func(t *testing.T, p *nodePair) {
		client, atLeader := p.connect(t)
		isClosed, isReleased := watchClose(client), watchClose(atLeader)
		time.Sleep(10 * time.Minute) // pause: fake time, in which the node is only idle
		p.wires[1].mute.Store(true)
		time.Sleep(45 * time.Second) // pause: fake time
		if isReleased() {
			t.Error("the client was given up too early")
		}
		time.Sleep(16 * time.Second) // pause: fake time
		if !isReleased() || !atLeader.(*stream).Interrupted() || !isClosed() {
			t.Errorf("released: %v; closed: %v; want both, and no failure of the client", isReleased(), isClosed())
		}
		p.wires[1].mute.Store(false)
		p.connect(t)
	})
}
