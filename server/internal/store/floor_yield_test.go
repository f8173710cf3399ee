package store

import (
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/millrace-mq/millrace/segment"
)

func TestPromisesYieldWhatIsMissingInTheirOrder(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		bytes := func(name string) int64 { return rapid.Int64Range(0, 1000).Draw(t, name) }
		have, missing, least := keptBytes{bytes("history"), bytes("pins")}, bytes("missing"), bytes("least")
		left := have.without(missing, least)
		gave, could := have.history+have.pins-left.history-left.pins, have.history+max(have.pins-least, 0)
		if gave != min(missing, could) || left.history > have.history || left.pins > have.pins {
			t.Errorf("%+v is left; %d bytes were given up", left, gave)
		}
		if left.pins < have.pins && left.history > have.historyShare() {
			t.Errorf("%+v is left; the pins went before the history", left)
		}
		if left.history < min(have.history, have.historyShare()) && left.pins > least {
			t.Errorf("%+v is left; the history's share went before the pins", left)
		}
	})
}

func TestTheLargestHostYieldsFirstAndWithinItTheLargestUser(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		totals, of := make(map[pinOwner]int64), make(accounts)
		for i, bytes := range rapid.SliceOfN(rapid.Int64Range(1, 100_000), 1, 30).Draw(t, "queues") {
			id := segment.QueueID(i + 1)
			totals[undoOf(id)], of[id] = bytes, account{rapid.Uint32Range(1, 3).Draw(t, "vhost"), rapid.Uint32Range(1, 3).Draw(t, "user")}
		}
		budget := rapid.Int64Range(0, 1_000_000).Draw(t, "budget")
		limits := fairLimits(totals, of, budget)
		sum := func(bytes map[pinOwner]int64, counts func(pinOwner) bool) (sum int64) {
			for owner, n := range bytes {
				if counts(owner) {
					sum += n
				}
			}
			return sum
		}
		const rounding = 50
		all := func(pinOwner) bool { return true }
		if kept, want := sum(limits, all), min(budget, sum(totals, all)); kept > want || kept < want-rounding {
			t.Fatalf("%d bytes are kept, want %d", kept, want)
		}
		for a := range totals {
			for b := range totals {
				same := func(x, y pinOwner) bool { return x == y }
				if of.of(a).vhost != of.of(b).vhost {
					same = func(x, y pinOwner) bool { return of.of(x).vhost == of.of(y).vhost }
				} else if of.of(a) != of.of(b) {
					same = func(x, y pinOwner) bool { return of.of(x) == of.of(y) }
				}
				withA, withB := func(o pinOwner) bool { return same(o, a) }, func(o pinOwner) bool { return same(o, b) }
				if kept := sum(limits, withA); kept+rounding < min(sum(totals, withA), sum(limits, withB)) {
					t.Fatalf("%v and its like keep %d of %d bytes, but %v and its like %d", a, kept, sum(totals, withA), b, sum(limits, withB))
				}
			}
		}
	})
}

func TestOneShortVoterDecidesOnlyAfterItsGrace(t *testing.T) {
	const plenty = 1000
	voters := func(rooms ...int64) (up []voterDisk) {
		for i, room := range rooms {
			up = append(up, voterDisk{[]string{"", "b", "c"}[i], diskSpace{log: 100, room: room, segment: 10}})
		}
		return up
	}
	var c diskChooser
	now := time.Unix(1e9, 0)
	for _, step := range []struct {
		name    string
		after   time.Duration
		up      []voterDisk
		logSize int64
		want    int64
	}{
		{name: "a follower is short", up: voters(plenty, 5, plenty), want: plenty},
		{name: "almost to the end of its grace", after: ShortVoterGrace - 1, up: voters(plenty, 5, plenty), want: plenty},
		{name: "it recovers, and the leader is short", after: 1, up: voters(5, plenty, plenty), want: plenty},
		{name: "a majority is short", up: voters(-50, 7, plenty), want: 7},
		{name: "another disk is nearly as roomy", up: voters(5, 7, plenty), want: 5},
		{name: "the others are about to compact", up: voters(-50, 7, plenty), logSize: 60, want: 47},
		{name: "a short follower is needed for a majority", up: voters(plenty, 5), want: 5},
		{name: "its grace ends", after: ShortVoterGrace, up: voters(plenty, 5, plenty), want: 5},
		{name: "it gains room", up: voters(plenty, 50, plenty), want: 50},
		{name: "another program takes that: a new grace", up: voters(plenty, -50, plenty), want: 50},
		{name: "it has gone", up: append(voters(plenty), voters(0, 0, plenty)[2]), want: plenty},
	} {
		if now = now.Add(step.after); step.logSize == 0 {
			step.logSize = unlimited
		}
		if got := c.choose(step.up, 3, step.logSize, now).room; got != step.want {
			t.Errorf("%s: a room of %d decides, want %d", step.name, got, step.want)
		}
	}
}
