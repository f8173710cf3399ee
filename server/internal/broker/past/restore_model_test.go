package past_test

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/testsize"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/past"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

var restoreSeeds = flag.Int("restore.seeds", 0, "how many runs TestHistoryIsExact makes; 0 follows the size of the test run")

// restoreModel publishes, consumes, loses and restores messages at random, while the log is compacted and retired and the broker
// crashes. It knows what each queue must hold.
type restoreModel struct {
	*coretest.Fixture
	*rand.Rand
	c        *coretest.Client
	staged   map[string]*modelMessage // routed and not in the log yet, by body: as a publisher's are beside everything else
	late     *coretest.Client         // the client that staged them
	messages map[segment.LSN]*modelMessage
	queues   [4]*modelQueue
	counts   map[string]int // of what was restored and refused, over all seeds
}

type modelMessage struct {
	key                   string
	transient, unroutable bool
}

type lsnSet map[segment.LSN]bool

type modelQueue struct {
	name               string
	keys               map[string]bool
	holds, had, routed lsnSet
	purged, rejected   lsnSet // by the last purge, and since the last restore
	taken              []queue.Delivery
}

func (s lsnSet) sorted() []segment.LSN { return slices.Sorted(maps.Keys(s)) }

func (q *modelQueue) gets(messages lsnSet) {
	maps.Copy(q.holds, messages)
	maps.Copy(q.had, messages)
	clear(q.rejected)
}

func (m *restoreModel) complete() segment.LSN {
	from, _ := past.Complete(m.Broker.Log(), m.Broker.Internals().Store.History().Floor)
	return from
}

// done reports whether something was done that needs the history from a record on. Only if that is gone may it be refused.
func (m *restoreModel) done(what string, err error, needs ...segment.LSN) bool {
	m.Helper()
	if err != nil && slices.Min(needs) < m.complete() && strings.Contains(err.Error(), "The complete history starts at record") {
		m.counts[what+" refused"]++
		return false
	}
	m.Succeeds(err)
	m.counts[what]++
	return true
}

func (m *restoreModel) key() string { return fmt.Sprint("k", m.IntN(6)) }

// declare makes a queue that has nothing.
func (m *restoreModel) declare(q *modelQueue) {
	d := topology.QueueDeclaration{Name: q.name, Durable: true}
	if q == m.queues[0] {
		d.Arguments = amqp.Table{"x-max-priority": int32(2)}
	}
	m.c.Queue(d)
	*q = modelQueue{name: q.name, keys: map[string]bool{}, holds: lsnSet{}, had: lsnSet{}, routed: lsnSet{}, rejected: lsnSet{}}
}

func (m *restoreModel) stage(*modelQueue) {
	for range m.IntN(12) {
		message := &modelMessage{key: m.key(), transient: m.IntN(3) == 0}
		p := amqp.Properties{DeliveryMode: amqp.Persistent, Priority: uint8(m.IntN(4))}
		if message.transient {
			p.DeliveryMode = 0
		}
		body := fmt.Sprintf("%-*d", m.IntN(300), len(m.staged))
		m.late.Stage(m.late.Ch, "amq.direct", message.key, p, body)
		m.staged[body] = message
	}
}

// flush has the staged messages go to the queues that are bound now.
func (m *restoreModel) flush(*modelQueue) {
	cursor := m.Broker.Log().Cursor(m.Broker.Log().Last() + 1)
	defer cursor.Close()
	m.late.MustFlush()
	for cursor.Next() {
		p, err := cursor.Record().Publish()
		if err != nil {
			continue
		}
		lsn, message := cursor.LSN(), m.staged[string(p.Body)]
		m.messages[lsn], message.unroutable = message, true
		for _, q := range m.queues {
			if q.keys[message.key] {
				q.holds[lsn], q.had[lsn], q.routed[lsn], message.unroutable = true, true, true, false
			}
		}
	}
	clear(m.staged)
}

// missed are the messages from a record on that a queue never had, and that are wanted.
func (m *restoreModel) missed(q *modelQueue, from segment.LSN, wanted func(*modelMessage) bool) lsnSet {
	found := lsnSet{}
	for lsn, message := range m.messages {
		if lsn >= from && !q.had[lsn] && wanted(message) {
			found[lsn] = true
		}
	}
	return found
}

func (m *restoreModel) somewhere() segment.LSN {
	return 1 + segment.LSN(m.Uint64N(uint64(m.Broker.Log().Last())))
}

func (m *restoreModel) backfill(q *modelQueue) {
	key, from := m.key(), m.somewhere()
	if !q.keys[key] && m.done("backfill", m.c.BindQueue("amq.direct", q.name, key, amqp.Table{"x-backfill-from": int64(from)}), from) {
		q.keys[key] = true
		q.gets(m.missed(q, from, func(message *modelMessage) bool { return message.key == key }))
	}
}

func (m *restoreModel) rescue(bound *modelQueue) {
	m.flush(nil)
	key := m.key()
	m.c.Bind("amq.direct", bound.name, key)
	bound.keys[key] = true
	m.Succeeds(m.Compact()) // so the compactor has nothing left to do meanwhile
	from, rescued := m.complete(), lsnSet{}
	_, err := m.c.Rescue(topology.RescueRequest{Wanted: coretest.EveryMessage})
	m.Succeeds(err)
	for _, q := range m.queues {
		if found := m.missed(q, from, func(message *modelMessage) bool { return message.unroutable && q.keys[message.key] }); len(found) > 0 {
			q.gets(found)
			maps.Copy(rescued, found)
			m.counts["rescue"]++
		}
	}
	for lsn := range rescued {
		m.messages[lsn].unroutable = false
	}
}

func (m *restoreModel) deliveries() []queue.Delivery {
	all := m.c.Sink.Take()
	for _, d := range all {
		m.c.Outlet.Sent(1, int64(d.Size))
	}
	return all
}

func (m *restoreModel) replay(q *modelQueue) {
	from, ended := m.somewhere(), len(strings.Fields(m.c.Sink.Cancels()))
	m.Succeeds(m.Compact())
	wanted := slices.DeleteFunc(q.routed.sorted(), func(lsn segment.LSN) bool { return lsn < from })
	consumer := &queue.Consumer{Session: m.c.Ch.Session, Tag: "replay", NoAck: true, Arguments: amqp.Table{"x-replay-from": int64(from), "x-replay-ends": true}}
	if !m.done("replay", m.c.Consume(q.name, consumer, func() {}), from) {
		return
	}
	m.c.Handled()
	m.flush(nil)
	m.c.Sink.Await(m, "end of the replay", func() bool { return len(m.c.Sink.Mu.Cancels) > ended })
	var got []segment.LSN
	for _, d := range m.deliveries() {
		got = append(got, d.LSN)
	}
	coretest.Want(m, "replay", got, wanted)
}

// consume takes some messages, and settles some of those that it has.
func (m *restoreModel) consume(q *modelQueue) {
	for range m.IntN(25) {
		_, err := m.c.Take(q.name, m.c.Ch, false)
		m.Succeeds(err)
	}
	q.taken = slices.DeleteFunc(append(q.taken, m.deliveries()...), func(d queue.Delivery) bool {
		outcome := []queue.Outcome{queue.Acked, queue.Acked, queue.Rejected, queue.Rejected, queue.Returned}[m.IntN(5)]
		if m.IntN(4) == 0 {
			return false
		}
		m.c.Ch.Settle(0, d.Tag, false, outcome)
		if outcome != queue.Returned {
			delete(q.holds, d.LSN)
		}
		if outcome == queue.Rejected {
			q.rejected[d.LSN] = true
		}
		return true
	})
	m.c.MustFlush()
}

func (m *restoreModel) purge(q *modelQueue) {
	n, err := m.c.Purge(q.name)
	m.Succeeds(err)
	if n == 0 {
		return
	}
	q.purged, q.holds = q.holds, lsnSet{}
	for _, d := range q.taken {
		delete(q.purged, d.LSN)
		q.holds[d.LSN] = true
	}
}

// undo removes the messages from lost that did not return. Only those that are older than the history may be missing.
func (m *restoreModel) undo(q *modelQueue, kind past.Kind, lost lsnSet, needs ...segment.LSN) bool {
	u, err := m.c.Undo(past.Query{Queue: q.name, Kind: kind}, false)
	if !m.done("undo "+string(kind), err, append(lost.sorted(), needs...)...) {
		return false
	}
	all, back := len(lost), lsnSet{}
	for i := range u.Lists {
		for restored := range u.Lists[i].All {
			back[restored.LSN] = true
		}
	}
	complete := m.complete()
	maps.DeleteFunc(lost, func(lsn segment.LSN, _ bool) bool { return u.Partial && !back[lsn] && lsn < complete })
	if kind != past.Rejection {
		coretest.Want(m, "missing messages", u.Missing, all-len(lost))
	}
	return true
}

func (m *restoreModel) undoPurge(q *modelQueue) {
	if len(q.purged) > 0 && m.undo(q, past.Purge, q.purged) {
		q.gets(q.purged)
		q.purged = nil
	}
}

// undoRejections leaves out a series whose beginning may be gone: what the history has of it counts as the series then.
func (m *restoreModel) undoRejections(q *modelQueue) {
	m.Succeeds(m.Compact())
	if len(q.rejected) > 0 && q.rejected.sorted()[0] >= m.complete() && m.undo(q, past.Rejection, q.rejected) {
		q.gets(q.rejected)
	}
}

func (m *restoreModel) deleteAndUndo(q *modelQueue) {
	m.flush(nil)
	snapshot := m.Broker.Log().SnapshotLSN() // which tells what the queue was
	_, err := m.c.DeleteQueue(q.name, false, false)
	m.Succeeds(err)
	before := *q
	if m.IntN(2) == 0 {
		m.declare(q) // as programs do when they connect again
	}
	if m.IntN(2) == 0 {
		m.tidy(nil)
	}
	undone := m.IntN(3) > 0 && m.undo(q, past.Deletion, before.holds, snapshot)
	m.declare(q)
	if undone {
		q.keys, q.had, q.routed = before.keys, before.had, before.routed
		q.gets(before.holds)
	}
}

// age fills the log with what nobody needs.
func (m *restoreModel) age(*modelQueue) {
	m.c.Send(m.c.Durable("ballast"), strings.Repeat("x", 12<<10))
	_, err := m.c.Purge("ballast")
	m.Succeeds(err)
}

func (m *restoreModel) tidy(*modelQueue) {
	m.Succeeds(m.Broker.Internals().Store.Checkpoints.Write())
	m.Succeeds(m.Compact())
}

func (m *restoreModel) kill(*modelQueue) {
	m.flush(nil)
	m.Succeeds(m.Compact())
	m.counts["compactions"] += m.Broker.CompactionStats().Runs
	m.Crash([]func(string){m.Verifies(), coretest.LoseIndex}[:1+m.IntN(2)]...)
	m.c, m.late = m.Client(), m.Client()
	for _, q := range m.queues {
		q.taken = nil
		maps.DeleteFunc(q.holds, func(lsn segment.LSN, _ bool) bool { return m.messages[lsn].transient })
	}
}

func (m *restoreModel) compare(step string) {
	contents, err := m.Contents()
	m.Succeeds(err)
	for _, q := range m.queues {
		real, _ := m.c.VHost().Topology.Router.Queue(q.name)
		if got := contents[real.ID]; !slices.Equal(got, q.holds.sorted()) {
			m.Fatalf("after %s: %s holds\n%v, want\n%v", step, q.name, got, q.holds.sorted())
		}
	}
}

func (m *restoreModel) run() {
	m.c, m.late = m.Client(), m.Client()
	for i := range m.queues {
		m.queues[i] = &modelQueue{name: fmt.Sprint("q", i)}
		m.declare(m.queues[i])
	}
	often := []func(*modelQueue){m.stage, m.flush, m.consume, m.age}
	steps := append(slices.Repeat(often, 3), m.backfill, m.backfill, m.rescue, m.replay, m.purge, m.undoPurge, m.undoPurge, m.undoRejections, m.deleteAndUndo, m.tidy)
	for i := 1; i <= 120; i++ {
		n := m.IntN(len(steps))
		steps[n](m.queues[m.IntN(len(m.queues))])
		m.compare(fmt.Sprintf("step %d, of kind %d", i, n))
		if i%60 == 0 {
			m.kill(nil)
			m.compare(fmt.Sprintf("the crash behind step %d", i))
		}
	}
}

// Replay, backfill, undo and rescue give exactly the right messages, or say that history is gone.
func TestHistoryIsExact(t *testing.T) {
	t.Parallel()
	var total struct {
		sync.Mutex
		counts map[string]int
	}
	total.counts = make(map[string]int)
	t.Cleanup(func() { t.Log(total.counts) })
	for seed := range cmp.Or(*restoreSeeds, testsize.Pick(1, 12, 100)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			m := &restoreModel{
				Fixture: coretest.OpenWith(t, broker.Config{SegmentSize: 16 << 10, RetainBytes: 64 << 10, KeepUnroutable: true}), Rand: rand.New(rand.NewPCG(uint64(seed), 2)),
				staged: map[string]*modelMessage{}, messages: map[segment.LSN]*modelMessage{}, counts: map[string]int{},
			}
			m.run()
			total.Lock()
			defer total.Unlock()
			for what, n := range m.counts {
				total.counts[what] += n
			}
		})
	}
}
