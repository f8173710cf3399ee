package tiering_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/testsize"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/rigs/coldtest"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

// follower is a reader, with the offset that it must get next.
type follower struct {
	*reader
	next, step int
}

// TestReadersGetEachOffsetOnce plays random publishes, policies, restarts and faults of the bucket beside slow readers.
func TestReadersGetEachOffsetOnce(t *testing.T) {
	for seed := range uint64(testsize.Pick(2, 6, 400)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			inFakeTime(t, broker.Config{}, func(s *site) { play(s, rand.New(rand.NewPCG(seed, 0))) })
		})
	}
}

func play(s *site, random *rand.Rand) {
	var requests atomic.Int64
	s.bucket.Before.Store(new(func(context.Context, coldtest.Request) error {
		n := requests.Add(1)
		time.Sleep(time.Duration(n*37%200) * time.Millisecond) // pause: the time is fake
		if n%23 < 3 {
			return coldtest.ErrDown
		}
		return nil
	}))
	var followers []*follower
	advance := func(f *follower, n int) {
		for _, offset := range f.take(n) {
			coretest.Want(s, "the next offset", offset, f.next)
			f.next += f.step
		}
	}
	s.keepLocal(0)
	for range 60 {
		switch n := random.IntN(20); {
		case n < 7:
			s.send(1 + random.IntN(40))
		case n < 10 && s.sent > 0:
			f := &follower{next: random.IntN(s.sent), step: 1}
			arguments := from(int64(f.next))
			if n == 9 {
				arguments["x-stream-filter"], f.next, f.step = "third", (f.next+2)/3*3, 3
			}
			f.reader = s.read(arguments)
			followers = append(followers, f)
		case n < 15 && len(followers) > 0:
			advance(followers[random.IntN(len(followers))], random.IntN(40))
		case n == 15:
			s.Policy("^s$", [...]amqp.Table{{"local-bytes": 0}, {"local-bytes": 700_000}, {"max-age": "1Y"}}[random.IntN(3)])
		case n == 16:
			s.bucket.Down.Store(!s.bucket.Down.Load())
		case n == 17:
			s.Succeeds(s.Compact())
		case n == 18:
			followers = nil
			[...]func(){s.Restart, func() { s.Crash() }, func() { s.Crash(coretest.LoseIndex) }}[random.IntN(3)]()
		}
	}
	s.bucket.Down.Store(false)
	s.keepLocal(0)
	pass(2 * time.Minute)
	for _, f := range followers {
		advance(f, all)
		coretest.Want(s, "the reader has reached the end", f.next >= s.sent, true)
	}
	coretest.Want(s, "messages", s.Client().Ready("s"), s.sent)
	coretest.Want(s, "the old ones have left the disk", s.local() <= 32, true)
	s.wantAll("a replay", 0)
}
