package partstest_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace-mq/millrace/server/internal/rigs/feedtest"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/past"
	"github.com/millrace-mq/millrace/server/internal/cluster/follower"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
	"github.com/millrace-mq/millrace/tools/logtest"
	"github.com/millrace-mq/millrace/wal/lookup"
)

// wholeHistory has small files, and keeps them all.
var wholeHistory = broker.Config{SegmentSize: 64 << 10, RetainBytes: 1 << 30, CheckpointEvery: 5 * time.Second}

func inFakeTime(t *testing.T, cfg broker.Config, test func(*testing.T, *coretest.Fixture)) {
	t.Parallel()
	cfg.Alarms.Every = time.Hour
	synctest.Test(t, func(t *testing.T) { test(t, coretest.OpenWith(t, cfg)) })
}

func filterPaths(f *coretest.Fixture) []string {
	paths, err := filepath.Glob(filepath.Join(f.Config.Data, "filters", "*"))
	f.Succeeds(err)
	return paths
}

func wantAllFilters(f *coretest.Fixture) {
	f.Helper()
	files := f.Broker.Log().Segments()
	coretest.Want(f, "filters", len(filterPaths(f)), len(files)-1)
	for _, file := range files[:len(files)-1] {
		if lookup.FolderOf(f.Config.Data).Open(file) == nil {
			f.Errorf("%s has no filter", file.Path)
		}
	}
}

func explain(t *testing.T, f *coretest.Fixture, args string) string {
	return explainWith(t, logtest.Run, f, args)
}

func explainWith(t *testing.T, run func(*testing.T, ...string) (int, string, string), f *coretest.Fixture, args string) string {
	code, out, told := run(t, append([]string{"explain", "--data", f.Config.Data}, strings.Fields(args)...)...)
	return fmt.Sprintf("%s%sexit %d", out, told, code)
}

func TestFiltersFollowTheFilesThatStay(t *testing.T) {
	inFakeTime(t, coretest.ShortHistory, func(t *testing.T, f *coretest.Fixture) {
		f.Traffic(200)
		coretest.Elapse(2 * time.Minute)
		wantAllFilters(f)

		f.OldBacklog(nil)
		coretest.Elapse(2 * time.Minute)
		wantAllFilters(f)

		paths := filterPaths(f)
		f.Succeeds(os.Remove(paths[0]), os.WriteFile(paths[1], []byte("damaged"), 0o600))
		f.Restart()
		coretest.Elapse(2 * time.Minute)
		wantAllFilters(f)
	})
}

func TestBusyBrokerBuildsFiltersOnlyForLastingFiles(t *testing.T) {
	for name, retained := range map[string]int64{"short history": 128 << 10, "long history": 1 << 30} {
		t.Run(name, func(t *testing.T) {
			cfg := wholeHistory
			cfg.RetainBytes = retained
			inFakeTime(t, cfg, func(t *testing.T, f *coretest.Fixture) {
				built := false
				for range 20 {
					f.Traffic(60)
					coretest.Elapse(15 * time.Second)
					built = built || strings.Contains(fmt.Sprint(filterPaths(f)), ".seg")
				}
				coretest.Want(f, "filters were built", built, retained == 1<<30)
			})
		})
	}
}

func TestFiltersWaitForDiskSpace(t *testing.T) {
	cfg, free := coretest.WithFreeSpace(wholeHistory)
	inFakeTime(t, cfg, func(t *testing.T, f *coretest.Fixture) {
		c := f.Client()
		c.Durable("q")
		for i := range 50 {
			c.Send("q", coretest.Numbered(i))
		}
		free.Store(1000)
		coretest.Elapse(5 * time.Minute)
		coretest.Want(f, "filters", len(filterPaths(f)), 0)
		free.Store(1 << 40)
		c.Durable("more")
		coretest.Elapse(2 * time.Minute)
		wantAllFilters(f)
	})
}

// The test damages the files between the messages and their fates. A command that reads one reports the damage.
func TestExplainFindsALateFateWithoutReadingTheFilesBetween(t *testing.T) {
	inFakeTime(t, wholeHistory, func(t *testing.T, f *coretest.Fixture) {
		c := f.Client()
		c.DurableBound("amq.fanout", "dead", "")
		for _, name := range []string{"acked", "rejected", "restored", "deleted", "stuck"} {
			c.DurableWith(name, coretest.DeadLetters)
			c.SendNow("", name, amqp.Properties{DeliveryMode: amqp.Persistent, MessageID: name, CorrelationID: "all"}, "")
		}
		c.Deduplicating("once", coretest.ByCache(100))
		c.SendNow("", "once", coretest.Keyed("repeated"), "")
		f.Succeeds(c.StageHeldAs("held", "", "acked", coretest.Keyed("held"), ""))
		c.MustFlush()
		c.MustPurge("restored")
		f.Succeeds(f.Client().Get("stuck"))
		others := func(n int) int { // they pass the stuck message in its own queue
			for i := range n {
				c.SendWith("stuck", fmt.Sprint(i), amqp.Table{"padding": coretest.Numbered(i)})
				c.GiveBack("stuck", queue.Acked)
				c.DiscardQueue(c.Durable("brief"))
				coretest.Elapse(10 * time.Millisecond)
			}
			return len(f.Broker.Log().Segments())
		}
		from, to := others(70), others(100)
		others(50)
		c.GiveBack("acked", queue.Acked)
		c.GiveBack("rejected", queue.Rejected)
		c.UndoLast("restored", past.Purge)
		c.DiscardQueue("deleted")
		c.SendNow("", "once", coretest.Keyed("repeated"), "")
		c.CommitEach("held")
		others(30)
		between := f.Broker.Log().Segments()[from:to]
		f.Stop()
		f.Succeeds(lookup.Update(t.Context(), f.Config.Data))
		for _, file := range between {
			data, err := os.ReadFile(file.Path)
			clear(data[file.End/8 : file.End])
			f.Succeeds(err, os.WriteFile(file.Path, data, 0o600))
		}
		for args, want := range map[string]string{
			"--message-id acked": "acked by basic.get", "--message-id rejected --follow": "dead-lettered as message",
			"--message-id restored": "restored to the queue", "--message-id deleted": "deleted with the queue by user",
			"--message-id stuck": "still in the queue", "--message-id repeated": "dropped 1 duplicate", "--message-id held": "committed",
			"--correlation-id all": "6 messages", "--message-id absent": "not found",
		} {
			if got := explain(t, f, args); !strings.Contains(got, want) || strings.Contains(got, ".seg") {
				t.Errorf("%s: want %q and no damage:\n%.1500s", args, want, got)
			}
		}
		f.Succeeds(os.RemoveAll(filepath.Join(f.Config.Data, "filters")))
		if got := explain(t, f, "--message-id stuck"); !strings.Contains(got, ".seg") {
			t.Errorf("a scan has not met the damage:\n%s", got)
		}
	})
}

func TestFollowerBuildsItsOwnFilters(t *testing.T) {
	inFakeTime(t, wholeHistory, func(t *testing.T, f *coretest.Fixture) {
		data := t.TempDir()
		replica, err := follower.Open(follower.Config{Data: data, SegmentSize: wholeHistory.SegmentSize})
		f.Succeeds(err)
		defer replica.Close()
		feed, err := feedtest.New(replica, f.Config.Data)
		f.Succeeds(err)
		defer feed.Close()
		f.Traffic(200)
		coretest.Elapse(time.Minute)
		f.Succeeds(feed.CatchUp())
		coretest.Elapse(2 * time.Minute)
		filters, err := os.ReadDir(string(lookup.FolderOf(data)))
		f.Succeeds(err)
		coretest.Want(f, "filters", len(filters), len(f.Broker.Log().Segments())-1)
	})
}
