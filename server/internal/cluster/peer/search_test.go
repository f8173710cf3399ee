package peer

import (
	"context"
	"errors"
	"net"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

// nameServer gives one answer for all names, or stays silent while it has none.
type nameServer struct {
	answer  atomic.Pointer[string]
	lookups atomic.Int32
}

func (s *nameServer) resolve(ctx context.Context, _ string) ([]string, error) {
	s.lookups.Add(1)
	if ip := s.answer.Load(); ip != nil {
		return []string{*ip}, nil
	}
	<-ctx.Done()
	return nil, ctx.Err()
}

// named is a node a that has reached a node b by its host name.
type named struct {
	a, b   *node
	config Config // a's
	port   string // b's
	dns    nameServer
}

func startAt(t *testing.T, name, address string, peers ...Address) *node {
	return startWith(t, Config{Name: name, Peers: append(peers, Address{name, address}), Secrets: [][]byte{oldSecret}})
}

func startNamed(t *testing.T) *named {
	t.Parallel()
	n := &named{b: startAt(t, "b", "127.0.7.2:0")}
	_, n.port, _ = net.SplitHostPort(n.b.Addr().String())
	n.dns.answer.Store(new("127.0.7.2"))
	n.config = Config{
		Name: "a", Peers: []Address{{"a", "localhost:0"}, {"b", "b.test:" + n.port}}, Secrets: [][]byte{oldSecret},
		AddressFile: filepath.Join(t.TempDir(), "addresses"), resolve: n.dns.resolve,
	}
	n.a = startWith(t, n.config)
	check(t, n.dial(t))
	return n
}

func (n *named) dial(t *testing.T) error {
	_, err := n.a.Dial(t.Context(), "b", Raft)
	return err
}

func (n *named) dialUntilConnected(t *testing.T) {
	for began := time.Now(); n.dial(t) != nil; time.Sleep(50 * time.Millisecond) { // pause: as callers do between dials
		if time.Since(began) > longEnough {
			t.Fatal(n.dial(t))
		}
	}
}

func TestPeerIsReachedAndRefusesWithoutDNS(t *testing.T) {
	n := startNamed(t)
	n.dns.answer.Store(nil)
	check(t, n.dial(t))
	check(t, n.b.Close())
	for range 20 {
		if err := n.dial(t); !errors.Is(err, syscall.ECONNREFUSED) {
			t.Fatalf("got %v, want a refusal", err)
		}
	}
	if got := n.dns.lookups.Load(); got > 3 {
		t.Errorf("%d lookups", got)
	}
}

func TestNodeRestartsWithoutDNS(t *testing.T) {
	n := startNamed(t)
	n.dns.answer.Store(nil)
	check(t, n.a.Close())
	n.a = startWith(t, n.config)
	check(t, n.dial(t))
}

func TestMovedPeerIsFollowed(t *testing.T) {
	for name, occupy := range map[string]func(t *testing.T, old string){
		"the old address refuses":         func(*testing.T, string) {},
		"the old address is another node": func(t *testing.T, old string) { startAt(t, "c", old) },
		"the old address is silent": func(t *testing.T, old string) {
			silent, err := net.Listen("tcp", old)
			check(t, err)
			t.Cleanup(func() { silent.Close() })
		},
	} {
		t.Run(name, func(t *testing.T) {
			n := startNamed(t)
			check(t, n.b.Close())
			occupy(t, n.b.Addr().String())
			moved := startAt(t, "b", "127.0.7.3:"+n.port)
			n.dns.answer.Store(new("127.0.7.3"))
			n.dialUntilConnected(t)
			receive(t, moved.accepted)
		})
	}
}

func TestPeerIsFoundAtItsSourceAddressWithoutDNS(t *testing.T) {
	b := start(t, "b", nil, oldSecret)
	_, port, _ := net.SplitHostPort(b.Addr().String())
	a := startWith(t, Config{
		Name: "a", Peers: []Address{{"a", "127.0.0.1:0"}, {"b", "b.test:" + port}}, Secrets: [][]byte{oldSecret}, resolve: new(nameServer).resolve,
	})
	b.AddressBook().Learn("a", "a", a.Addr().String())
	_, err := b.Dial(t.Context(), "a", Raft)
	check(t, err)
	receive(t, a.accepted)
	_, err = a.Dial(t.Context(), "b", Raft)
	check(t, err)
}

func TestFailingLookupsBackOff(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, lookups := newHost("b.test:1", nil), 0
		for range 6000 {
			if _, begun := h.beginLookup(); begun {
				lookups++
				h.endLookup(nil, errors.New("no answer"))
			}
			time.Sleep(10 * time.Millisecond) // pause: in a bubble
		}
		if lookups < 10 || lookups > 20 {
			t.Errorf("%d lookups in a minute", lookups)
		}
	})
}
