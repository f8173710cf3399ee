package broker_test

import (
	"cmp"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/cold"
	"github.com/millrace-mq/millrace/internal/dev/testsize"
	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/past"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
	"github.com/millrace-mq/millrace/server/internal/store"
)

var followerSeeds = flag.Int("follower.seeds", 0, "how many runs TestFollowerHasEqualDigestsUnderRandomLoad makes; 0 follows the size of the test run")

// mixedLoad performs random operations of clients and operators. The broker refuses much of it, which is part of the load.
type mixedLoad struct {
	*coretest.Fixture
	*rand.Rand
	replica *replica
	c       *coretest.Client
}

// awaitedFollower stands in for a continuous backup, which is the only reader that a single node waits for. Otherwise an erasure could
// rewrite a file before the follower has read it.
type awaitedFollower struct{}

func (awaitedFollower) Start(*store.Store, cold.Streams, func(...access.Change) error) {}
func (awaitedFollower) Notice()                                                        {}
func (awaitedFollower) HoldsErased(segment.LSN) (string, bool)                         { return "", false }
func (awaitedFollower) Stop()                                                          {}

func oneOf[T any](m *mixedLoad, choices ...T) T { return choices[m.IntN(len(choices))] }

func (m *mixedLoad) name() string { return fmt.Sprint("q", m.IntN(6)) }
func (m *mixedLoad) key() string  { return fmt.Sprint("k", m.IntN(4)) }

func (m *mixedLoad) connect() {
	m.c = holdState(m.Fixture)
	m.c.DurableExchange("dead", "fanout")
	m.c.DurableBound("dead", "letters", "")
	m.c.Exchange(topology.ExchangeDeclaration{Name: "later", Type: "x-delayed-message", Durable: true, Arguments: amqp.Table{"x-delayed-type": "direct"}})
	m.c.Exchange(topology.ExchangeDeclaration{Name: "recent", Type: "x-recent-history", Durable: true})
	m.c.Queue(topology.QueueDeclaration{Name: "stream", Durable: true, Arguments: amqp.Table{
		"x-queue-type": "stream", "x-max-length-bytes": 8000, "x-stream-max-segment-size-bytes": 2000,
	}})
	m.c.Bind("amq.direct", "stream", "k0")
	for i := range 18 { // enough for a route set
		m.c.Bind("amq.fanout", m.c.Queue(topology.QueueDeclaration{Name: fmt.Sprint("wide", i), Durable: i%2 == 0, Arguments: amqp.Table{"x-max-length": 3}}), "")
	}
}

func (m *mixedLoad) declare() {
	d := topology.QueueDeclaration{Name: m.name(), Durable: m.IntN(5) > 0, Arguments: oneOf(m,
		amqp.Table{},
		amqp.Table{"x-max-priority": 3, "x-dead-letter-exchange": "dead"},
		amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": 1, "x-dead-letter-exchange": "dead"},
		amqp.Table{"x-message-ttl": 2, "x-dead-letter-exchange": "dead"},
	)}
	_, _ = m.c.DeclareQueue(d)
	m.bind()
}

func (m *mixedLoad) bind() {
	exchange := oneOf(m, "amq.direct", "amq.direct", "later", "recent")
	switch m.IntN(5) {
	case 0:
		_ = m.c.UnbindQueue(exchange, m.name(), m.key(), nil)
	case 1:
		_ = m.c.BindQueue("amq.direct", m.name(), m.key(), amqp.Table{"x-backfill-from": max(int64(m.Broker.Log().Last())-m.Int64N(80), 1)})
	default:
		_ = m.c.BindQueue(exchange, m.name(), m.key(), nil)
	}
}

func (m *mixedLoad) publish() {
	for range 1 + m.IntN(8) {
		p := amqp.Properties{DeliveryMode: oneOf[uint8](m, 0, amqp.Persistent, amqp.Persistent), Priority: uint8(m.IntN(4))}
		exchange, key := oneOf(m, "", "amq.direct", "amq.direct", "amq.fanout", "later", "recent"), m.key()
		if exchange == "" {
			key = m.name()
		}
		m.c.Stage(m.c.Ch, exchange, key, p, strings.Repeat("m", m.IntN(900)))
	}
	m.c.MustFlush()
}

// consume settles most of what it gets. The rest stays unacked.
func (m *mixedLoad) consume() {
	name := oneOf(m, m.name(), m.name(), "letters")
	for range m.IntN(12) {
		_, _ = m.c.Take(name, m.c.Ch, false)
	}
	for _, d := range m.c.Sink.Take() {
		m.c.Outlet.Sent(1, int64(d.Size))
		if m.IntN(6) > 0 {
			m.c.Ch.Settle(0, d.Tag, false, oneOf(m, queue.Acked, queue.Acked, queue.Rejected, queue.Returned, queue.Failed))
		}
	}
	m.c.MustFlush()
}

func (m *mixedLoad) readStream() {
	c := m.Client()
	defer c.Disconnect()
	c.MustConsume("stream", queue.Consumer{Tag: m.key(), Limit: 3})
	for _, d := range c.Sink.Take() {
		c.Outlet.Sent(1, int64(d.Size))
		c.Ack(d.Tag, false)
	}
}

func (m *mixedLoad) lose() {
	name, kind := m.name(), oneOf(m, past.Purge, past.Deletion, past.Rejection)
	switch kind {
	case past.Purge:
		_, _ = m.c.Purge(name)
	case past.Deletion:
		_, _ = m.c.DeleteQueue(name, false, false)
	}
	if m.IntN(3) > 0 {
		_, _ = m.c.Undo(past.Query{Queue: name, Kind: kind}, false)
	}
}

// erase erases one of the last records, if that is a message.
func (m *mixedLoad) erase() {
	view := m.Broker.NewView()
	var listed []segment.Erased
	for last := int64(m.Broker.Log().Last()); listed == nil && m.IntN(10) > 0; view.Release() {
		if r, err := view.Record(segment.LSN(max(last-m.Int64N(60), 1))); err == nil && r.Kind() == segment.KindPublish {
			listed = []segment.Erased{{LSN: r.LSN(), Time: r.Time()}}
		}
	}
	if listed != nil {
		_, _ = m.Broker.Eraser.Erase(m.Context(), listed, listed[0].LSN, access.Author{})
	}
}

func (m *mixedLoad) operate() {
	switch m.IntN(5) {
	case 0:
		_ = m.c.DeletePolicy(m.key(), false)
	case 1:
		_ = m.c.PauseQueue(m.name(), m.IntN(2) == 0)
	case 2:
		_, _ = m.c.Rescue(topology.RescueRequest{Wanted: coretest.EveryMessage})
	default:
		m.replica.leader.Succeeds(m.c.SetPolicy(policy.Policy{Name: m.key(), Pattern: "^" + m.name(), Definition: oneOf(m,
			map[string]any{"max-length": int64(1 + m.IntN(9))}, map[string]any{"message-ttl": oneOf[int64](m, 1, 3_600_000)},
		)}))
	}
}

func (m *mixedLoad) changeAccess() {
	name := m.key()
	_ = m.Broker.ChangeAccess(oneOf[access.Change](m,
		access.PutUser{User: access.User{Name: name, Tags: []string{m.key()}}}, access.DeleteUser{Name: name},
		access.PutVHost{VHost: access.VHost{Name: name}}, access.DeleteVHost{Name: name},
	))
	if m.Broker.ChangeAccess(access.SetPermission{Permission: access.Permission{User: "guest", VHost: name, Configure: ".*", Write: ".*", Read: ".*"}}) == nil {
		c := m.ClientOf(m.User("guest", "guest"), name)
		c.Send(c.Durable("q"), "elsewhere")
		c.Disconnect()
	}
}

func (m *mixedLoad) keepState() {
	if key := m.key(); m.IntN(3) == 0 {
		m.c.Ch.Forget(key)
	} else {
		m.c.Ch.Remember(key, []byte(m.name()))
	}
	m.c.MustFlush()
}

func (m *mixedLoad) tidy() {
	m.replica.leader.Succeeds(m.Broker.Internals().Store.Checkpoints.Write())
	m.replica.leader.Succeeds(m.Compact())
}

func (m *mixedLoad) restartLeader() {
	if m.IntN(2) == 0 {
		m.Restart()
	} else {
		m.replica.leader.Succeeds(m.Compact())
		m.Crash()
		m.replica.connect()
	}
	m.connect()
}

func (m *mixedLoad) restartFollower() {
	if m.IntN(2) == 0 {
		m.replica.stop()
	} else {
		m.keepState()
		m.replica.crash()
	}
	if m.IntN(3) == 0 {
		coretest.LoseIndex(m.replica.cfg.Data)
	}
	m.replica.start()
}

func (m *mixedLoad) run() {
	m.replica = follow(m.Fixture)
	m.connect()
	steps := slices.Concat(
		slices.Repeat([]func(){m.publish, m.publish, m.consume, m.declare}, 2),
		[]func(){m.bind, m.readStream, m.lose, m.lose, m.erase, m.operate, m.changeAccess, m.keepState, m.tidy},
	)
	for i := 1; i <= 400; i++ {
		m.replica.catchUp()
		m.Broker.Internals().Store.Floor.SetUploaded(m.replica.Applied())
		switch {
		case i%130 == 0:
			m.restartLeader()
		case i%45 == 0:
			m.restartFollower()
		default:
			oneOf(m, steps...)()
		}
		if i%5 == 0 {
			m.replica.compare()
		}
	}
}

// declaredOnlyIn returns the entries of one broker's topology that another's lacks. A replay may add redundant marks to a stream, so those
// are left out. So are the lists of erased messages, which are in the order in which each broker has finished its erasures. The digests
// have covered both, and the history floor.
func declaredOnlyIn(f, other *coretest.Fixture) (entries []string) {
	others := other.DeclaredEntries()
	for _, entry := range f.DeclaredEntries() {
		if !slices.Contains(others, entry) && !strings.Contains(entry, schema.NoteStream) && !strings.Contains(entry, schema.KeepErased) {
			entries = append(entries, strconv.Quote(entry))
		}
	}
	return entries
}

// erasedForGood returns the messages that stay erased, once a broker has finished the erasures that it found under way.
func erasedForGood(f *coretest.Fixture) []segment.Erased {
	f.Eventually("the erasures are finished", func() bool {
		f.Broker.Internals().Store.Floor.SetUploaded(f.Broker.Log().Last()) // nobody follows any more
		return len(f.Broker.Eraser.Unfinished()) == 0
	})
	return f.Broker.Internals().Store.Erased().All()
}

func TestFollowerHasEqualDigestsUnderRandomLoad(t *testing.T) {
	t.Parallel()
	for seed := range cmp.Or(*followerSeeds, testsize.Pick(1, 6, 100)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			m := &mixedLoad{
				Fixture: coretest.OpenWith(t, broker.Config{SegmentSize: 16 << 10, RetainBytes: 64 << 10, KeepUnroutable: true, Uploader: awaitedFollower{}}),
				Rand:    rand.New(rand.NewPCG(uint64(seed), 3)),
			}
			m.run()

			// A broker serves from the follower's folder what the leader would after a restart. Queues that move on by themselves are left out.
			m.Stop()
			m.replica.catchUp()
			promoted := m.replica.promote(broker.Clock{})
			m.Start()
			coretest.Want(t, "client state", clientState(promoted), clientState(m.Fixture))
			theirs, ours := m.Client(), promoted.Client()
			for i := 0; i < 18; i += 2 {
				name := fmt.Sprint("wide", i)
				coretest.Want(t, name, ours.Drain(name), theirs.Drain(name))
			}
			coretest.Want(t, "erased messages", erasedForGood(promoted), erasedForGood(m.Fixture))
			coretest.Want(t, "only the follower has", declaredOnlyIn(promoted, m.Fixture), nil)
			coretest.Want(t, "only the leader has", declaredOnlyIn(m.Fixture, promoted), nil)
		})
	}
}
