package broker_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/testsize"
	"github.com/millrace-mq/millrace/server/internal/alarm"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

// compactionModel works on a broker at random and knows what each queue must hold: a slice of bodies, those that
// a consumer holds among them.
type compactionModel struct {
	*coretest.Fixture
	*rand.Rand
	c           *coretest.Client
	queues      []string
	holds       map[string][]string
	taken       []takenMessage // unsettled
	free        atomic.Uint64  // bytes that the disk reports
	next        int
	compactions int
	ends        int
	looked      int      // for messages
	history     []string // what was done, for a failure
}

type takenMessage struct {
	queue, body string
	tag         queue.Tag
}

func newCompactionModel(t *testing.T, seed uint64) *compactionModel {
	m := &compactionModel{Rand: rand.New(rand.NewPCG(seed, 1)), holds: make(map[string][]string)}
	m.free.Store(1 << 40)
	free := func(string) (uint64, error) { return m.free.Load(), nil }
	m.Fixture = coretest.OpenWith(t, broker.Config{SegmentSize: 16 << 10, Alarms: alarm.Config{Sources: alarm.Sources{Free: free}}})
	m.c = m.Client()
	for i := range 20 {
		name := fmt.Sprint("q", i)
		m.queues = append(m.queues, name)
		m.declare(name)
	}
	return m
}

func (m *compactionModel) declare(name string) {
	m.c.Durable(name)
	m.c.Bind("amq.fanout", name, "")
	m.holds[name] = nil
}

// pick chooses a queue: the first few are busy, the others slow.
func (m *compactionModel) pick() string {
	if m.IntN(10) > 0 {
		return m.queues[m.IntN(3)]
	}
	return m.queues[m.IntN(len(m.queues))]
}

func (m *compactionModel) publish() {
	for range 1 + m.IntN(8) {
		m.next++
		body := fmt.Sprintf("m%d-%s", m.next, strings.Repeat("x", m.IntN(800)))
		exchange, key, to := "", m.pick(), []string(nil)
		if to = []string{key}; m.IntN(40) == 0 {
			exchange, to = "amq.fanout", m.queues
		}
		m.c.Stage(m.c.Ch, exchange, key, coretest.Persistent, body)
		for _, name := range to {
			m.holds[name] = append(m.holds[name], body)
		}
	}
	m.c.MustFlush()
}

// take gets messages of a queue and leaves them unsettled.
func (m *compactionModel) take() {
	name := m.pick()
	for range m.IntN(30) {
		found, err := m.c.Take(name, m.c.Ch, false)
		if err != nil {
			m.Fatal(err)
		}
		if !found {
			return
		}
		m.c.Sink.Await(m, "delivery", func() bool { return len(m.c.Sink.Mu.Deliveries) > 0 })
		d := m.c.Sink.Take()[0]
		body := m.c.Body(d.LSN)
		m.c.Outlet.Sent(1, int64(d.Size))
		m.c.View.Release()
		if !slices.Contains(m.holds[name], body) {
			m.Fatalf("%s gives %.20s, which it does not hold\n%s", name, body, strings.Join(m.history, " "))
		}
		m.taken = append(m.taken, takenMessage{name, body, d.Tag})
	}
}

// settle acknowledges or requeues messages that are held.
func (m *compactionModel) settle() {
	for range m.IntN(40) {
		if len(m.taken) == 0 {
			break
		}
		i := m.IntN(len(m.taken))
		held := m.taken[i]
		m.taken = slices.Delete(m.taken, i, i+1)
		if m.IntN(4) == 0 {
			m.c.Ch.Settle(0, held.tag, false, queue.Returned)
			continue
		}
		m.c.Ch.Settle(0, held.tag, false, queue.Acked)
		m.holds[held.queue] = slices.DeleteFunc(slices.Clone(m.holds[held.queue]), func(b string) bool { return b == held.body })
	}
	m.c.MustFlush()
}

func (m *compactionModel) purge() {
	name := m.pick()
	m.c.MustPurge(name)
	m.holds[name] = slices.DeleteFunc(slices.Clone(m.holds[name]), func(body string) bool {
		return !slices.ContainsFunc(m.taken, func(h takenMessage) bool { return h.queue == name && h.body == body })
	})
}

// erase erases a message of a queue, which may be in other queues too, or with a consumer.
func (m *compactionModel) erase() {
	bodies := m.holds[m.pick()]
	if len(bodies) == 0 {
		return
	}
	body := bodies[m.IntN(len(bodies))]
	eraseBody(m.Fixture, body)
	for name := range m.holds {
		m.holds[name] = slices.DeleteFunc(slices.Clone(m.holds[name]), func(b string) bool { return b == body })
	}
}

func (m *compactionModel) redeclare() {
	name := m.pick()
	m.c.DiscardQueue(name)
	for i := len(m.taken) - 1; i >= 0; i-- { // settling them does nothing now, but frees the channel
		if m.taken[i].queue == name {
			m.c.Ch.Settle(0, m.taken[i].tag, false, queue.Acked)
			m.taken = slices.Delete(m.taken, i, i+1)
		}
	}
	m.c.MustFlush()
	m.declare(name)
}

// resizeDisk leaves room for two segments and up to half of the log, which reaches every level of pressure.
func (m *compactionModel) resizeDisk() {
	m.free.Store(uint64(32<<10 + m.Int64N(brokertest.LogBytes(m, m.Config.Data)/2)))
}

// end stops the broker in some way, and checks what is there afterwards.
func (m *compactionModel) end() {
	m.compactions += m.Broker.CompactionStats().Runs
	m.ends++
	switch m.IntN(4) {
	case 0:
		m.Restart()
	case 1:
		m.Crash(m.Verifies())
	default:
		m.Crash(coretest.LoseIndex)
	}
	m.c, m.taken = m.Client(), nil
	m.check()
}

// check drains each queue and gives everything back.
func (m *compactionModel) check() {
	m.Helper()
	look := m.Client()
	defer look.Disconnect()
	for _, name := range m.queues {
		wanted := slices.DeleteFunc(slices.Clone(m.holds[name]), func(body string) bool {
			return slices.ContainsFunc(m.taken, func(h takenMessage) bool { return h.queue == name && h.body == body })
		})
		m.looked += len(wanted)
		got := strings.Fields(strings.ReplaceAll(look.Drain(name), "+", ""))
		if !slices.Equal(got, wanted) {
			m.Fatalf("%s holds %d messages, want %d; first %.30q, want %.30q\n%s", name, len(got), len(wanted),
				slices.Concat(got, []string{""})[0], slices.Concat(wanted, []string{""})[0], strings.Join(m.history, " "))
		}
	}
}

func TestRelocationAgreesWithAModel(t *testing.T) {
	t.Parallel()
	for seed := range testsize.Pick[uint64](1, 12, 60) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			m := newCompactionModel(t, seed)
			steps := []struct {
				name   string
				weight int
				do     func()
			}{
				{"publish", 50, m.publish},
				{"take", 30, m.take},
				{"settle", 30, m.settle},
				{"purge", 2, m.purge},
				{"erase", 2, m.erase},
				{"redeclare", 1, m.redeclare},
				{"checkpoint", 4, m.Checkpoint},
				{"pass", 8, m.Fixture.Pass},
				{"compact", 4, func() {
					if err := m.Compact(); err != nil {
						m.Fatal(err)
					}
				}},
				{"resize", 3 * int(1-seed%2), m.resizeDisk},
				{"end", 1, m.end},
			}
			total := 0
			for _, s := range steps {
				total += s.weight
			}
			for range 600 {
				n := m.IntN(total)
				for _, s := range steps {
					if n -= s.weight; n < 0 {
						m.history = append(m.history, s.name)
						s.do()
						break
					}
				}
			}
			m.end()
			if m.compactions == 0 {
				t.Error("nothing was compacted")
			}
			t.Logf("crash: %d rounds, 0 cut points, %d faults, %d looked for, 0 lost", m.compactions, m.ends, m.looked)
		})
	}
}
