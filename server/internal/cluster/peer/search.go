package peer

import (
	"cmp"
	"context"
	"errors"
	"net"
	"syscall"
	"time"
)

const (
	// connectTimeout allows one repeated SYN. A new attempt then finds the end of a partition sooner than the kernel's back-off would.
	connectTimeout = 2 * time.Second
	// headStart is how long the best address is tried alone. After it has refused, the others get only this long to accept: the caller
	// may be waiting to learn that the peer's process has ended.
	headStart = 200 * time.Millisecond
)

// search is one call of Dial. It tries the best address of a host. If that fails or is slow, it has the name looked up, and tries all
// other addresses in parallel. It waits for DNS only if it has no address. The caller's goroutine owns it.
type search struct {
	network *Network
	host    *host
	name    string
	service Service

	tried   map[string]error // by address; nil while the attempt runs
	running int
	results chan attempt
	best    string // the first address that is no guess
}

// attempt is the result of dialing one address.
type attempt struct {
	ip   string
	conn *conn
	err  error
}

func (s *search) run(ctx context.Context) (*conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer s.drain()
	defer cancel()
	defer context.AfterFunc(s.network.closed, cancel)()
	ticker := time.NewTicker(headStart)
	defer ticker.Stop()
	if ips, guess, _ := s.host.candidates(); len(ips) > 0 {
		s.try(ctx, ips[:1], guess)
	}
	for widen := s.running == 0; ; widen = true {
		var lookup <-chan struct{}
		if widen {
			lookup = s.network.lookUp(s.host)
			ips, guess, unresolved := s.host.candidates()
			s.try(ctx, ips, guess)
			if err := cmp.Or(s.failure(), unresolved); s.running == 0 && err != nil {
				return nil, err
			}
		}
		select {
		case a := <-s.results:
			if s.running--; a.err == nil {
				s.network.remember(s.host, a.ip)
				return a.conn, nil
			}
			s.tried[a.ip] = a.err
		case <-lookup:
		case <-ticker.C:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// try dials those of the addresses that are new to the search.
func (s *search) try(ctx context.Context, ips []string, guess string) {
	timeout := connectTimeout
	if errors.Is(s.failure(), syscall.ECONNREFUSED) {
		timeout = headStart
	}
	for _, ip := range ips {
		if ip != guess {
			s.best = cmp.Or(s.best, ip)
		}
		if _, tried := s.tried[ip]; tried {
			continue
		}
		s.tried[ip] = nil
		s.running++
		go func() {
			c, err := s.network.dial(ctx, s.name, net.JoinHostPort(ip, s.host.port), s.service, timeout)
			s.results <- attempt{ip, c, err}
		}()
	}
}

// failure returns why the peer was not reached, or nil if only guesses have failed. A host may have addresses at which
// the peer does not listen, so their errors must not hide a wrong secret.
func (s *search) failure() error {
	for _, err := range s.tried {
		if errors.Is(err, ErrWrongSecret) {
			return err
		}
	}
	return s.tried[s.best]
}

// drain waits for the cancelled attempts, and closes the connections that they have made.
func (s *search) drain() {
	for range s.running {
		if a := <-s.results; a.err == nil {
			a.conn.Close()
		}
	}
}

// lookUp starts a lookup in the background if one is due. It returns a channel that is closed when the running lookup ends, or nil.
func (n *Network) lookUp(h *host) <-chan struct{} {
	ended, begun := h.beginLookup()
	if begun {
		n.spawn(func() {
			ctx, cancel := context.WithTimeout(n.closed, resolveTimeout)
			defer cancel()
			ips, err := n.resolve(ctx, h.name)
			h.endLookup(ips, err)
			if err != nil && n.closed.Err() == nil {
				n.failures.report("cannot look up a node's host name", h.name, err)
			}
		})
	}
	return ended
}

// remember keeps the address at which a peer has proved its name.
func (n *Network) remember(h *host, ip string) {
	if !h.prove(ip) {
		return
	}
	n.file.set(h.name, ip)
	n.spawn(func() {
		if err := n.file.save(); err != nil {
			n.failures.report("cannot store a node's address; the next start needs DNS", h.name, err)
		}
	})
}
