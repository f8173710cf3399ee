package forward

import (
	"hash/maphash"
	"slices"
	"testing"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// refusals is a Feedback that lists what it is told to settle.
type refusals struct {
	Feedback
	sends []uint64
}

func (r *refusals) Settle(first, _ uint64, _ error) { r.sends = append(r.sends, first) }

func TestAReturnCountsForEveryPublishThatItMayStandFor(t *testing.T) {
	keys := amqp.MakeKeys("exchange", "key")
	for returned, want := range map[string][]uint64{"bb": {2}, "aa": {4, 1}, "changed by the broker": {4, 1, 2, 3}} {
		r, got := returns{seed: maphash.MakeSeed()}, &refusals{}
		for _, body := range []string{"aa", "bb", "cc", "aa"} {
			r.expect(&Message{Keys: keys, Body: []byte(body)})
		}
		r.begin(keys, amqp.NoRoute, "NO_ROUTE")
		r.add([]byte(returned[:1]))
		r.add([]byte(returned[1:]))
		r.settle(4, 4, got)
		r.expect(&Message{Keys: keys, Body: []byte(returned)}) // it came too late to be the one
		r.settle(1, 5, got)
		if !slices.Equal(got.sends, want) || r.mu.floor != 5 {
			t.Errorf("return of %q: refused %v up to %d; want %v", returned, got.sends, r.mu.floor, want)
		}
	}
}
