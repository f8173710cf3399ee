package e2e_test

import (
	"cmp"
	"flag"
	"fmt"
	"math/rand/v2"
	"strconv"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/testsize"
)

var bridgeFaults = flag.Int("bridge.faults", 0, "kills and cuts for each kind of bridge; 0 chooses by the size of the test run")

// Each fault hits a batch of this many messages.
const (
	messagesPerFault = 2500
	onceBodySize     = 64
)

func faultsPerBridge() int { return cmp.Or(*bridgeFaults, testsize.Pick(3, 10, 200)) }

// TestBridgeDoublesNothingWithinABroker kills a broker while a shovel moves messages between its queues.
func TestBridgeDoublesNothingWithinABroker(t *testing.T) {
	t.Parallel()
	s := brokertest.StartSite(t, nil)
	s.AddVHost(t, "other")
	logLinksOnFailure(t, s, "/")
	for i, vhost := range []string{"/", "other"} {
		in, out := fmt.Sprint("in", i), fmt.Sprint("out", i)
		s.Connect(t, "/").Declare(in, classicQueue)
		s.Connect(t, vhost).Declare(out, classicQueue)
		shovel := shovelBetween(shovelEnd{"amqp091", localURI("/"), in}, shovelEnd{"amqp091", localURI(vhost), out})
		shovel["dest-add-forward-headers"], shovel["src-prefetch-count"] = true, 20
		count := faultsPerBridge() * messagesPerFault
		fillNumbered(s.Connect(t, "/"), "", in, count, onceBodySize)
		s.SetParameter(t, "shovel", "/", in, shovel)
		kills := 0
		for moved := 0; moved < count; kills++ {
			c := s.Connect(t, vhost)
			before := c.Ready(out)
			brokertest.EventuallyWithin(t, linkTimeout, "progress", func() bool {
				moved = c.Ready(out)
				return moved >= min(count, before+messagesPerFault/2)
			})
			s.Kill()
			s.Start(t)
		}
		awaitAllAcked(t, s, "/", in)
		if last := wantEachOnce(s.Connect(t, vhost), out, count, onceBodySize); last.Headers["x-shovelled"] == nil {
			t.Errorf("to virtual host %s: headers %v", vhost, last.Headers)
		}
		logBridgeFaults(t, kills, count)
	}
}

func logBridgeFaults(t *testing.T, faults, messages int) {
	t.Logf("crash: %d rounds, 0 cut points, %d faults, %d looked for, 0 lost", faults, faults, messages)
}

// faultyBridge is a shovel from the queue "in" of one broker to the queue "out" of another. Its remote ends go through proxies.
type faultyBridge struct {
	t        *testing.T
	from, to *brokertest.Site
	sites    []*brokertest.Site
	proxies  []*brokertest.Proxy
	runsAt   *brokertest.Site
	shovel   jsonObject
	random   *rand.Rand
}

// newFaultyBridge starts the brokers. The shovel will run at the "source", at the "destination" or at a "third" one.
func newFaultyBridge(t *testing.T, where string) *faultyBridge {
	b := &faultyBridge{t: t, from: brokertest.StartSite(t, nil), to: brokertest.StartSite(t, nil), random: rand.New(rand.NewPCG(1, 2))}
	b.sites = []*brokertest.Site{b.from, b.to}
	if b.runsAt = map[string]*brokertest.Site{"source": b.from, "destination": b.to}[where]; b.runsAt == nil {
		b.runsAt = brokertest.StartSite(t, nil)
		b.sites = append(b.sites, b.runsAt)
	}
	end := func(s *brokertest.Site, queue string) shovelEnd {
		if s == b.runsAt {
			return shovelEnd{"amqp091", localURI("/"), queue}
		}
		p := brokertest.StartProxy(t, s.AMQP)
		b.proxies = append(b.proxies, p)
		return shovelEnd{"amqp091", "amqp://guest:guest@" + p.Address + "/%2F", queue}
	}
	b.shovel = shovelBetween(end(b.from, "in"), end(b.to, "out"))
	logLinksOnFailure(t, b.runsAt, "/")
	return b
}

// runShovel is run for the shovel. It returns when the source is empty.
func (b *faultyBridge) runShovel(faults int) {
	b.proxies[len(b.proxies)-1].StallAfter(0)
	b.runsAt.SetParameter(b.t, "shovel", "/", "feed", b.shovel)
	b.run(faults)
	awaitAllAcked(b.t, b.from, "/", "in")
}

// run interrupts a stalled link with messages and confirms in flight: by a kill of each broker in turn, and by a cut.
func (b *faultyBridge) run(faults int) {
	last := b.proxies[len(b.proxies)-1]
	for i := range faults {
		last.StallAfter((messagesPerFault/2 + b.random.IntN(messagesPerFault/2)) * 2 * onceBodySize)
		brokertest.EventuallyWithin(b.t, linkTimeout, "a stall", last.Stalled)
		if victim := i % (len(b.sites) + 1); victim < len(b.sites) {
			b.sites[victim].Kill()
			b.sites[victim].Start(b.t)
		}
		for _, p := range b.proxies {
			p.Cut()
		}
	}
	last.Resume()
}

func TestBridgeDoublesNothingOfAFederatedExchange(t *testing.T) {
	t.Parallel()
	b, faults := newFaultyBridge(t, "destination"), faultsPerBridge()
	from, to := b.from.Connect(t, "/"), b.to.Connect(t, "/")
	from.Must(from.ExchangeDeclare("out", "topic", true, false, false, false, nil))
	bindToTopic(to, "out", "#")
	federateFrom(t, b.to, "/", "exchanges", "out", jsonObject{"uri": b.shovel["src-uri"]})
	awaitRoute(from, "out", "key", to, "out")
	to.Disconnect()
	b.proxies[0].StallAfter(0)
	fillNumbered(from, "out", "key", faults*messagesPerFault, onceBodySize)
	b.to.Put(t, "/api/queues/%2F/barrier", jsonObject{"durable": true}) // its sync covers the probes' acknowledgements
	b.run(faults)
	wantEachOnce(b.to.Connect(t, "/"), "out", faults*messagesPerFault, onceBodySize)
	logBridgeFaults(t, faults, faults*messagesPerFault)
}

func TestBridgeDoublesNothingBetweenBrokers(t *testing.T) {
	t.Parallel()
	for _, where := range []string{"source", "destination", "third"} {
		t.Run("at the "+where, func(t *testing.T) {
			t.Parallel()
			b, faults := newFaultyBridge(t, where), faultsPerBridge()
			from := b.from.Connect(t, "/")
			fillNumbered(from, "", from.Declare("in", classicQueue), faults*messagesPerFault, onceBodySize)
			b.to.Connect(t, "/").Declare("out", quorumQueue)
			b.runShovel(faults)
			if last := wantEachOnce(b.to.Connect(t, "/"), "out", faults*messagesPerFault, onceBodySize); last.Headers["x-sequence"] != nil {
				t.Errorf("a consumer sees the headers %v", last.Headers)
			}
			logBridgeFaults(t, faults, faults*messagesPerFault)
		})
	}
}

// TestBridgeDoublesNothingWithPriorities has records leave the source out of their order, and reach each queue with more gaps than it
// remembers. The messages keep their own sequence numbers.
func TestBridgeDoublesNothingWithPriorities(t *testing.T) {
	t.Parallel()
	b, faults := newFaultyBridge(t, "source"), max(faultsPerBridge(), 4)
	b.to.Put(t, "/api/vhosts/%2F", map[string]any{"ignore_sequence": false})
	count, keys := faults*messagesPerFault, []string{"even", "odd"}
	from, to := b.from.Connect(t, "/"), b.to.Connect(t, "/")
	from.ConfirmMode()
	from.Declare("in", brokertest.QueueSpec{Durable: true, Args: amqp.Table{"x-max-priority": 2}})
	for _, key := range keys {
		from.Bind("in", key, "amq.direct", nil)
		to.Bind(to.Declare(key, classicQueue), key, "amq.direct", nil)
	}
	for i := range count {
		m := brokertest.Persistent(paddedNumber(i, onceBodySize))
		if m.Priority = uint8(i % 3); i < count-1 {
			m.Headers = amqp.Table{"x-producer": "till", "x-sequence": int64(i)}
			from.SendMessage("amq.direct", keys[i%2], m)
		} else {
			from.SendConfirmed("amq.direct", keys[i%2], m)
		}
	}
	delete(b.shovel, "dest-queue")
	b.shovel["dest-exchange"] = "amq.direct"
	b.runShovel(faults)

	to = b.to.Connect(t, "/")
	seen := make(map[int]bool)
	for _, key := range keys {
		to.WantReady(key, count/2)
		deliveries := to.NewConsumer(key, brokertest.ConsumerSpec{}).Deliveries
		for range count / 2 {
			d := <-deliveries
			i, _ := strconv.Atoi(string(d.Body))
			if seen[i] || i < count-1 && (d.Headers["x-producer"] != "till" || d.Headers["x-sequence"] != int64(i)) {
				t.Fatalf("message %d came twice (%t), or with the headers %v", i, seen[i], d.Headers)
			}
			seen[i] = true
		}
	}
	logBridgeFaults(t, faults, count)
}
