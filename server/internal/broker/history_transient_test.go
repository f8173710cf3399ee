package broker_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
	"github.com/millrace-mq/millrace/tools/history"
)

// knowsEnd asks whether the log would say how a transient message has left its only queue.
func (p *logged) knowsEnd(body string) bool {
	first := p.stories[body].Events()[0]
	return p.topology.KnowsEnd(history.Stay{Queue: first.Queue, Message: first.LSN, Entered: first.LSN, Transient: true})
}

func TestLogSaysHowTransientMessagesLeave(t *testing.T) {
	t.Parallel()
	for kind, d := range map[string]topology.QueueDeclaration{"durable": {Durable: true}, "not durable": {}, "exclusive": {Exclusive: true}} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			f := coretest.Open(t)
			c := f.Client()
			d.Name = "q"
			c.Queue(d)
			c.SendTransient("q", "acked", "returned", "rejected", "got")
			for _, noAck := range []bool{false, false, false, true} {
				_, err := c.Take("q", c.Ch, noAck)
				f.Succeeds(err)
			}
			c.Received(4)
			c.Ack(1, false)
			c.Reject(3)
			c.Ch.Settle(0, 2, false, queue.Returned)
			c.MustFlush()
			f.FlushJournal()
			c.MustPurge("q")
			c.MustConsume("q", queue.Consumer{Tag: "worker", NoAck: true})
			c.SendTransient("q", "consumed")
			c.Received(1)
			f.FlushJournal()

			p := readPast(f, 1)
			coretest.Want(t, "messages in the queue", p.holds("q"), 0)
			for body, want := range map[string]string{
				"acked": "ack in q", "returned": "return in q, purge in q", "rejected": "reject in q", "got": "no-ack in q", "consumed": "no-ack in q",
			} {
				if got := p.tale(body); !strings.HasSuffix(got, ", "+want) || !p.knowsEnd(body) {
					t.Errorf("%s: %s; the log knows its end: %t", body, got, p.knowsEnd(body))
				}
			}
			events := p.stories["consumed"].Events()
			if by := events[len(events)-1].Consumer; by == nil || by.Tag != "worker" {
				t.Errorf("consumed by %+v", by)
			}
		})
	}
}

func TestSettlementsStayCompleteOverRestarts(t *testing.T) {
	t.Parallel()
	f := coretest.OpenWith(t, broker.Config{RetainBytes: 1 << 30})
	f.Client().SendTransient(f.Client().Durable("q"), "first")
	f.Restart()
	f.Crash(coretest.LoseIndex)
	f.Seal()
	f.Stop()
	coretest.Want(t, "from the beginning", readPast(f, 1).knowsEnd("first"), true)
	files := newReader(f).Files()
	last := readPast(f, files[len(files)-1].Base).topology
	stay := history.Stay{Queue: last.Find("/", "q")[0].ID, Transient: true, Undelivered: true}
	stay.Message, stay.Entered = segment.LSN(stay.Queue)+1, segment.LSN(stay.Queue)+1
	coretest.Want(t, "from the last snapshot", last.KnowsEnd(stay), true)
}

func TestTransientAcksDoNotPileUpOnAFullDisk(t *testing.T) {
	t.Parallel()
	f, disk := coretest.OpenFull(t)
	c, other := f.Client(), f.Client()
	const sent = 400
	c.Queue(topology.QueueDeclaration{Name: "q"})
	for n := range sent {
		c.SendTransient("q", fmt.Sprint(n))
	}
	c.MustConsume("q", queue.Consumer{Tag: "c"})
	c.Received(sent)
	disk.Full.Store(true)
	other.Fill(other.Durable("other"))
	other.Drop()
	fillReserve(other)
	for n := 1; n <= sent/2; n += 2 { // no two are adjacent, so that the record does not fit
		c.Ch.Settle(0, queue.Tag(n), false, queue.Acked)
	}
	c.MustFlush()
	f.Succeeds(f.Broker.AwaitSettlements())
	c.Ack(sent, false)
	f.Succeeds(f.Broker.AwaitSettlements())
	disk.Full.Store(false)
	f.FlushJournal()
	c.SendTransient("q", "later")
	f.FlushJournal()

	p := readPast(f, 1)
	coretest.Want(t, "an ack that found no room", p.tale("0"), "published in q")
	skipped := fmt.Sprint(sent - 1)
	coretest.Want(t, "an ack that was skipped", p.tale(skipped), "published in q")
	coretest.Want(t, "the log knows its end", p.knowsEnd(skipped), false)
	coretest.Want(t, "the log knows the end of a later message", p.knowsEnd("later"), true)
}
