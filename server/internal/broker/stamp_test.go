package broker_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

// held is a delivery with its origin.
type held struct {
	amqp.Origin
	tag  queue.Tag
	body string
}

// holdAll consumes the n messages of a queue as a bridge does.
func holdAll(c *coretest.Client, name string, n int) (all []held) {
	c.F.Helper()
	consumer := c.MustConsume(name, queue.Consumer{Tag: "bridge", Arguments: amqp.Table{amqp.TransferArgument: true, amqp.OriginArgument: true}})
	c.Sink.Await(c.F, "deliveries", func() bool { return len(c.Sink.Mu.Deliveries) >= n })
	for _, d := range c.Sink.Take() {
		if err := c.View.Read(d.LSN, func(r segment.Record) error {
			p, err := r.Publish()
			all = append(all, held{consumer.Link.(*broker.Origins).Of(r, p.Header, p.Body), d.Tag, string(p.Body)})
			return err
		}); err != nil {
			c.F.Fatal(err)
		}
		c.Outlet.Sent(1, int64(d.Size))
	}
	return all
}

func stageStamped(c *coretest.Client, to broker.Address, properties amqp.Properties, body string, stamp amqp.Stamp) (routed bool) {
	c.F.Helper()
	coretest.SelectConfirms(c.F, c.Ch)
	p := coretest.Publication("", "", properties, body)
	p.Mandatory = true
	routed, err := c.Ch.PublishStamped(p, broker.Transfer{Address: to}, &stamp)
	if err != nil {
		c.F.Fatal(err)
	}
	return routed
}

// stageSettling stages the moves of deliveries. Each but the first follows its predecessor.
func stageSettling(c *coretest.Client, to broker.Address, all ...held) {
	c.F.Helper()
	for i, h := range all {
		stageStamped(c, to, coretest.Persistent, h.body, amqp.Stamp{Kind: amqp.StampSettles, Name: h.Channel, Number: uint64(h.tag), Follows: i > 0})
	}
}

// refusedSoFar flushes, and returns the channel and number of each publish that has been nacked.
func refusedSoFar(c *coretest.Client) string {
	c.F.Helper()
	c.MustFlush()
	if err := c.Confirms.Await(); err != nil {
		c.F.Fatal(err)
	}
	c.Sink.Mu.Lock()
	defer c.Sink.Mu.Unlock()
	return strings.Join(c.Sink.Mu.Refusals, " ")
}

var toOut = broker.Address{Queue: "out"}

func TestAPublishAndTheDeliveryItSettlesAreOneBatch(t *testing.T) {
	for _, vhost := range []string{"/", "other"} {
		for _, checkpoints := range []bool{false, true} {
			f := coretest.Open(t)
			changeAccess(f, coretest.PutHost("other"))
			changeAccess(f, account(t, "ann", vhost, ".*", ".*", ".*")...)
			connect := func() (from, to *coretest.Client) { return f.Client(), f.ClientOf(f.User("ann", "ann"), vhost) }
			from, to := connect()
			from.SendConfirmed(from.Durable("in"), "a", "b", "c")
			to.Durable("out")
			all := holdAll(from, "in", 3)
			stageSettling(to, toOut, all[:2]...)
			to.MustFlush()
			stageSettling(to, toOut, all[0]) // as after a lost confirm
			coretest.Want(t, "refused", refusedSoFar(to), "")
			if checkpoints {
				f.Checkpoint()
				f.Crash()
			} else {
				f.Crash(coretest.LoseIndex)
			}
			from, to = connect()
			coretest.Want(t, "source", strings.TrimSuffix(from.Drain("in"), "+"), "c")
			coretest.Want(t, "destination in "+vhost, to.Drain("out"), "a b")
		}
	}
}

func TestAMoveToAFullQueueReachesNoOtherAndIsNotOvertaken(t *testing.T) {
	f := coretest.Open(t)
	from, to := f.Client(), f.Client()
	from.Send(from.Durable("in"), "a", "b", "c")
	to.Refusing("small", 1)
	to.Bind("amq.fanout", "small", "")
	to.DurableBound("amq.fanout", "out", "")
	all, both := holdAll(from, "in", 3), broker.Address{Exchange: "amq.fanout"}
	stageSettling(to, both, all[:2]...)
	c := all[2]
	stageStamped(to, toOut, coretest.Persistent, c.body, amqp.Stamp{Kind: amqp.StampSettles, Name: c.Channel, Number: uint64(c.tag), Follows: true})
	coretest.Want(t, "refused", refusedSoFar(to), "1:2 1:3")
	stageSettling(to, broker.Address{Queue: "nowhere"}, all[1:]...)
	coretest.Want(t, "refused behind an unroutable one", refusedSoFar(to), "1:2 1:3 1:5")
	from.Disconnect()
	coretest.Want(t, "source", to.Drain("in"), "b c")
	coretest.Want(t, "destination", to.Drain("out"), "a")
}

func TestAMoveToAQueueThatIsDeletedMeanwhileCanBeRepeated(t *testing.T) {
	f := coretest.Open(t)
	from, to, again := f.Client(), f.Client(), f.Client()
	from.Send(from.Durable("in"), "a", "b")
	to.Durable("out")
	all := holdAll(from, "in", 2)
	stageSettling(to, toOut, all...)
	stageSettling(again, toOut, all...)
	coretest.Want(t, "refused while another batch has them", refusedSoFar(again), "1:1 1:2")
	if _, err := again.DeleteQueue("out", false, false); err != nil {
		t.Fatal(err)
	}
	coretest.WantError(t, to.Flush(), refusal.NotFound, "no queue 'out' in vhost '/'")
	stageSettling(again, broker.Address{Queue: again.Durable("out")}, all...)
	again.MustFlush()
	from.Disconnect()
	coretest.Want(t, "source", again.Drain("in"), "")
	coretest.Want(t, "destination", again.Drain("out"), "a b")
}

func TestAMoveWhoseSourceChannelEndsLosesAndDoublesNothing(t *testing.T) {
	f := coretest.Open(t)
	from, to, givenUp := f.Client(), f.Client(), f.Client()
	from.Send(from.Durable("in"), "a", "b", "c")
	to.Durable("out")
	all := holdAll(from, "in", 3)
	stageSettling(to, toOut, all[0])
	to.MustFlush()
	stageSettling(givenUp, toOut, all[1])
	from.Disconnect()
	givenUp.Drop()
	stageSettling(to, toOut, all[2])
	coretest.Want(t, "refused", refusedSoFar(to), "")
	coretest.Want(t, "source", to.Drain("in"), "b c")
	coretest.Want(t, "destination", to.Drain("out"), "a")
}

func TestBadStampsAreRefused(t *testing.T) {
	f := coretest.Open(t)
	c := f.Client()
	c.Durable("out")
	publish := func(stamp amqp.Stamp) error {
		_, err := c.Ch.PublishStamped(coretest.Publication("", "", coretest.Persistent, "m"), broker.Transfer{Address: toOut}, &stamp)
		return err
	}
	const needs = "a stamp needs publisher confirms, a known kind and a number below 2^63"
	coretest.WantError(t, publish(amqp.Stamp{Kind: amqp.StampNumbered}), refusal.Precondition, needs)
	coretest.SelectConfirms(t, c.Ch)
	coretest.WantError(t, publish(amqp.Stamp{Kind: 4}), refusal.Precondition, needs)
	coretest.WantError(t, publish(amqp.Stamp{Kind: amqp.StampNumbered, Number: 1 << 63}), refusal.Precondition, needs)
	coretest.WantError(t, publish(amqp.Stamp{Kind: amqp.StampSettles}), refusal.Precondition, "the stamp names a delivery of another broker")
}

func TestNumbersBesideMessagesAreRememberedInPlaceOfTheirHeaders(t *testing.T) {
	f := coretest.Open(t)
	f.UseHeaders()
	c := f.Client()
	c.Exchange(topology.ExchangeDeclaration{Name: "later", Type: "x-delayed-message", Durable: true, Arguments: amqp.Table{"x-delayed-type": "direct"}})
	c.DurableBound("later", "out", "")
	properties := amqp.Properties{DeliveryMode: amqp.Persistent, Headers: amqp.Table{"x-producer": "till", "x-sequence": int64(1), "x-delay": int32(1)}}
	send := func(numbers ...uint64) {
		for _, n := range numbers {
			stageStamped(c, broker.Address{Exchange: "later"}, properties, fmt.Sprint(n), amqp.Stamp{Kind: amqp.StampNumbered, Name: amqp.Token{1}, Number: n})
		}
		coretest.Want(t, "refused", refusedSoFar(c), "")
	}
	send(0, 2, 0)
	f.Crash(coretest.LoseIndex)
	c = f.Client()
	send(0, 1, 2, 3)
	c.MustConsume("out", queue.Consumer{Tag: "c"})
	coretest.Want(t, "destination", c.Received(4), "0 2 1 3")
}

func TestAnOriginLastsUntilTheMessageIsRestored(t *testing.T) {
	f := coretest.Open(t)
	c := f.Client()
	c.SendConfirmed(c.Durable("in"), "same", "same")
	first := holdAll(c, "in", 2)
	f.Crash()
	c = f.Client()
	second := holdAll(c, "in", 2)
	coretest.Want(t, "the same after a crash", second[0].Message == first[0].Message && second[1].Message == first[1].Message, true)
	coretest.Want(t, "the same for two messages", first[0].Message == first[1].Message, false)
	coretest.Want(t, "a channel of an earlier start", f.Broker.Holds(&first[0].Origin), false)

	c.Ack(second[1].tag, true)
	c.Disconnect()
	c = f.Client()
	if _, err := c.Seek("in", coretest.LongAgo, false); err != nil {
		t.Fatal(err)
	}
	coretest.Want(t, "the same after a seek", holdAll(c, "in", 2)[0].Message == first[0].Message, false)
}
