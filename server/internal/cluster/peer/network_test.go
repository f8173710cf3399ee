package peer

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/transport"
)

// longEnough limits every wait. It is far more than a busy machine needs.
const longEnough = time.Minute

var oldSecret, newSecret = []byte(NewSecret()), []byte(NewSecret())

type accepted struct {
	from    string
	service Service
	conn    net.Conn
}

// node is a network that keeps its connections and its warnings for the test.
type node struct {
	*Network
	accepted chan accepted
	warnings chan string
}

func (n *node) Write(line []byte) (int, error) {
	n.warnings <- string(line)
	return len(line), nil
}

func start(t testing.TB, name string, peers []Address, secrets ...[]byte) *node {
	t.Helper()
	return startWith(t, Config{Name: name, Peers: append(peers, Address{name, "127.0.0.1:0"}), Secrets: secrets})
}

func startWith(t testing.TB, config Config) *node {
	t.Helper()
	n := &node{accepted: make(chan accepted, 16), warnings: make(chan string, 1024)}
	var err error
	config.Logger = slog.New(slog.NewTextHandler(n, nil))
	n.Network, err = Listen(config)
	check(t, err)
	var serving sync.WaitGroup
	serving.Go(func() {
		n.Serve(func(from string, service Service, conn net.Conn) { n.accepted <- accepted{from, service, conn} })
	})
	t.Cleanup(func() {
		check(t, n.Close())
		serving.Wait()
	})
	return n
}

// as returns a list of peers that has n under a name.
func (n *node) as(name string) []Address { return []Address{{name, n.Addr().String()}} }

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func receive[T any](t testing.TB, from <-chan T) T {
	t.Helper()
	select {
	case v := <-from:
		return v
	case <-time.After(longEnough):
		t.Fatal("nothing arrived")
		panic("unreachable")
	}
}

func (n *node) expectWarning(t *testing.T, text string) {
	t.Helper()
	if line := receive(t, n.warnings); !strings.Contains(line, text) {
		t.Errorf("node %s logged %q, want %q", n.name, line, text)
	}
}

// pair returns both ends of a connection.
func pair(t testing.TB, service Service) (dialed, served *conn) {
	b := start(t, "b", nil, oldSecret)
	a := start(t, "a", b.as("b"), oldSecret)
	_, err := a.Dial(t.Context(), "b", service)
	check(t, err)
	receive(t, b.accepted)
	return a.connections()[0], b.connections()[0]
}

func TestAcceptorLearnsNameAndServiceOfAnUnlistedNode(t *testing.T) {
	b := start(t, "b", nil, oldSecret)
	a := start(t, "a", b.as("b"), oldSecret)
	for _, service := range []Service{Raft, Clients, HTTP} {
		_, err := a.Dial(t.Context(), "b", service)
		check(t, err)
		if got := receive(t, b.accepted); got.from != "a" || got.service != service {
			t.Errorf("accepted %s from %s, want %s from a", got.service, got.from, service)
		} else if _, bare := got.conn.(*transport.TLS); bare != (service == HTTP) {
			t.Errorf("service %s got a %T", service, got.conn)
		}
	}
}

func TestBytesArriveInBothDirectionsUntilCloseWrite(t *testing.T) {
	dialed, served := pair(t, Raft)
	var writers sync.WaitGroup
	defer writers.Wait()
	sent := make([]byte, 3<<20)
	rand.Read(sent)
	writers.Go(func() {
		rest := sent
		for _, size := range []int{1, 16 << 10, 16<<10 + 1, 1 << 20, 0, 100, len(sent)} {
			n, err := dialed.Write(rest[:min(size, len(rest))])
			if err != nil {
				t.Error(err)
			}
			rest = rest[n:]
		}
		dialed.CloseWrite()
	})
	writers.Go(func() {
		if _, err := io.CopyBuffer(served, served, make([]byte, 1<<20)); err != nil {
			t.Error(err)
		}
		served.Close()
	})
	if echoed, err := io.ReadAll(dialed); err != nil || !bytes.Equal(echoed, sent) {
		t.Errorf("got %d of %d bytes back, or other bytes: %v", len(echoed), len(sent), err)
	}
}

func TestReadGoesOnAfterItsDeadline(t *testing.T) {
	dialed, served := pair(t, Raft)
	buf := make([]byte, 8)
	check(t, served.SetReadDeadline(time.Now().Add(time.Millisecond)))
	if _, err := served.Read(buf); !errors.Is(err, os.ErrDeadlineExceeded) || !err.(net.Error).Timeout() {
		t.Fatalf("got %v, want a timeout", err)
	}
	check(t, served.SetReadDeadline(time.Time{}))
	_, err := dialed.Write([]byte("late"))
	check(t, err)
	if n, err := served.Read(buf); string(buf[:n]) != "late" {
		t.Errorf("read %q, %v", buf[:n], err)
	}
}

// flood writes until that fails.
func flood(c net.Conn) <-chan error {
	failed := make(chan error, 1)
	go func() {
		for buf := make([]byte, 1<<20); ; {
			if _, err := c.Write(buf); err != nil {
				failed <- err
				return
			}
		}
	}()
	return failed
}

func awaitRead(c net.Conn) <-chan error {
	failed := make(chan error, 1)
	go func() {
		_, err := c.Read(make([]byte, 1))
		failed <- err
	}()
	return failed
}

func TestCloseInterruptsReadAndWrite(t *testing.T) {
	dialed, served := pair(t, Raft)
	reading, writing := awaitRead(dialed), flood(dialed)
	check(t, receive(t, awaitRead(served)))
	check(t, dialed.Close())
	for _, failed := range []<-chan error{reading, writing} {
		if err := receive(t, failed); !errors.Is(err, net.ErrClosed) {
			t.Errorf("got %v, want net.ErrClosed", err)
		}
	}
}

func TestClosedNetworkHasNoConnections(t *testing.T) {
	dialed, served := pair(t, Raft)
	check(t, dialed.network.Close())
	if err := receive(t, awaitRead(served)); err != io.EOF {
		t.Errorf("the other node read %v, want EOF", err)
	}
	if _, err := dialed.network.Dial(t.Context(), "b", Raft); !errors.Is(err, net.ErrClosed) {
		t.Errorf("Dial returned %v, want net.ErrClosed", err)
	}
}

func TestWrongSecretIsNamedOnBothSides(t *testing.T) {
	for name, secrets := range map[string]struct{ dialer, acceptor [][]byte }{
		"neither trusts":           {[][]byte{oldSecret}, [][]byte{newSecret}},
		"only the dialer trusts":   {[][]byte{newSecret, oldSecret}, [][]byte{oldSecret}},
		"only the acceptor trusts": {[][]byte{oldSecret}, [][]byte{newSecret, oldSecret}},
	} {
		t.Run(name, func(t *testing.T) {
			b := start(t, "b", nil, secrets.acceptor...)
			a := start(t, "a", b.as("b"), secrets.dialer...)
			for range 3 {
				if _, err := a.Dial(t.Context(), "b", Raft); !errors.Is(err, ErrWrongSecret) {
					t.Fatalf("got %v, want ErrWrongSecret", err)
				}
			}
			a.expectWarning(t, "wrong secret")
			b.expectWarning(t, "wrong secret")
			if more := len(a.warnings) + len(b.warnings) + len(b.accepted); more > 0 {
				t.Errorf("%d repeated warnings or accepted connections", more)
			}
		})
	}
}

func TestSecretIsRotatedOneNodeAtATime(t *testing.T) {
	b := start(t, "b", nil, oldSecret)
	a := start(t, "a", b.as("b"), oldSecret)
	for _, step := range [][][]byte{{oldSecret, newSecret}, {newSecret, oldSecret}, {newSecret}} {
		for _, n := range []*node{a, b} {
			check(t, n.SetSecrets(step))
			_, err := a.Dial(t.Context(), "b", Raft)
			check(t, err)
		}
	}
	if err := a.SetSecrets([][]byte{[]byte("short")}); err == nil {
		t.Error("a short secret was accepted")
	}
	check(t, a.SetSecrets([][]byte{oldSecret}))
	if _, err := a.Dial(t.Context(), "b", Raft); !errors.Is(err, ErrWrongSecret) {
		t.Errorf("the old secret gave %v, want ErrWrongSecret", err)
	}
}

func TestWrongNameIsNamedOnBothSides(t *testing.T) {
	c := start(t, "c", nil, oldSecret)
	a := start(t, "a", c.as("b"), oldSecret)
	if _, err := a.Dial(t.Context(), "b", Raft); !errors.Is(err, ErrWrongName) || !strings.Contains(err.Error(), `is "c", not "b"`) {
		t.Errorf("got %v", err)
	}
	c.expectWarning(t, `node \"a\" expects \"b\"`)
	if _, err := a.Dial(t.Context(), "d", Raft); err == nil || !strings.Contains(err.Error(), `"d" is not in --cluster-peers`) {
		t.Errorf("got %v", err)
	}
}

func TestClocksDoNotMatter(t *testing.T) {
	b := start(t, "b", nil, oldSecret)
	id, err := newIdentity("a", [][]byte{oldSecret})
	check(t, err)
	for _, year := range []int{1960, 12000} {
		config := id.config(Raft.protocol())
		config.Time = func() time.Time { return time.Date(year, 1, 1, 0, 0, 0, 0, time.UTC) }
		c, err := tls.Dial("tcp", b.Addr().String(), config)
		check(t, err)
		defer c.Close()
		_, err = c.Write([]byte("\x01b"))
		check(t, err)
		if got := receive(t, b.accepted); got.from != "a" {
			t.Errorf("accepted %q", got.from)
		}
	}
}

func TestOtherProtocolsAreNamed(t *testing.T) {
	b := start(t, "b", nil, oldSecret)
	client, err := net.Dial("tcp", b.Addr().String())
	check(t, err)
	defer client.Close()
	_, err = client.Write([]byte("AMQP\x00\x00\x09\x01"))
	check(t, err)
	b.expectWarning(t, "does not speak Millrace's cluster protocol")
}

func TestContextEndsAHandshake(t *testing.T) {
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	defer silent.Close()
	a := start(t, "a", []Address{{"b", silent.Addr().String()}}, oldSecret)
	ctx, cancel := context.WithCancel(t.Context())
	failed := make(chan error, 1)
	go func() {
		_, err := a.Dial(ctx, "b", Raft)
		failed <- err
	}()
	c, err := silent.Accept()
	check(t, err)
	defer c.Close()
	check(t, receive(t, awaitRead(c)))
	cancel()
	if err := receive(t, failed); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want context.Canceled", err)
	}
}

func TestIdleSocketsDoNotLockNodesOut(t *testing.T) {
	t.Parallel()
	b := start(t, "b", nil, oldSecret)
	var idle []net.Conn
	for range maxHandshakes {
		c, err := net.Dial("tcp", b.Addr().String())
		check(t, err)
		defer c.Close()
		idle = append(idle, c)
	}
	_, err := start(t, "a", b.as("b"), oldSecret).Dial(t.Context(), "b", Raft)
	check(t, err)
	if err := receive(t, awaitRead(idle[0])); err != io.EOF {
		t.Errorf("the oldest socket read %v, want EOF", err)
	}
}

func BenchmarkStream(b *testing.B) {
	dialed, served := pair(b, Raft)
	flood(dialed)
	buf := make([]byte, 1<<20)
	b.SetBytes(int64(len(buf)))
	b.ReportAllocs()
	for b.Loop() {
		_, err := io.ReadFull(served, buf)
		check(b, err)
	}
}
