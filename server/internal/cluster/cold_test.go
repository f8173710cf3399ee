package cluster_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/cold"
	"github.com/millrace-mq/millrace/internal/dev/testsize"
	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker/past"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coldtest"
	"github.com/millrace-mq/millrace/server/internal/rigs/simtest"
)

// coldStream is a stream that keeps few messages on the disks, and at least the newest 10 in all.
type coldStream struct {
	*simtest.Sim
	bucket coldtest.Bucket
	sent   int
}

const coldMessageBytes = 100 << 10

func startColdStream(s *simtest.Sim) *coldStream {
	c := &coldStream{Sim: s}
	for _, m := range s.Machines {
		m.Cold = c.bucket.Target()
	}
	s.StartAll()
	s.AwaitHealthy()
	s.Must(s.Leader().Connect(func(client *simtest.Client) error {
		_, err := client.DeclareQueue(topology.QueueDeclaration{Name: "s", Durable: true, Arguments: amqp.Table{"x-queue-type": "stream"}})
		definition := amqp.Table{"local-bytes": 4 * coldMessageBytes, "max-length-bytes": 10 * coldMessageBytes}
		return errors.Join(err, client.SetPolicy(policy.Policy{Name: "cold", Pattern: "^s$", Definition: definition}))
	}))
	return c
}

func (c *coldStream) send(n int) {
	c.Must(c.Leader().Connect(func(client *simtest.Client) (err error) {
		for end := c.sent + n; c.sent < end && err == nil; c.sent++ {
			err = client.Publish("s", fmt.Sprint(c.sent, " ", strings.Repeat("x", coldMessageBytes)), time.Second)
		}
		return err
	}))
}

// wantWhole checks that the stream has its newest messages, each once, and that the older ones among them are cold.
func (c *coldStream) wantWhole() {
	c.Helper()
	simtest.Pass(15 * time.Second)
	// A fragment expires as a whole, and a late upload may have put some of the newest 10 messages into the first.
	mayKeepAll := slices.ContainsFunc(c.bucket.Objects(), func(o cold.Object) bool { return o.From == 0 && int(o.End.Offset) > c.sent-10 })
	c.Must(c.Leader().Connect(func(client *simtest.Client) error {
		logged := client.VHost().QueueNamed("s").AsStream().State()
		kept, local := c.sent-int(logged.Oldest()), c.sent-int(logged.First)
		if kept < 10 || kept == c.sent && !mayKeepAll || kept <= local || local > 8 {
			return fmt.Errorf("the stream has %d messages, and the disks %d", kept, local)
		}
		consumer := &queue.Consumer{Tag: "t", Session: client.Session.Session, Limit: 100, Arguments: amqp.Table{"x-stream-offset": "first"}}
		err := client.Consume("s", consumer, func() {})
		client.Handled()
		for next := int(logged.Oldest()); next < c.sent && err == nil; next++ {
			var d simtest.Delivery
			if d, err = client.Receive(time.Minute); err != nil {
				break
			}
			if offset, _ := d.Offset(); offset != uint64(next) || !strings.HasPrefix(d.Body, fmt.Sprint(next, " ")) {
				return fmt.Errorf("got message %.4s at offset %d, want %d", d.Body, offset, next)
			}
		}
		return err
	}))
	c.AwaitEqual()
}

// The leader's steps alternate between the bucket and the log. It is stopped at each of its requests and replies in turn. A deposed leader
// goes on, so it also takes the next steps in a log that no follower gets.
func TestAColdStreamSurvivesALeaderChangeBetweenAnyTwoSteps(t *testing.T) {
	t.Parallel()
	for i, fault := range []string{"kill", "depose", "depose and stall"} {
		t.Run(fault, func(t *testing.T) {
			t.Parallel()
			stride := testsize.Pick(3, 1, 1) // at the quick size, the faults take turns
			for stop, reached := 1+i%stride, true; reached && !t.Failed(); stop += stride {
				simtest.Run(t, func(s *simtest.Sim) { reached = changeLeaderAt(startColdStream(s), int64(stop), fault) })
				if !reached && stop < 10 {
					t.Errorf("the leader has taken only %d steps", stop)
				}
			}
		})
	}
}

// changeLeaderAt reports false if the leader has made fewer requests.
func changeLeaderAt(c *coldStream, stop int64, fault string) (reached bool) {
	var steps atomic.Int64
	var stopped atomic.Bool
	resume := make(chan struct{})
	c.bucket.Before.Store(new(func(ctx context.Context, r coldtest.Request) error {
		if steps.Add(1) == stop {
			c.Note("the leader stops at a %s", r)
			stopped.Store(true)
			select {
			case <-resume:
			case <-ctx.Done():
				if fault == "depose and stall" && r == coldtest.Put { // the request is on its way, and arrives after the next leader's
					<-resume
					return nil
				}
				return ctx.Err()
			}
		}
		return nil
	}))
	for c.sent < 20 && !stopped.Load() {
		c.send(1)
		simtest.Pass(50 * time.Millisecond)
	}
	if reached = stopped.Load(); !reached {
		c.bucket.Before.Store(nil)
		c.wantWhole()
		return false
	}
	old := c.Leader()
	switch fault {
	case "kill":
		old.Kill()
	case "depose":
		c.Isolate(old)
		close(resume)
	default:
		c.Isolate(old)
	}
	c.Await("another leader", func() bool { return c.Others(old)[0].Serving() != nil || c.Others(old)[1].Serving() != nil })
	c.Await("the end of the old term", func() bool { return old.Serving() == nil })
	c.send(6)
	if fault == "depose and stall" {
		close(resume)
	}
	c.Heal()
	if fault == "kill" {
		old.Start()
	}
	c.send(5)
	c.wantWhole()
	return true
}

func TestAReplacedNodeLeadsAColdStreamWithoutCopyingIt(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(s *simtest.Sim) {
		c := startColdStream(s)
		c.send(20)
		c.wantWhole()
		c.bucket.Hang(true)
		old := s.Leader()
		old.Kill()
		old.Empty()
		c.send(1)
		old.Start()
		s.AwaitHealthy()
		for s.Leader() != old {
			leader := s.Leader()
			leader.Stop()
			leader.Start()
			s.AwaitHealthy()
		}
		c.send(1)
		c.bucket.Hang(false)
		c.wantWhole()
	})
}

func TestANewLeaderUndoesWhatAPolicyTookFromAColdStream(t *testing.T) {
	t.Parallel()
	simtest.Run(t, func(s *simtest.Sim) {
		s.RetainTime = time.Hour
		c := startColdStream(s)
		limitTo := func(more amqp.Table) {
			s.Must(s.Leader().Connect(func(client *simtest.Client) error {
				return client.SetPolicy(policy.Policy{Name: "scratch", Pattern: "^s$", Priority: 1, Definition: more})
			}))
			simtest.Pass(15 * time.Second)
		}
		changeLeader := func() {
			old := s.Leader()
			old.Kill()
			s.Leader()
			old.Start()
			s.AwaitHealthy()
		}
		c.send(20)
		c.wantWhole()
		limitTo(amqp.Table{"max-length-bytes": 1, "stream-max-segment-size-bytes": coldMessageBytes})
		changeLeader()
		limitTo(amqp.Table{"local-bytes": 4 * coldMessageBytes})
		s.Must(s.Leader().Connect(func(client *simtest.Client) error {
			u, err := client.Undo(past.Query{Queue: "s"}, false)
			if err == nil && (u.Partial || u.Cold.Messages < 9) {
				err = fmt.Errorf("the undo has restored %+v", u.Cold)
			}
			return err
		}))
		c.wantWhole()
		changeLeader()
		c.send(5)
		c.wantWhole()
	})
}
