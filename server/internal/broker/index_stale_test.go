package broker_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

// An index that was put back from any earlier time brings no consumed message back: it is brought up to date, rebuilt, or
// refused.
func TestOlderIndexBesideANewerLogCountsNothingTwice(t *testing.T) {
	t.Parallel()
	for _, pinned := range []bool{true, false} {
		t.Run(fmt.Sprintf("an old message is %t", pinned), func(t *testing.T) {
			t.Parallel()
			f := coretest.OpenWith(t, coretest.SmallFiles)
			c := f.Client()
			c.Durable("pin")
			c.Durable("q")
			if pinned {
				c.SendConfirmed("pin", "stuck")
			}
			c.MustConsume("q", queue.Consumer{Tag: "c", Limit: 60})
			var older []string
			tag := queue.Tag(0)
			for round := range 8 {
				for n := range 60 {
					c.Send("q", fmt.Sprint(round, "-", n, strings.Repeat("x", 300)))
				}
				c.Received(60)
				f.Checkpoint()
				older = append(older, f.CopyData()) // with 60 in flight
				tag += 60
				c.Ack(tag, true)
				if round%2 == 1 {
					f.Traffic(200)
				}
				f.Pass()
				older = append(older, f.CopyData())
			}
			c.SendConfirmed("q", "last")
			c.Disconnect()
			f.FlushJournal()
			now := f.CopyData()
			for i, old := range older {
				cfg := f.Config
				cfg.Data = filepath.Join(t.TempDir(), "data")
				if err := os.CopyFS(cfg.Data, os.DirFS(now)); err != nil {
					t.Fatal(err)
				}
				coretest.LoseIndex(cfg.Data)
				if err := os.CopyFS(filepath.Join(cfg.Data, "index"), os.DirFS(filepath.Join(old, "index"))); err != nil {
					t.Fatal(err)
				}
				b, err := broker.Open(cfg)
				if err != nil {
					t.Logf("index %d: refused: %v", i, err)
					continue
				}
				g := &coretest.Fixture{TB: t, Config: cfg, Broker: b}
				if got, pins := g.Client().Ready("q"), g.Client().Ready("pin"); got != 1 || pins != map[bool]int{true: 1}[pinned] {
					t.Errorf("index %d: %d messages, want 1; %d old ones; rebuilt: %t", i, got, pins, b.Recovery().Rebuilt)
				}
				g.Stop()
			}
		})
	}
}
