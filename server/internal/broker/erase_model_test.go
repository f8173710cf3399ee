package broker_test

import (
	"cmp"
	"flag"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/testsize"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/past"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
	"github.com/millrace-mq/millrace/wal"
)

var erasureSeeds = flag.Int("erasure.seeds", 0, "how many runs TestErasureAgreesWithAModel makes; 0 follows the size of the test run")

// erasureModel keeps its lists as if nothing were erased. The broker must have the same without the erased bodies.
//
// The queue "work" dead-letters to "dead", whose messages are moved to "parked". "replayed" is emptied and sought, and "later" has
// scheduled messages.
type erasureModel struct {
	*coretest.Fixture
	*rand.Rand
	c         *coretest.Client
	published []string
	erased    map[string]bool
	ready     map[string][]string // by queue, in any order
	taken     []takenMessage      // of "work"
	waiting   []string
	replayed  []string // all that the queue has ever had
	stream    []string // by offset
}

func (m *erasureModel) left(bodies []string) []string {
	return slices.DeleteFunc(slices.Sorted(slices.Values(bodies)), func(body string) bool { return m.erased[body] })
}

func (m *erasureModel) publish() {
	body := fmt.Sprintf("%016x", m.Uint64())
	m.published = append(m.published, body)
	switch m.IntN(5) {
	case 0:
		m.c.SendWith("later", body, coretest.DelayedBy(24*time.Hour))
		m.waiting = append(m.waiting, body)
	case 1, 2:
		m.c.Post("amq.direct", "all", coretest.Persistent, body)
		m.ready["work"], m.ready["replayed"] = append(m.ready["work"], body), append(m.ready["replayed"], body)
		m.replayed, m.stream = append(m.replayed, body), append(m.stream, body)
	default:
		m.c.Send("work", body)
		m.ready["work"] = append(m.ready["work"], body)
	}
}

func (m *erasureModel) erase() {
	candidates := m.left(m.published)
	if len(m.taken) > 0 && m.IntN(3) == 0 {
		candidates = m.left([]string{m.taken[0].body})
	}
	m.eraseOneOf(candidates)
}

func (m *erasureModel) eraseOneOf(bodies []string) {
	if len(bodies) > 0 {
		body := bodies[m.IntN(len(bodies))]
		eraseBody(m.Fixture, body)
		m.erased[body] = true
	}
}

func (m *erasureModel) take() {
	if len(m.left(m.ready["work"])) == 0 {
		return
	}
	d := m.c.TakeOne("work")
	body := m.c.Body(d.LSN)
	m.c.View.Release()
	i := slices.Index(m.ready["work"], body)
	if i < 0 || m.erased[body] {
		m.Fatalf("got %s, which is not in the queue", body)
	}
	m.ready["work"], m.taken = slices.Delete(m.ready["work"], i, i+1), append(m.taken, takenMessage{"work", body, d.Tag})
}

func (m *erasureModel) settle() {
	if len(m.taken) == 0 {
		return
	}
	held, outcome := m.taken[0], []queue.Outcome{queue.Acked, queue.Returned, queue.Rejected, queue.Rejected}[m.IntN(4)]
	m.taken = m.taken[1:]
	m.c.Ch.Settle(0, held.tag, false, outcome)
	m.c.MustFlush()
	switch outcome {
	case queue.Returned:
		m.ready["work"] = append(m.ready["work"], held.body)
	case queue.Rejected:
		m.ready["dead"] = append(m.ready["dead"], held.body)
		if m.IntN(4) == 0 { // while the dead letter may be under way
			m.eraseOneOf(m.left([]string{held.body}))
		}
		m.c.AwaitReady("dead", len(m.left(m.ready["dead"])))
	}
}

func (m *erasureModel) move() {
	m.c.MoveTo("dead", "parked")
	m.ready["parked"], m.ready["dead"] = append(m.ready["parked"], m.ready["dead"]...), nil
}

func (m *erasureModel) release() {
	if waiting := m.left(m.waiting); len(waiting) > 0 {
		m.c.MustRelease("later", waiting...)
		m.ready["later"], m.waiting = append(m.ready["later"], waiting...), nil
	}
}

func (m *erasureModel) purgeAndUndo() {
	name := []string{"work", "dead", "parked"}[m.IntN(3)]
	if len(m.left(m.ready[name])) < 2 {
		return
	}
	m.c.MustPurge(name)
	m.eraseOneOf(m.left(m.ready[name]))
	if m.IntN(3) == 0 {
		awaitRewrites(m.Fixture)
	}
	m.c.UndoLast(name, past.Purge)
}

func (m *erasureModel) consume() {
	look := m.Client()
	defer look.Disconnect()
	m.compare("replayed", look.Empty("replayed"))
	m.ready["replayed"] = nil
}

func (m *erasureModel) seek() {
	m.c.MustSeek("replayed", coretest.LongAgo)
	m.ready["replayed"] = slices.Clone(m.replayed)
}

func (m *erasureModel) end() {
	switch m.IntN(3) {
	case 0:
		m.Restart()
	case 1:
		m.Crash(m.Verifies())
	default:
		m.Crash(coretest.LoseIndex)
	}
	for _, held := range m.taken {
		m.ready["work"] = append(m.ready["work"], held.body)
	}
	m.c, m.taken = m.Client(), nil
	m.check()
}

func (m *erasureModel) compare(name, bodies string) {
	m.Helper()
	if got, want := slices.Sorted(slices.Values(strings.Fields(bodies))), m.left(m.ready[name]); !slices.Equal(got, want) {
		m.Fatalf("%s has %v, want %v", name, got, want)
	}
}

func (m *erasureModel) check() {
	look := m.Client()
	defer look.Disconnect()
	for _, name := range []string{"work", "dead", "parked", "replayed", "later"} {
		m.compare(name, look.InOrder(name))
	}
	reader := m.ReadStream("stream", "reader", "first")
	defer reader.Disconnect()
	reader.Sink.Await(m, "the stream", func() bool { return len(reader.Sink.Mu.Deliveries) >= len(m.stream) })
	for i, d := range reader.Sink.Take() { // a front end skips the erased ones
		offset, _ := d.Offset()
		r := reader.Record(d.LSN)
		if p, _ := r.Publish(); int(offset) != i || (r.Kind() == segment.KindErased) != m.erased[m.stream[i]] || r.Kind() != segment.KindErased && string(p.Body) != m.stream[i] {
			m.Fatalf("entry %d of the stream has the offset %d and the body %q, want %s", i, offset, p.Body, m.stream[i])
		}
	}
}

// checkFiles reads the log without its marks, so that nothing is hidden.
func (m *erasureModel) checkFiles() {
	awaitRewrites(m.Fixture)
	m.Stop()
	for body := range m.erased {
		coretest.Want(m, "files with "+body, filesWithText(m.Fixture, body), nil)
	}
	log, err := wal.Open(wal.Config{Dir: filepath.Join(m.Config.Data, "log"), SegmentSize: m.Config.SegmentSize})
	m.Succeeds(err)
	defer log.Close()
	cursor := log.Cursor(1)
	defer cursor.Close()
	var bodies []string
	for cursor.Next() {
		if p, err := cursor.Record().Publish(); err == nil {
			bodies = append(bodies, string(p.Body))
		}
	}
	m.Succeeds(cursor.Err())
	coretest.Want(m, "the messages of the log", slices.Compact(slices.Sorted(slices.Values(bodies))), m.left(m.published))
}

func TestErasureAgreesWithAModel(t *testing.T) {
	t.Parallel()
	for seed := range cmp.Or(*erasureSeeds, testsize.Pick(1, 3, 60)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			m := &erasureModel{
				Fixture: coretest.OpenWith(t, broker.Config{SegmentSize: 16 << 10, RetainBytes: 1 << 30}),
				Rand:    rand.New(rand.NewPCG(uint64(seed), 4)), erased: map[string]bool{}, ready: map[string][]string{},
			}
			m.c = m.Client()
			m.c.DurableBound("amq.fanout", "dead", "")
			m.c.DurableWith("work", coretest.DeadLetters)
			m.c.Stream("stream", nil)
			m.c.Durable("parked")
			m.c.Durable("later")
			for _, name := range []string{"work", "stream", m.c.Durable("replayed")} {
				m.c.Bind("amq.direct", name, "all")
			}
			steps := slices.Concat(
				slices.Repeat([]func(){m.publish, m.publish, m.take, m.settle}, 4),
				[]func(){m.take, m.erase, m.erase, m.move, m.release, m.purgeAndUndo, m.consume, m.seek, m.Checkpoint, m.check},
			)
			for i := 1; i <= 200; i++ {
				steps[m.IntN(len(steps))]()
				if i%50 == 0 {
					m.end()
				}
			}
			m.checkFiles()
		})
	}
}
