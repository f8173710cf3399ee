package broker_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// An index that was put back from any earlier time brings no consumed message back: it is brought up to date, made anew, or
// refused.
func TestOlderIndexBesideANewerLogCountsNothingTwice(t *testing.T) {
	t.Parallel()
	for _, pinned := range []bool{true, false} {
		t.Run(fmt.Sprintf("an old message is %t", pinned), func(t *testing.T) {
			t.Parallel()
			f := openWith(t, smallFiles)
			c := f.client()
			c.durable("pin")
			c.durable("q")
			if pinned {
				c.sendConfirmed("pin", "stuck")
			}
			c.consume("q", queue.Consumer{Tag: "c", Limit: 60})
			var older []string
			tag := queue.Tag(0)
			for round := range 8 {
				for n := range 60 {
					c.send("q", fmt.Sprint(round, "-", n, strings.Repeat("x", 300)))
				}
				c.received(60)
				f.checkpoint()
				older = append(older, f.copyData()) // with 60 in flight
				tag += 60
				c.ack(tag, true)
				if round%2 == 1 {
					f.traffic(200)
				}
				f.pass()
				older = append(older, f.copyData())
			}
			c.sendConfirmed("q", "last")
			c.close()
			f.broker.FlushJournal()
			now := f.copyData()
			for i, old := range older {
				cfg := f.cfg
				cfg.Data = filepath.Join(t.TempDir(), "data")
				if err := os.CopyFS(cfg.Data, os.DirFS(now)); err != nil {
					t.Fatal(err)
				}
				loseIndex(cfg.Data)
				if err := os.CopyFS(filepath.Join(cfg.Data, "index"), os.DirFS(filepath.Join(old, "index"))); err != nil {
					t.Fatal(err)
				}
				b, err := broker.Open(cfg)
				if err != nil {
					t.Logf("index %d: refused: %v", i, err)
					continue
				}
				g := &fixture{TB: t, cfg: cfg, broker: b}
				if got, pins := g.client().ready("q"), g.client().ready("pin"); got != 1 || pins != map[bool]int{true: 1}[pinned] {
					t.Errorf("index %d: %d messages, want 1; %d old ones; made anew: %t", i, got, pins, b.Recovery().Rebuilt)
				}
				g.stop()
			}
		})
	}
}
