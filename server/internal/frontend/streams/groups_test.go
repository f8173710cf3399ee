package streams

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"
)

// recorded is a client that writes down what it is told.
type recorded struct {
	name string
	told chan string
}

func (r recorded) tell(active bool) { r.told <- fmt.Sprint(r.name, " ", active) }
func (r recorded) evict()           { r.told <- r.name + " evicted" }

func TestNextMemberStartsOnlyAfterTheLastHasSteppedDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var gs groups
		told := make(chan string, 10)
		want := func(lines ...string) {
			t.Helper()
			var got []string
			for synctest.Wait(); len(told) > 0; {
				got = append(got, <-told)
			}
			if !slices.Equal(got, lines) {
				t.Fatalf("got %q, want %q", got, lines)
			}
		}
		answer := func(m *member, active bool) {
			t.Helper()
			if gs.answered(m) != active {
				t.Fatalf("%v: want active %v", m.client, active)
			}
		}
		a := gs.join(groupKey{}, 1, recorded{"a", told})
		want("a true")
		answer(a, true)
		b := gs.join(groupKey{}, 1, recorded{"b", told})
		c := gs.join(groupKey{}, 1, recorded{"c", told})
		want("a false")
		answer(a, false)
		want("b true")
		<-time.After(answerTimeout)
		want("b evicted")
		gs.leave(b)
		want("c true")
		answer(c, true)
		gs.leave(a)
		gs.leave(c)
		<-time.After(answerTimeout)
		want()
		if len(gs.all) != 0 {
			t.Error("an empty group is kept")
		}
	})
}
