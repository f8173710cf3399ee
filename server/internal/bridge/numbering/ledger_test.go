package numbering

import (
	"encoding/binary"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/testsize"
	"github.com/millrace-mq/millrace/internal/forward"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// modelGaps is how many gaps the model's queues remember.
const modelGaps = 8

// world is a source, a bridge and the queues of a destination, which fail at random.
type world struct {
	t      *testing.T
	random *rand.Rand
	limits limits
	now    time.Time

	// The source.
	published int
	ready     []int // in the order of delivery
	unsafe    []int // acknowledged, but a crash brings them back

	// The bridge.
	pages    map[string]storedPage
	writes   int
	ledger   *Ledger
	tag      uint64
	inFlight []sent
	asked    []uint64 // tags whose safety the source has yet to report

	queues [2]modelQueue
}

type storedPage struct {
	order int
	value []byte
}

type sent struct {
	message int
	tag     uint64
	stamp   amqp.Stamp
}

// modelQueue drops the numbers that it knows, and closes its lowest gap when it has too many.
type modelQueue struct {
	seen   map[amqp.Token]map[uint64]bool
	stored map[int]int
}

func (q *modelQueue) receive(s sent) {
	seen := q.seen[s.stamp.Name]
	if seen == nil {
		seen = make(map[uint64]bool)
		q.seen[s.stamp.Name] = seen
	}
	if seen[s.stamp.Number] {
		return
	}
	seen[s.stamp.Number] = true
	q.stored[s.message]++
	var ends []uint64
	for n := range seen {
		if !seen[n+1] {
			ends = append(ends, n)
		}
	}
	if len(ends) > modelGaps+1 {
		for n := slices.Min(ends) + 1; !seen[n]; n++ {
			seen[n] = true
		}
	}
}

func newWorld(t *testing.T, seed uint64) *world {
	w := &world{t: t, random: rand.New(rand.NewPCG(seed, 0)), now: time.UnixMilli(1e12), pages: make(map[string]storedPage), limits: usualLimits}
	w.limits.spread, w.limits.pageSize, w.limits.syncAfter, w.limits.syncPages = 2*modelGaps, 3, 4, 3
	for i := range w.queues {
		w.queues[i] = modelQueue{make(map[amqp.Token]map[uint64]bool), make(map[int]int)}
	}
	return w
}

// queueOf is the destination's exchange. It leaves many gaps in each queue.
func (w *world) queueOf(message int) *modelQueue { return &w.queues[message%2] }

// reconnect returns what is in flight to the source, and starts a new ledger.
func (w *world) reconnect() {
	for _, s := range slices.Backward(w.inFlight) {
		w.ready = slices.Insert(w.ready, 0, s.message)
	}
	w.inFlight, w.asked, w.tag = nil, nil, 0
	w.ledger = New(func() (name amqp.Token) {
		binary.BigEndian.PutUint64(name[:], w.random.Uint64())
		return name
	})
	w.ledger.limits = w.limits
	for _, p := range slices.SortedFunc(maps.Values(w.pages), func(a, b storedPage) int { return a.order - b.order }) {
		if err := w.ledger.Load(p.value); err != nil {
			w.t.Fatal(err)
		}
	}
}

func (w *world) publish(n int) {
	for range n {
		w.ready = append(w.ready, w.published)
		w.published++
	}
}

// deliver numbers up to n messages and stores the changes, unless the bridge is killed first.
func (w *world) deliver(n int, killed bool) {
	for n = min(n, len(w.ready)); n > 0; n-- {
		var origin amqp.Token
		binary.BigEndian.PutUint64(origin[:], uint64(w.ready[0]))
		w.tag++
		w.inFlight, w.ready = append(w.inFlight, sent{w.ready[0], w.tag, w.ledger.Number(origin, w.tag)}), w.ready[1:]
	}
	if killed {
		w.reconnect()
		return
	}
	for _, c := range w.ledger.Changes(w.now) {
		if w.writes++; c.Value == nil {
			delete(w.pages, c.Name)
		} else {
			w.pages[c.Name] = storedPage{w.writes, c.Value}
		}
	}
}

// forward sends the oldest n messages in flight, and acknowledges them.
func (w *world) forward(n int) {
	for n = min(n, len(w.inFlight)); n > 0; n-- {
		s := w.inFlight[0]
		w.queueOf(s.message).receive(s)
		w.inFlight, w.unsafe = w.inFlight[1:], append(w.unsafe, s.message)
		if w.ledger.Acked(s.tag) {
			w.unsafe, w.asked = nil, append(w.asked, s.tag)
		}
	}
}

func (w *world) answer() {
	if len(w.asked) > 0 {
		w.ledger.Settled(w.asked[0])
		w.asked = w.asked[1:]
	}
}

func (w *world) step() {
	switch n := 1 + w.random.IntN(30); w.random.IntN(16) {
	case 0, 1, 2:
		w.publish(n)
	case 3, 4, 5:
		w.deliver(n, w.random.IntN(10) == 0)
	case 6, 7, 8:
		w.forward(n)
	case 9, 10:
		w.answer()
	case 11: // the destination refuses the oldest and stores the rest, and the confirms are lost
		for _, s := range w.inFlight[min(n%4, len(w.inFlight)):] {
			w.queueOf(s.message).receive(s)
		}
	case 12: // priorities
		w.random.Shuffle(len(w.ready), func(i, j int) { w.ready[i], w.ready[j] = w.ready[j], w.ready[i] })
	case 13:
		w.reconnect()
	case 14: // the source is killed
		w.reconnect()
		w.ready, w.unsafe = append(w.unsafe, w.ready...), nil
	case 15:
		w.now = w.now.Add(time.Minute)
	}
}

// finish forwards the rest, and checks that each message is stored, and whether once.
func (w *world) finish(once bool) {
	w.deliver(len(w.ready), false)
	w.forward(len(w.inFlight))
	for message := range w.published {
		if n := w.queueOf(message).stored[message]; n == 0 || once && n > 1 {
			w.t.Fatalf("message %d is stored %d times", message, n)
		}
	}
}

func eachSeed(t *testing.T, run func(w *world)) {
	for seed := range testsize.Pick(20, 60, 3000) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { run(newWorld(t, uint64(seed))) })
	}
}

func TestKillsLoseAndDoubleNothing(t *testing.T) {
	eachSeed(t, func(w *world) {
		w.reconnect()
		for range 400 {
			w.step()
		}
		w.finish(true)
	})
}

func TestBackupsAndForgettingLoseNothing(t *testing.T) {
	eachSeed(t, func(w *world) {
		w.limits.origins, w.limits.pages, w.limits.age = 60, 15, 10*time.Minute
		w.reconnect()
		backup := maps.Clone(w.pages)
		for range 400 {
			w.step()
			switch w.random.IntN(60) {
			case 0:
				backup = maps.Clone(w.pages)
			case 1: // the bridge's broker returns to a backup
				w.pages = maps.Clone(backup)
				w.reconnect()
			case 2: // the bridge is deleted and made again
				clear(w.pages)
				w.reconnect()
			case 3: // the producers expire, or the bridge gets another destination
				clear(w.queues[w.random.IntN(2)].seen)
			}
		}
		w.finish(false)
	})
}

func TestASteadyLinkKeepsOneProducerAndFewPages(t *testing.T) {
	for _, batch := range []int{1, 100, forward.MaxOriginPrefetch} {
		w := newWorld(t, 1)
		w.limits = usualLimits
		w.reconnect()
		first := w.ledger.producer
		for range 40_000 / batch {
			w.publish(batch)
			w.deliver(batch, false)
			w.answer() // it comes behind the deliveries
			if s := w.inFlight[batch-1]; w.ledger.Acked(s.tag) {
				w.asked = append(w.asked, s.tag)
			}
			if w.inFlight = nil; len(w.pages) > 2*usualLimits.syncPages {
				t.Fatalf("batches of %d: %d pages are stored", batch, len(w.pages))
			}
		}
		if w.ledger.producer != first || w.ledger.Full() {
			t.Errorf("batches of %d: the producer has changed, or the ledger is full", batch)
		}
	}
}

func TestASourceThatSettlesNothingFillsTheLedger(t *testing.T) {
	w := newWorld(t, 1)
	w.reconnect()
	w.publish(maxDeliveries + 1)
	w.deliver(maxDeliveries+1, false)
	w.ledger.Acked(w.tag)
	if !w.ledger.Full() {
		t.Error("the ledger is not full")
	}
}

func TestPagesOfEarlierConnectionsAreBounded(t *testing.T) {
	for name, tighten := range map[string]func(*limits){
		"origins": func(l *limits) { l.origins = 10 },
		"pages":   func(l *limits) { l.pages = 9 },
		"age":     func(l *limits) { l.age = 9 * time.Minute },
	} {
		w := newWorld(t, 1)
		tighten(&w.limits)
		for range 50 {
			w.now = w.now.Add(time.Minute)
			w.reconnect()
			w.publish(1)
			w.deliver(1, false)
			w.forward(1)
		}
		if len(w.pages) != 10 {
			t.Errorf("limit of %s: %d pages are stored, want 10", name, len(w.pages))
		}
	}
}

func FuzzPage(f *testing.F) {
	f.Add((&page{first: 7, written: time.UnixMilli(1), origins: make([]amqp.Token, 2)}).encode())
	f.Add([]byte{pageVersion})
	f.Fuzz(func(t *testing.T, value []byte) {
		if p, err := decodePage(value); err == nil && !slices.Equal(p.encode(), value) {
			t.Fatalf("%x is encoded again as %x", value, p.encode())
		}
	})
}
