package partstest_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker/past"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

// The commands that know their records in advance. Package admin tests those that it carries out itself.
func TestCommandsReadAQueueInBatches(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		headers amqp.Table
		run     func(*coretest.Client)
	}{
		"move": {run: func(c *coretest.Client) {
			c.MoveTo("q", c.Durable("other"))
			coretest.Want(c.F, "moved", c.InOrder("other"), coretest.ScatteredBodies())
		}},
		"release by id": {headers: coretest.DelayedBy(time.Hour), run: func(c *coretest.Client) { c.MustRelease("q", "7", "90") }},
		"longer TTL": {run: func(c *coretest.Client) {
			retimed := c.F.Host().Retimed.Load()
			c.F.Policy("^q$", amqp.Table{"message-ttl": int64(7_200_000)})
			c.F.Eventually("the new deadlines", func() bool { return c.F.Host().Retimed.Load() > retimed })
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f, disk := coretest.OpenCold(t)
			c := f.Client()
			f.Policy("^q$", amqp.Table{"message-ttl": int64(3_600_000)})
			disk.Scatter("", c.Durable("q"), test.headers)
			disk.Evict()
			test.run(f.Client())
			disk.WantBatches()
		})
	}
}

// These commands search the log, because no queue lists their messages.
func TestSearchesReadTheLogInRuns(t *testing.T) {
	t.Parallel()
	const messages = 4000
	bodies := slices.Repeat([]string{strings.Repeat("x", 1000)}, messages)
	purged := func(c *coretest.Client) { c.Send(c.Durable("q"), bodies...); c.MustPurge("q") }
	for name, test := range map[string]struct{ lose, restore func(*coretest.Client) }{
		"undo": {purged, func(c *coretest.Client) { c.UndoLast("q", past.Purge) }},
		"undo of a move": {
			func(c *coretest.Client) { c.Send(c.Durable("q"), bodies...); c.MoveTo("q", c.Durable("other")) },
			func(c *coretest.Client) { c.UndoLast("q", past.Move) },
		},
		"seek": {
			func(c *coretest.Client) { c.Send(c.Durable("q"), bodies...); c.Empty("q") },
			func(c *coretest.Client) { c.MustSeek("q", coretest.LongAgo) },
		},
		"rescue": {
			func(c *coretest.Client) {
				for _, body := range bodies {
					c.Post("amq.direct", "key", coretest.Persistent, body)
				}
			},
			func(c *coretest.Client) { c.DurableBound("amq.direct", "q", "key"); c.RescueAll() },
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f, disk := coretest.OpenCold(t)
			test.lose(f.Client())
			disk.Evict()
			c := f.Client()
			test.restore(c)
			coretest.Want(t, "restored", c.Ready("q"), messages)
			disk.WantWaits(messages / 20)
		})
	}
}
