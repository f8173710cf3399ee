package broker_test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

const spillQueues = 20

// openForSpills returns a broker with a checkpoint of empty queues behind amq.fanout, and the budget of its later replays.
func openForSpills(t *testing.T) (f *coretest.Fixture, budget int64) {
	f = coretest.OpenWith(t, broker.Config{RetainBytes: 1 << 30})
	c := f.Client()
	for n := range spillQueues {
		c.Bind("amq.fanout", c.Durable(fmt.Sprint("q", n)), "")
	}
	f.Checkpoint()
	f.Config.Alarms.Memory.Bytes, f.Config.Logs = 12<<30, 16<<10
	return f, broker.WriteBuffer(12<<30, f.Config.Logs)
}

func broadcastNumbers(f *coretest.Fixture, count int) {
	c := f.Client()
	for n := range count {
		c.Post("amq.fanout", "", amqp.Properties{DeliveryMode: 2}, fmt.Sprint(n))
	}
	c.SendConfirmed("q0", "last")
}

func TestLongReplayKeepsToItsBudget(t *testing.T) {
	t.Parallel()
	for name, harm := range map[string]func(string){"without an index": coretest.LoseIndex, "after a checkpoint": func(string) {}} {
		for _, messages := range []int{2000, 20_000} {
			t.Run(fmt.Sprint(messages, " ", name), func(t *testing.T) {
				f, budget := openForSpills(t)
				broadcastNumbers(f, messages)
				c := f.Client()
				c.MustConsume("q1", queue.Consumer{Tag: "c", Limit: 3})
				c.Received(3)
				c.Ack(2, false) // the replay has paged this entry out by then
				c.DiscardQueue("q2")
				f.Crash(harm)

				var resident int64
				for q := range f.Broker.Internals().Store.Hosts()[0].QueuesInTurn {
					for level := range q.Levels() {
						resident += level.Memory()
					}
				}
				// So small a budget makes small chunks. Their directory takes up to a byte per entry, where a page takes eight.
				if most := 2*budget + int64(messages*spillQueues); resident > most {
					t.Errorf("the entries take %d bytes, want at most %d", resident, most)
				}
				for range 2 {
					coretest.Want(t, "q1", f.Client().Ready("q1"), messages-1)
					coretest.Want(t, "q3", f.Client().Ready("q3"), messages)
					f.Restart()
					coretest.Want(t, "rebuilt after a clean stop", f.Broker.Recovery().Rebuilt, false)
					coretest.Want(t, "saved checkpoint", groupdir.Has(f.Config.Data, "index/before-replay"), false)
				}
			})
		}
	}
}

// A power cut or a new leader can take back records that a replay has spilled.
func TestCrashForgetsWhatAReplayHasSpilled(t *testing.T) {
	t.Parallel()
	for _, rebuilds := range []bool{false, true} {
		f, _ := openForSpills(t)
		broadcastNumbers(f, 10)
		shorter := f.CopyData()
		broadcastNumbers(f, 2000)
		f.Crash(func(data string) {
			if rebuilds {
				coretest.LoseIndex(data)
			}
		})
		coretest.Want(t, "marked", groupdir.Has(f.Config.Data, index.RebuildMarker("index")), true)
		backup := filepath.Join(t.TempDir(), "backup")
		_, err := f.Broker.Internals().Store.Backups.Write(t.Context(), backup)
		f.Succeeds(err)
		coretest.Want(t, "index in a backup", groupdir.Has(backup, "index"), false)

		f.Crash()
		coretest.Want(t, "messages", f.Client().Ready("q1"), 2010)
		f.Crash(func(data string) {
			log := filepath.Join(data, "log")
			f.Succeeds(os.RemoveAll(log), os.Rename(filepath.Join(shorter, "log"), log))
		})
		coretest.Want(t, "messages of the shorter log", f.Client().Ready("q1"), 10)
		coretest.Want(t, "rebuilt", f.Broker.Recovery().Rebuilt, rebuilds)
		left, _ := filepath.Glob(filepath.Join(f.Config.Data, "index.*")) // the pattern is valid
		coretest.Want(t, "leftovers", len(left), 0)
	}
}
