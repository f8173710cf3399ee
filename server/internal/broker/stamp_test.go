package broker_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/topology"
)

// held is a delivery with its origin.
type held struct {
	amqp.Origin
	tag  queue.Tag
	body string
}

// holdAll consumes the n messages of a queue as a bridge does.
func (c *client) holdAll(name string, n int) (all []held) {
	c.f.Helper()
	consumer := c.consume(name, queue.Consumer{Tag: "bridge", Arguments: amqp.Table{amqp.TransferArgument: true, amqp.OriginArgument: true}})
	c.sink.await(c.f, "deliveries", func() bool { return len(c.sink.mu.deliveries) >= n })
	for _, d := range c.sink.take() {
		if err := c.view.Read(d.LSN, func(r segment.Record) error {
			p, err := r.Publish()
			all = append(all, held{consumer.Link.(*broker.Origins).Of(r, p.Header, p.Body), d.Tag, string(p.Body)})
			return err
		}); err != nil {
			c.f.Fatal(err)
		}
		c.Outlet.Sent(1, int64(d.Size))
	}
	return all
}

func (c *client) stageStamped(to broker.Address, properties amqp.Properties, body string, stamp amqp.Stamp) (routed bool) {
	c.f.Helper()
	selectConfirms(c.f, c.ch)
	p := publication("", "", properties, body)
	p.Mandatory = true
	routed, err := c.ch.PublishStamped(p, broker.Transfer{Address: to}, &stamp)
	if err != nil {
		c.f.Fatal(err)
	}
	return routed
}

// stageSettling stages the moves of deliveries. Each but the first follows its predecessor.
func (c *client) stageSettling(to broker.Address, all ...held) {
	c.f.Helper()
	for i, h := range all {
		c.stageStamped(to, persistent, h.body, amqp.Stamp{Kind: amqp.StampSettles, Name: h.Channel, Number: uint64(h.tag), Follows: i > 0})
	}
}

// refusedSoFar flushes, and returns the channel and number of each publish that has been nacked.
func (c *client) refusedSoFar() string {
	c.f.Helper()
	c.flush()
	if err := c.Confirms.Await(); err != nil {
		c.f.Fatal(err)
	}
	c.sink.mu.Lock()
	defer c.sink.mu.Unlock()
	return strings.Join(c.sink.mu.refusals, " ")
}

var toOut = broker.Address{Queue: "out"}

func TestAPublishAndTheDeliveryItSettlesAreOneBatch(t *testing.T) {
	for _, vhost := range []string{"/", "other"} {
		for _, checkpoints := range []bool{false, true} {
			f := open(t)
			f.change(host("other"))
			f.change(account(t, "ann", vhost, ".*", ".*", ".*")...)
			connect := func() (from, to *client) { return f.client(), f.clientOf(f.user("ann", "ann"), vhost) }
			from, to := connect()
			from.sendConfirmed(from.durable("in"), "a", "b", "c")
			to.durable("out")
			all := from.holdAll("in", 3)
			to.stageSettling(toOut, all[:2]...)
			to.flush()
			to.stageSettling(toOut, all[0]) // as after a lost confirm
			want(t, "refused", to.refusedSoFar(), "")
			if checkpoints {
				f.checkpoint()
				f.crash()
			} else {
				f.crash(loseIndex)
			}
			from, to = connect()
			want(t, "source", strings.TrimSuffix(from.drain("in"), "+"), "c")
			want(t, "destination in "+vhost, to.drain("out"), "a b")
		}
	}
}

func TestAMoveToAFullQueueReachesNoOtherAndIsNotOvertaken(t *testing.T) {
	f := open(t)
	from, to := f.client(), f.client()
	from.send(from.durable("in"), "a", "b", "c")
	to.refusing("small", 1)
	to.bind("amq.fanout", "small", "")
	to.durableBound("amq.fanout", "out", "")
	all, both := from.holdAll("in", 3), broker.Address{Exchange: "amq.fanout"}
	to.stageSettling(both, all[:2]...)
	c := all[2]
	to.stageStamped(toOut, persistent, c.body, amqp.Stamp{Kind: amqp.StampSettles, Name: c.Channel, Number: uint64(c.tag), Follows: true})
	want(t, "refused", to.refusedSoFar(), "1:2 1:3")
	to.stageSettling(broker.Address{Queue: "nowhere"}, all[1:]...)
	want(t, "refused behind an unroutable one", to.refusedSoFar(), "1:2 1:3 1:5")
	from.close()
	want(t, "source", to.drain("in"), "b c")
	want(t, "destination", to.drain("out"), "a")
}

func TestAMoveToAQueueThatIsDeletedMeanwhileCanBeRepeated(t *testing.T) {
	f := open(t)
	from, to, again := f.client(), f.client(), f.client()
	from.send(from.durable("in"), "a", "b")
	to.durable("out")
	all := from.holdAll("in", 2)
	to.stageSettling(toOut, all...)
	again.stageSettling(toOut, all...)
	want(t, "refused while another batch has them", again.refusedSoFar(), "1:1 1:2")
	if _, err := again.DeleteQueue("out", false, false); err != nil {
		t.Fatal(err)
	}
	wantError(t, to.Flush(), refusal.NotFound, "no queue 'out' in vhost '/'")
	again.stageSettling(broker.Address{Queue: again.durable("out")}, all...)
	again.flush()
	from.close()
	want(t, "source", again.drain("in"), "")
	want(t, "destination", again.drain("out"), "a b")
}

func TestAMoveWhoseSourceChannelEndsLosesAndDoublesNothing(t *testing.T) {
	f := open(t)
	from, to, givenUp := f.client(), f.client(), f.client()
	from.send(from.durable("in"), "a", "b", "c")
	to.durable("out")
	all := from.holdAll("in", 3)
	to.stageSettling(toOut, all[0])
	to.flush()
	givenUp.stageSettling(toOut, all[1])
	from.close()
	givenUp.Drop()
	to.stageSettling(toOut, all[2])
	want(t, "refused", to.refusedSoFar(), "")
	want(t, "source", to.drain("in"), "b c")
	want(t, "destination", to.drain("out"), "a")
}

func TestBadStampsAreRefused(t *testing.T) {
	f := open(t)
	c := f.client()
	c.durable("out")
	publish := func(stamp amqp.Stamp) error {
		_, err := c.ch.PublishStamped(publication("", "", persistent, "m"), broker.Transfer{Address: toOut}, &stamp)
		return err
	}
	const needs = "a stamp needs publisher confirms, a known kind and a number below 2^63"
	wantError(t, publish(amqp.Stamp{Kind: amqp.StampNumbered}), refusal.Precondition, needs)
	selectConfirms(t, c.ch)
	wantError(t, publish(amqp.Stamp{Kind: 4}), refusal.Precondition, needs)
	wantError(t, publish(amqp.Stamp{Kind: amqp.StampNumbered, Number: 1 << 63}), refusal.Precondition, needs)
	wantError(t, publish(amqp.Stamp{Kind: amqp.StampSettles}), refusal.Precondition, "the stamp names a delivery of another broker")
}

func TestNumbersBesideMessagesAreRememberedInPlaceOfTheirHeaders(t *testing.T) {
	f := open(t)
	c := f.client()
	c.exchange(topology.ExchangeDeclaration{Name: "later", Type: "x-delayed-message", Durable: true, Arguments: amqp.Table{"x-delayed-type": "direct"}})
	c.durableBound("later", "out", "")
	properties := amqp.Properties{DeliveryMode: amqp.Persistent, Headers: amqp.Table{"x-producer": "till", "x-sequence": int64(1), "x-delay": int32(1)}}
	send := func(numbers ...uint64) {
		for _, n := range numbers {
			c.stageStamped(broker.Address{Exchange: "later"}, properties, fmt.Sprint(n), amqp.Stamp{Kind: amqp.StampNumbered, Name: amqp.Token{1}, Number: n})
		}
		want(t, "refused", c.refusedSoFar(), "")
	}
	send(0, 2, 0)
	f.crash(loseIndex)
	c = f.client()
	send(0, 1, 2, 3)
	c.consume("out", queue.Consumer{Tag: "c"})
	want(t, "destination", c.received(4), "0 2 1 3")
}

func TestAnOriginLastsUntilTheMessageIsRestored(t *testing.T) {
	f := open(t)
	c := f.client()
	c.sendConfirmed(c.durable("in"), "same", "same")
	first := c.holdAll("in", 2)
	f.crash()
	c = f.client()
	second := c.holdAll("in", 2)
	want(t, "the same after a crash", second[0].Message == first[0].Message && second[1].Message == first[1].Message, true)
	want(t, "the same for two messages", first[0].Message == first[1].Message, false)
	want(t, "a channel of an earlier start", f.broker.Holds(&first[0].Origin), false)

	c.ack(second[1].tag, true)
	c.close()
	c = f.client()
	if _, err := c.Seek("in", longAgo, false); err != nil {
		t.Fatal(err)
	}
	want(t, "the same after a seek", c.holdAll("in", 2)[0].Message == first[0].Message, false)
}
