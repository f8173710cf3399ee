package backoff

import (
	"net/netip"
	"sync"
	"time"
)

const (
	// free is how many logins in a row may fail before others from there wait.
	free = 5
	// firstWait is what the next one waits. Each failure doubles it.
	firstWait = 500 * time.Millisecond
	// LongestWait is as long as a login waits at most, unless Longest says otherwise. Clients give up a handshake after ten
	// seconds or more.
	LongestWait = 5 * time.Second
	// forgottenAfter is how long an address without another failure is remembered.
	forgottenAfter = 10 * time.Minute
	// mostAddresses is how many addresses a generation holds; there are two.
	mostAddresses = 8 << 10
)

// Address is where a login comes from. The zero Address is none that could be told from others: nobody there waits.
type Address struct{ prefix netip.Prefix }

// AddressOf reads host:port. Of an IPv6 address the first 64 bits count: whoever has one has all behind them.
func AddressOf(peer string) Address {
	at, err := netip.ParseAddrPort(peer)
	if err != nil {
		return Address{}
	}
	ip, bits := at.Addr().Unmap().WithZone(""), 64
	if ip.Is4() {
		bits = 32
	}
	prefix, _ := ip.Prefix(bits)
	return Address{prefix}
}

// Logins remembers from where logins have failed. The zero value is ready for use; it is safe for concurrent use.
type Logins struct {
	// Longest is as long as a login waits at most: LongestWait if it is 0, and nobody waits if it is negative. It is set before
	// the first use.
	Longest time.Duration

	mu struct {
		sync.Mutex
		// An address is in one of them. When recent is full it becomes older, and what was there is forgotten.
		recent, older map[Address]failures
	}
}

// failures are those in a row of one address.
type failures struct {
	count int
	last  time.Time
}

func (l *Logins) longest() time.Duration {
	if l.Longest == 0 {
		return LongestWait
	}
	return l.Longest
}

// Wait is how long the next login from an address waits before it is looked at.
func (l *Logins) Wait(from Address, now time.Time) time.Duration {
	l.mu.Lock()
	f := l.ofLocked(from, now)
	l.mu.Unlock()
	if f.count < free || l.longest() < 0 {
		return 0
	}
	wait := firstWait
	for i := free; i < f.count && wait < l.longest(); i++ {
		wait *= 2
	}
	return min(wait, l.longest())
}

// Ended tells how a login has ended.
func (l *Logins) Ended(from Address, succeeded bool, now time.Time) {
	if from == (Address{}) {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	f := l.ofLocked(from, now)
	delete(l.mu.older, from)
	if succeeded {
		delete(l.mu.recent, from)
		return
	}
	if _, there := l.mu.recent[from]; !there && len(l.mu.recent) >= mostAddresses || l.mu.recent == nil {
		l.mu.recent, l.mu.older = make(map[Address]failures), l.mu.recent
	}
	l.mu.recent[from] = failures{f.count + 1, now}
}

func (l *Logins) ofLocked(from Address, now time.Time) failures {
	f, ok := l.mu.recent[from]
	if !ok {
		f = l.mu.older[from]
	}
	if now.Sub(f.last) >= forgottenAfter {
		return failures{}
	}
	return f
}
