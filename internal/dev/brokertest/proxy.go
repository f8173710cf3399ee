package brokertest

import (
	"encoding/binary"
	"io"
	"math"
	"net"
	"sync"
	"testing"
)

// Proxy forwards TCP connections to a broker. A test can stall them at an exact byte, and cut them.
//
//	p.StallAfter(1 << 20)
//	Eventually(t, "a stall", p.Stalled) // messages and confirms are now in flight
//	p.Cut()
//	p.Resume()
//
// It has a goroutine that accepts, and two for each connection. They end with the test.
type Proxy struct {
	Address string // host:port on loopback

	running sync.WaitGroup

	mu       sync.Mutex
	changed  sync.Cond
	target   string
	open     map[net.Conn]bool // both sides of each connection; true for the client's
	silent   []net.Conn        // connections to the target that CutClients has left open
	budget   int               // bytes that may still pass, in both directions together
	refusing bool
	accepted int
}

// StartProxy starts a proxy for the address target. While the target is down, the proxy closes each connection at once.
func StartProxy(t testing.TB, target string) *Proxy {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	p := &Proxy{Address: listener.Addr().String(), target: target, open: map[net.Conn]bool{}, budget: math.MaxInt}
	p.changed.L = &p.mu
	p.running.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			p.connect(client)
		}
	})
	t.Cleanup(func() {
		_ = listener.Close()
		p.Refuse()
		p.running.Wait()
	})
	return p
}

// Redirect sends new connections to another address, or closes them at once if that is empty.
func (p *Proxy) Redirect(target string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.target = target
}

// StallAfter lets this many more bytes pass, and holds back the rest.
func (p *Proxy) StallAfter(bytes int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.budget = bytes
	p.changed.Broadcast()
}

// Stalled reports whether the bytes that StallAfter allowed have passed.
func (p *Proxy) Stalled() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.budget == 0
}

// Cut closes all connections, and discards the bytes that were held back. It does not end a stall.
func (p *Proxy) Cut() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for conn := range p.open {
		_ = conn.Close()
	}
	for _, conn := range p.silent {
		_ = conn.Close()
	}
	clear(p.open)
	p.silent = nil
	p.changed.Broadcast()
}

// CutClients is like Cut, but the target does not notice it until the next Cut.
func (p *Proxy) CutClients() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for conn, isClient := range p.open {
		if isClient {
			_ = conn.Close()
		} else {
			p.silent = append(p.silent, conn)
		}
	}
	clear(p.open)
	p.changed.Broadcast()
}

// Refuse cuts all connections, and closes new ones at once.
func (p *Proxy) Refuse() {
	p.mu.Lock()
	p.refusing = true
	p.mu.Unlock()
	p.Cut()
}

// Resume undoes StallAfter and Refuse.
func (p *Proxy) Resume() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.budget, p.refusing = math.MaxInt, false
	p.changed.Broadcast()
}

// Accepted returns how many connections clients have opened, refused ones included.
func (p *Proxy) Accepted() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.accepted
}

func (p *Proxy) connect(client net.Conn) {
	p.mu.Lock()
	target := p.target
	p.mu.Unlock()
	server, err := net.DialTimeout("tcp", target, Timeout)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.accepted++
	if err != nil || p.refusing || p.target != target { // a Redirect during the dial must not leave a connection to the old target
		_ = client.Close()
		if err == nil {
			_ = server.Close()
		}
		return
	}
	p.open[client], p.open[server] = true, false
	p.running.Go(func() { p.forward(client, server) })
	p.running.Go(func() { p.forward(server, client) })
}

// forward copies one direction until either side closes, and then closes both.
func (p *Proxy) forward(from, to net.Conn) {
	defer func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.isOpenLocked(from) {
			_, _ = from.Close(), to.Close()
		}
		delete(p.open, from)
		delete(p.open, to)
		p.changed.Broadcast()
	}()
	buffer := make([]byte, 32<<10)
	for {
		n, err := from.Read(buffer)
		if err != nil {
			return
		}
		for rest := buffer[:n]; len(rest) > 0; rest = rest[n:] {
			if n = p.admit(from, len(rest)); n == 0 {
				return
			}
			if _, err := to.Write(rest[:n]); err != nil {
				return
			}
		}
	}
}

// admit waits until some of n bytes may pass, and returns how many. It returns 0 if the connection was cut.
func (p *Proxy) admit(from net.Conn, n int) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	for p.budget == 0 && p.isOpenLocked(from) {
		p.changed.Wait()
	}
	if !p.isOpenLocked(from) {
		return 0
	}
	n = min(n, p.budget)
	p.budget -= n
	return n
}

func (p *Proxy) isOpenLocked(conn net.Conn) bool {
	_, open := p.open[conn]
	return open
}

// ReadFrame reads one frame and returns its payload.
func ReadFrame(r io.Reader) ([]byte, error) {
	var header [7]byte
	if _, err := io.ReadFull(r, header[:]); err != nil {
		return nil, err
	}
	payload := make([]byte, binary.BigEndian.Uint32(header[3:])+1)
	_, err := io.ReadFull(r, payload)
	return payload[:len(payload)-1], err
}

// Serve listens on loopback and returns the address. It calls serve for each connection, in a new goroutine, and then closes the
// connection. The end of the test waits for those calls.
func Serve(t testing.TB, serve func(net.Conn)) (address string) {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	var serving sync.WaitGroup
	serving.Go(func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			serving.Go(func() {
				defer conn.Close()
				serve(conn)
			})
		}
	})
	t.Cleanup(func() {
		_ = listener.Close()
		serving.Wait()
	})
	return listener.Addr().String()
}
