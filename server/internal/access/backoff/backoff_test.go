package backoff

import (
	"encoding/binary"
	"net/netip"
	"testing"
	"time"
)

var start = time.Date(2026, 12, 24, 12, 0, 0, 0, time.UTC)

func fail(l *Logins, peer string, times int, at time.Time) {
	for range times {
		l.Ended(AddressOf(peer), false, at)
	}
}

func TestLoginsWaitLongerWithEachFailureOfTheirAddress(t *testing.T) {
	for name, c := range map[string]struct {
		failures int
		longest  time.Duration
		want     time.Duration
	}{
		"some cost nothing": {failures: 4},
		"then it begins":    {failures: 5, want: 500 * time.Millisecond},
		"and doubles":       {failures: 7, want: 2 * time.Second},
		"up to a limit":     {failures: 1000, want: LongestWait},
		"that can be set":   {failures: 1000, longest: time.Minute, want: time.Minute},
		"or taken away":     {failures: 1000, longest: -1},
	} {
		t.Run(name, func(t *testing.T) {
			l := Logins{Longest: c.longest}
			fail(&l, "10.0.0.7:1000", c.failures, start)
			if got := l.Wait(AddressOf("10.0.0.7:2000"), start); got != c.want {
				t.Errorf("wait %v, want %v", got, c.want)
			}
			if got := l.Wait(AddressOf("10.0.0.8:1000"), start); got != 0 {
				t.Errorf("another address waits %v", got)
			}
		})
	}
}

func TestFailuresAreForgotten(t *testing.T) {
	const peer = "10.0.0.7:1000"
	for name, c := range map[string]struct {
		then func(l *Logins)
		at   time.Duration
		want time.Duration
	}{
		"not soon":               {func(*Logins) {}, forgottenAfter - 1, time.Second},
		"after a while":          {func(*Logins) {}, forgottenAfter, 0},
		"with a success":         {func(l *Logins) { l.Ended(AddressOf(peer), true, start) }, 0, 0},
		"not by others' success": {func(l *Logins) { l.Ended(AddressOf("10.0.0.8:1"), true, start) }, 0, time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			var l Logins
			fail(&l, peer, freeFailures+1, start)
			c.then(&l)
			if got := l.Wait(AddressOf(peer), start.Add(c.at)); got != c.want {
				t.Errorf("wait %v, want %v", got, c.want)
			}
		})
	}
}

func TestAddressesOfOneOwnerCountAsOne(t *testing.T) {
	for _, c := range []struct {
		one, other string
		same       bool
	}{
		{"10.0.0.7:1", "10.0.0.7:2", true},
		{"10.0.0.7:1", "[::ffff:10.0.0.7]:1", true},
		{"10.0.0.7:1", "10.0.0.6:1", false},
		{"[2001:db8:0:1::1]:1", "[2001:db8:0:1:ffff::2]:1", true},
		{"[2001:db8:0:1::1]:1", "[2001:db8:0:2::1]:1", false},
		{"[fe80::1%eth0]:1", "[fe80::1%eth1]:1", true},
	} {
		if same := AddressOf(c.one) == AddressOf(c.other); same != c.same {
			t.Errorf("%s and %s are the same: %v", c.one, c.other, same)
		}
	}
	var l Logins
	fail(&l, "pipe", 100, start)
	if got := l.Wait(AddressOf("@"), start); got != 0 {
		t.Errorf("who has no address waits %v", got)
	}
}

// However many addresses fail, memory stays bounded; the latest are remembered, and so is one that goes on.
func TestMemoryIsBoundedForAnyNumberOfAddresses(t *testing.T) {
	var l Logins
	const guesser = "192.0.2.1:1"
	for i := range uint32(10 * maxAddresses) {
		var ip [4]byte
		binary.BigEndian.PutUint32(ip[:], 10<<24+i)
		l.Ended(AddressOf(netip.AddrPortFrom(netip.AddrFrom4(ip), 1).String()), false, start)
		if i%maxAddresses == 0 {
			fail(&l, guesser, 1, start)
		}
		if n := len(l.mu.recent) + len(l.mu.older); n > 2*maxAddresses {
			t.Fatalf("%d addresses are remembered", n)
		}
	}
	if got := l.Wait(AddressOf(guesser), start); got != LongestWait {
		t.Errorf("who never stopped waits %v", got)
	}
}
