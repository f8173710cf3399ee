package partstest_test

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/testsize"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/past"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
	"github.com/millrace-mq/millrace/tools/logtest"
	"github.com/millrace-mq/millrace/wal/lookup"
)

func TestExplainSaysTheSameWithAnyFilters(t *testing.T) {
	t.Parallel()
	for seed := range uint64(testsize.Pick(2, 6, 200)) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			cfg := wholeHistory
			cfg.RetainBytes = []int64{1 << 30, 384 << 10, 128 << 10}[seed%3]
			cfg.UndoTime, cfg.KeepUnroutable = time.Duration(seed%2)*time.Hour, true
			inFakeTime(t, cfg, func(t *testing.T, f *coretest.Fixture) {
				w := &workload{Rand: rand.New(rand.NewPCG(seed, 0)), f: f}
				w.play(100)
				// The log goes back, and keeps the filters of the files that it has lost.
				f.Stop()
				earlier := t.TempDir()
				f.Succeeds(os.CopyFS(earlier, os.DirFS(f.Config.Data)), os.RemoveAll(filepath.Join(earlier, "filters")))
				f.Start()
				w.play(50)
				f.Stop()
				f.Succeeds(lookup.Update(t.Context(), f.Config.Data))
				stale := os.DirFS(filepath.Join(f.Config.Data, "filters"))
				f.Config.Data = earlier
				f.Start()
				w.play(100)
				questions := w.questions()
				f.Stop()

				folder, scanned := filepath.Join(earlier, "filters"), map[string]string{}
				f.Succeeds(os.RemoveAll(folder))
				for _, args := range questions {
					scanned[args] = explainWith(t, logtest.RunPlain, f, args)
				}
				compare := func(filters string, share int) {
					for _, args := range questions {
						if w.IntN(share) > 0 {
							continue
						}
						if got := explain(t, f, args); got != scanned[args] {
							t.Fatalf("explain %s, with %s filters:\n%s\nwithout:\n%s", args, filters, got, scanned[args])
						}
					}
				}
				compare("missing", 1)
				f.Succeeds(os.CopyFS(folder, stale))
				compare("stale", 3)
				f.Succeeds(lookup.Update(t.Context(), earlier))
				compare("sound", 1)
				w.damageFilters()
				compare("damaged", 2)
			})
		})
	}
}

// workload does random things to a broker. Many are refused, as when a queue is empty, which is fine.
type workload struct {
	*rand.Rand
	f        *coretest.Fixture
	c        *coretest.Client
	ids      int
	branches []string
}

var workloadQueues = []topology.QueueDeclaration{
	{Name: "dead", Durable: true},
	{Name: "dying", Durable: true, Arguments: coretest.DeadLetters},
	{Name: "brief"},
	{Name: "once", Durable: true, Arguments: coretest.ByCache(100)},
	{Name: "groups", Durable: true, Arguments: amqp.Table{"x-message-groups": true, "x-retry-delays": "5s"}},
}

func (w *workload) play(steps int) {
	w.c = w.f.Client()
	for range steps {
		w.step(w.c.Queue(workloadQueues[w.IntN(len(workloadQueues))]))
		coretest.Elapse(time.Duration(w.IntN(300)) * time.Millisecond)
		if w.IntN(10) == 0 {
			w.f.Traffic(w.IntN(200))
		}
	}
}

func (w *workload) properties() amqp.Properties {
	w.ids++
	p := coretest.Keyed(fmt.Sprint("m", w.IntN(w.ids)))
	p.CorrelationID, p.DeliveryMode = fmt.Sprint("c", w.IntN(10)), byte(min(2, 1+w.IntN(5)))
	p.Headers["traceparent"], p.Headers["x-group-id"] = fmt.Sprintf("00-%032x-00f067aa0ba902b7-01", w.IntN(10)), fmt.Sprint(w.IntN(2))
	if w.IntN(6) == 0 {
		p.Headers["x-opt-delivery-delay"] = int64(w.IntN(10_000))
	}
	return p
}

func (w *workload) step(name string) {
	c, body := w.c, strings.Repeat("x", w.IntN(3000))
	switch n := w.IntN(32); n {
	case 0:
		c.MustPurge(name)
	case 1:
		c.DiscardQueue(name)
	case 2, 3:
		_, _ = c.Undo(past.Query{Queue: name}, false)
	case 4:
		_, _ = c.Seek(name, time.Now().Add(-time.Duration(w.IntN(10))*time.Second), false)
	case 5:
		w.f.Restart()
		w.c = w.f.Client()
	case 6:
		w.f.Pass()
	case 7:
		c.DurableBound("amq.fanout", "dead", "")
		c.Bind("amq.topic", name, "#")
		c.SendNow("amq.topic", "all", w.properties(), body)
	case 8:
		c.DelayedExchange("later", "direct", "dead", "k")
		p := w.properties()
		p.Headers = amqp.Table{"x-delay": int32(w.IntN(20_000))}
		c.SendNow("later", "k", p, body)
	case 9:
		_ = c.DeleteExchange("later", false)
	case 10:
		_, _ = c.MoveAll(name, broker.Address{Queue: "dead"}, nil)
	case 11, 12, 13:
		w.transact(name, n)
	case 14, 15, 16, 17, 18, 19, 20:
		if c.Get(name) == nil {
			c.Received(1)
			c.Ch.Settle(0, c.Ch.Last(), false, []queue.Outcome{queue.Acked, queue.Rejected, queue.Returned}[n%3])
		}
	default:
		c.SendNow("", name, w.properties(), body)
	}
	w.c.MustFlush()
}

func (w *workload) transact(name string, n int) {
	c, p := w.c, w.properties()
	switch branch := fmt.Sprint(w.ids); {
	case n == 11:
		_ = c.StageHeldAs(branch, "", name, p, "")
		w.branches = append(w.branches, branch)
	case n == 12 && c.Get(name) == nil:
		c.Received(1)
		work := c.WorkOf(name, "prepared")
		_ = c.Ch.AcceptInto(work, c.Ch.Last())
		c.PrepareAs("x"+branch, work)
		w.branches = append(w.branches, "x"+branch)
	case len(w.branches) > 0:
		_, _ = c.VHost().Decide(coretest.BranchID(w.branches[0]), w.IntN(2) == 0, broker.Decider{})
		w.branches = w.branches[1:]
	}
}

// questions returns command lines for all of the workload's messages, and for some other records and ids.
func (w *workload) questions() (all []string) {
	w.f.Succeeds(w.f.EachRecord(func(r segment.Record, _ []segment.QueueID) {
		if p, err := r.Publish(); err == nil && len(p.Body) != 1000 || w.IntN(300) == 0 {
			all = append(all, fmt.Sprint(r.LSN(), []string{"", " --json", " --follow"}[w.IntN(3)]))
		}
	}))
	for i := range 6 {
		all = append(all, fmt.Sprint("--message-id m", w.IntN(w.ids/2)), fmt.Sprint("--correlation-id c", i), fmt.Sprintf("--trace-id %032x", i),
			fmt.Sprint(1+w.IntN(2000)))
	}
	return all
}

func (w *workload) damageFilters() {
	paths := filterPaths(w.f)
	for i, path := range paths {
		data, err := os.ReadFile(path)
		w.f.Succeeds(err)
		switch w.IntN(6) {
		case 0:
			data[w.IntN(len(data))] ^= 1 << w.IntN(8)
		case 1:
			data = data[:w.IntN(len(data))]
		case 2:
			data, err = os.ReadFile(paths[(i+1)%len(paths)])
		}
		w.f.Succeeds(err, os.WriteFile(path, data, 0o600))
	}
}
