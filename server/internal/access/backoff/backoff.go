package backoff

import (
	"cmp"
	"net/netip"
	"sync"
	"time"
)

const (
	// freeFailures is the number of consecutive failures after which an address is delayed.
	freeFailures = 5
	// firstWait is the first delay. Each further failure doubles it.
	firstWait = 500 * time.Millisecond
	// LongestWait is the default limit of the delay. Clients abandon a handshake after ten seconds or more.
	LongestWait = 5 * time.Second
	// forgottenAfter is how long an address is remembered after its last failure.
	forgottenAfter = 10 * time.Minute
	// maxAddresses is the capacity of each of the two generations.
	maxAddresses = 8 << 10
)

// Address is the origin of a login. The zero value is an unknown origin, which is never delayed.
type Address struct{ prefix netip.Prefix }

// AddressOf parses host:port. It uses only the first 64 bits of an IPv6 address, because one client usually controls the whole prefix.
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

// Logins counts failed logins by address. The zero value is ready for use, and it is safe for concurrent use.
type Logins struct {
	// Longest limits the delay: 0 means LongestWait, and negative disables delays. Set it before the first use.
	Longest time.Duration

	mu struct {
		sync.Mutex
		// Each address is in one generation. When recent is full, it replaces older.
		recent, older map[Address]failures
	}
}

// failures counts the consecutive failures of one address.
type failures struct {
	count int
	last  time.Time
}

// Wait returns how long to delay the next login from an address before checking it.
func (l *Logins) Wait(from Address, now time.Time) time.Duration {
	l.mu.Lock()
	f := l.failuresLocked(from, now)
	l.mu.Unlock()
	longest := cmp.Or(l.Longest, LongestWait)
	if f.count < freeFailures || longest < 0 {
		return 0
	}
	wait := firstWait
	for i := freeFailures; i < f.count && wait < longest; i++ {
		wait *= 2
	}
	return min(wait, longest)
}

// Ended records the result of a login.
func (l *Logins) Ended(from Address, succeeded bool, now time.Time) {
	if from == (Address{}) {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	f := l.failuresLocked(from, now)
	delete(l.mu.older, from)
	if succeeded {
		delete(l.mu.recent, from)
		return
	}
	if _, known := l.mu.recent[from]; !known && len(l.mu.recent) >= maxAddresses || l.mu.recent == nil {
		l.mu.recent, l.mu.older = make(map[Address]failures), l.mu.recent
	}
	l.mu.recent[from] = failures{f.count + 1, now}
}

func (l *Logins) failuresLocked(from Address, now time.Time) failures {
	f, ok := l.mu.recent[from]
	if !ok {
		f = l.mu.older[from]
	}
	if now.Sub(f.last) >= forgottenAfter {
		return failures{}
	}
	return f
}
