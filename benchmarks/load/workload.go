package load

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/internal/compose"
	"github.com/millrace-mq/millrace/benchmarks/internal/recording"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// Workload says what load is put on a broker. Its JSON has what the instances of a run must agree on, and what their audit needs.
type Workload struct {
	ID      string // in the list of workloads that brokers are compared by, such as W3; may be ""
	Name    string
	Summary string

	// Run is a part of the names that are made up, if it is not "". See [Workload.Isolate].
	Run      string
	isolated bool // Run is random
	// Instances share the run, if there are any. This one has the number Instance, from 0.
	Instances int
	Instance  int `json:"-"`

	Mode Mode
	// Messages are published by all producers together, not counting those of the warm-up. With a Duration
	// it is 0, and publishing ends when the time is up. In ModeConsume: consumed at most; 0 takes what is there.
	Messages int
	Duration time.Duration
	// WarmUp is how long the load runs before anything is measured. What is sent then is checked all the same.
	WarmUp time.Duration
	// Schedule is set by [Workload.UseSchedule], and replaces Rate, Size and ConsumerTime.
	Schedule Schedule

	// TLS asks for the broker's TLS port. The caller of a measurement must choose the address accordingly.
	TLS bool
	// AMQP1 makes producers and consumers speak AMQP 1.0. Queues are still declared, counted and deleted over AMQP 0-9-1.
	AMQP1 bool
	// AMQP010 does the same for AMQP 0-10.
	AMQP010 bool
	// Stream does the same for the stream protocol, where each consumer of a queue gets all its messages. See [Workload.OverStreams].
	Stream bool

	superStream bool // see OverSuperStream
	mqtt        bool // see OverMQTT
	qos         uint8

	Size       Sizes
	Persistent bool
	Headers    amqp.Table // the same in every message
	Label      *Label     `json:"-"` // nil for none
	// Bodies are sent in turn instead of one fixed pattern, and then Size must be their size. The stamp replaces their first bytes.
	Bodies            [][]byte          `json:"-"`
	WholeBodies       bool              // see UseBodies
	content           *compose.Composer // see UseContent
	Expiring, Delayed bool              // the messages ask for that themselves
	contentType       string
	// Window is how many publishes of a producer may be unconfirmed; 0 asks for no confirms.
	Window int
	// Batches has a producer wait for all confirms each time that it has sent a window.
	Batches bool
	// Rate is how many messages are sent in a second, by all producers together and whatever the broker
	// does; latency is then measured from the time that a message was due. 0 sends as fast as it goes.
	Rate int
	// Latency measures it without a rate too, from the time that a message was sent: then a broker that
	// stalls is charged only for what was under way.
	Latency bool

	Producers int
	Consumers int
	// Connections that producers and consumers share, each with a channel of its own; 0 gives each a connection.
	Connections int

	// Existing is set by [Workload.UseExisting], and replaces the queues and the exchange.
	Existing *Existing

	Queues    int
	QueueName string     // "" makes one up; with several queues ".0", ".1" and so on stand behind it
	Arguments amqp.Table // of the queues
	// ConsumerArguments are those of basic.consume.
	ConsumerArguments amqp.Table
	Exchange          ExchangeKind
	// Bindings of a direct, topic or headers exchange, spread over the queues.
	Bindings int
	// BindingKeys and RoutingKeys are used in turn. Without, keys are made up: one for each binding, several
	// for each of a topic exchange.
	BindingKeys, RoutingKeys []string
	// IdleBindings are more bindings of a direct, topic or headers exchange, which no message matches.
	IdleBindings int
	// IdleQueues are declared and not used.
	IdleQueues int
	// Kept, unless nil, lets runs reuse the queues. Its owner must call Remove.
	Kept *KeptQueues `json:"-"`

	AutoAck  bool
	Prefetch int // 0 is no limit
	AckEvery int
	// AckAfterRead also acknowledges whatever each read has brought. A queue with message groups may send no more until then.
	AckAfterRead bool
	// Requeue is the share of first deliveries that consumers return to their queue. Reject is the share of the others that they reject for good.
	Requeue, Reject float64
	// Unordered says that the queues may reorder a producer's messages, so that is no fault.
	Unordered bool
	// ConsumerRate is how many deliveries are taken in a second, by all consumers together; 0 is as fast as they come.
	// With a prefetch limit the broker keeps the rest, without one it fills the sockets.
	ConsumerRate int
	// ConsumerTime is how long a consumer works on each message before it acks it and takes the next.
	ConsumerTime time.Duration
	// StopReading has consumers take nothing from their sockets once they have begun, as clients that hang.
	StopReading bool
	// Prefill is how many messages are in the queues before the measurement begins. While it lasts, consumers
	// keep in step with producers, so that the backlog stays.
	Prefill int
	// PerDelivery divides costs by deliveries, not by publishes.
	PerDelivery bool
	// Reconnect replaces broken connections. Without it, the first one ends the run.
	Reconnect bool

	// Recording is set by [Workload.Play]. Speed multiplies its speed, unless there is a Rate; 0 is as fast as possible.
	Recording *recording.Recording `json:"-"`
	Speed     float64

	app app
}

// Mode is what a run is made of.
type Mode int

// The modes.
const (
	ModeFlow    Mode = iota // publish and consume at the same time
	ModeBacklog             // publish everything, then consume it
	ModePublish             // only publish, and leave the queues and what is in them
	ModeConsume             // only consume, from queues that are there
	ModeDeclare             // only declare the queues
)

// ExchangeKind is what a workload publishes to.
type ExchangeKind string

// The kinds of exchange.
const (
	ExchangeDefault  ExchangeKind = "default"    // straight to a queue by its name
	ExchangeDirect   ExchangeKind = "direct"     // by equal keys
	ExchangeFanout   ExchangeKind = "fanout"     // to all queues
	ExchangeTopic    ExchangeKind = "topic"      // by patterns
	ExchangeHeaders  ExchangeKind = "headers"    // by a header of the message
	ExchangeSelector ExchangeKind = "x-selector" // by a selector on that header
	ExchangeExisting ExchangeKind = "existing"   // the user's own
)

const (
	maxProducers = math.MaxUint16 + 1 // a stamp has two octets for them
	maxBindings  = 65536
	maxSize      = 512 << 20
	maxChannels  = 2047 // RabbitMQ's limit, less one
)

// Validate reports all faults together.
func (w *Workload) Validate() error {
	faults := []error{w.validateRecording()}
	between := func(what string, value, from, to int) {
		if value < from || value > to {
			faults = append(faults, fmt.Errorf("%s: %d is not between %d and %d", what, value, from, to))
		}
	}
	between("queues", w.Queues, 1, 1<<20)
	between("QoS", int(w.qos), 0, 2)
	between("idle queues", w.IdleQueues, 0, 1<<20)
	if w.produces() {
		w.validateProducing(between)
	}
	if w.consumes() {
		between("consumers (each queue needs one)", w.Consumers, w.Queues, 1<<20)
		between("prefetch", w.Prefetch, 0, math.MaxUint16)
		between("consumer rate", w.ConsumerRate, 0, 1e9)
		if !w.AutoAck {
			between("ack every", w.AckEvery, 1, cmp.Or(w.Prefetch, math.MaxInt))
		}
	}
	between("connections", w.Connections, 0, 1<<20)
	if w.Connections > 0 {
		between("channels per connection", (w.Producers+w.Consumers+w.Connections-1)/w.Connections, 1, maxChannels)
	}
	if w.Instances != 0 {
		between("instances (each needs a producer or a consumer on a connection of its own)", w.Instances, 2, min(w.links(w.produces(), w.consumes()), maxInstances))
	}
	return errors.Join(append(faults, w.contradictions()...)...)
}

func (w *Workload) validateProducing(between func(what string, value, from, to int)) {
	if w.Duration == 0 {
		between("messages", w.Messages, 1, 1<<40)
	}
	between("window", w.Window, 0, 1<<24)
	between("rate", w.Rate, 0, maxRate)
	between("producers", w.Producers, 1, maxProducers)
	between("prefill", w.Prefill, 0, 1<<40)
	between("idle bindings", w.IdleBindings, 0, maxBindings)
	if w.keyed() && len(w.BindingKeys) == 0 {
		between("bindings", w.Bindings, 1, maxBindings)
	}
}

// contradictions are options that do not go together.
func (w *Workload) contradictions() (faults []error) {
	for _, c := range []struct {
		is   bool
		text string
	}{
		{w.Messages > 0 && w.Duration > 0, "--messages and --duration cannot be used together"},
		{w.Batches && w.Window == 0, "--batches requires --window, which sets the batch size"},
		{w.Duration < 0 || w.WarmUp < 0 || w.ConsumerTime < 0, "durations must not be negative"},
		{w.Mode == ModeBacklog && w.Rate > 0, "--backlog cannot be used with --rate"},
		{w.Mode == ModeBacklog && w.Prefill > 0, "--backlog cannot be used with --prefill"},
		{w.Mode != ModeFlow && w.Mode != ModePublish && w.WarmUp > 0, "--warm-up cannot be used with --backlog or --consume-only"},
		{w.Mode == ModeConsume && w.Prefill > 0, "--consume-only cannot be used with --prefill"},
		{w.produces() && w.latency() && !w.stamped(), fmt.Sprintf("latency needs bodies of %d bytes or more", stampSize)},
		{(w.ConsumerRate > 0 || w.StopReading) && w.Connections > 0, "--consumer-rate and --stop-reading cannot be used with shared connections"},
		{w.ConsumerTime > 0 && (w.Connections > 0 || w.StopReading || !w.consumes()), "--consumer-time needs consumers that read, each on its own connection"},
		{w.contentType != "" && !w.AMQP091(), "--body-content-type requires AMQP 0-9-1"},
		{w.StopReading && (w.Mode != ModeFlow || w.Prefill > 0), "--stop-reading requires concurrent publishing, and cannot be used with --prefill"},
		{w.Stream && (w.Exchange != ExchangeDefault || w.Connections+w.Prefill+len(w.ConsumerArguments) > 0), "--exchange, --connections, --prefill and --consumer-arg cannot be used with the stream protocol"},
		{w.superStream && w.IdleQueues > 0, "--idle-queues cannot be used with --super-stream"},
		{w.Stream && w.Window == 0, "the stream protocol confirms every message, so --window must not be 0"},
		{w.Stream && w.Queues > 0 && w.Consumers%w.Queues != 0, "with the stream protocol, --consumers must be a multiple of --queues"},
		{w.Reconnect && (w.AMQP1 || w.AMQP010), "--reconnect cannot be used with AMQP 1.0 or 0-10"},
		{w.Reconnect && (w.Mode == ModeDeclare || w.Mode == modeApp), "--reconnect cannot be used with workloads that only declare queues or imitate applications"},
		{w.Reconnect && w.AMQP091() && w.keepsConsumed() && w.consumes(), "--reconnect needs --protocol stream to go on reading a stream where it stopped"},
		{w.AMQP1 && w.AMQP010, "a workload cannot use both AMQP 1.0 and AMQP 0-10"},
		{!w.AMQP091() && w.Mode == ModeDeclare, "this workload only declares queues, which is always done over AMQP 0-9-1"},
		{w.AMQP1 && len(w.ConsumerArguments) > 0, "--consumer-arg cannot be used with AMQP 1.0, which has no basic.consume"},
		{w.AMQP010 && len(w.ConsumerArguments) > 0, "--consumer-arg cannot be used with AMQP 0-10, which has no basic.consume"},
		{!w.AMQP091() && (w.Label != nil || len(w.Headers) > 0), "labels and headers require AMQP 0-9-1"},
		{!w.AMQP091() && (w.rejects() || w.content.HasProperties()), "--property, --reject and --requeue require AMQP 0-9-1"},
		{w.rejects() && (w.AutoAck || w.keepsConsumed() || !w.consumes() || w.StopReading), "--reject and --requeue need consumers that ack, and queues that are not streams"},
		{w.Mode == ModeConsume && w.Messages > 0 && w.AutoAck && (w.QueueName != "" || w.Existing != nil) && !w.onlyReads() && w.ConsumerArguments["x-replay-from"] == nil, "--messages cannot limit what --auto-ack takes from a queue; leave out one of them"},
		{w.Reject > 0 && w.retries(), "--reject cannot be used with queues that retry rejected messages; use --requeue"},
		{w.content.HasKeys() && w.Exchange != ExchangeExisting && w.Exchange != ExchangeFanout, "a template in --routing-key needs --to-exchange or --exchange fanout: the run must know the route of each message that it checks"},
		{w.Existing != nil && (w.Stream || w.mqtt), "--to-exchange and --from-queue require AMQP 0-9-1, 1.0 or 0-10"},
		{w.keepsConsumed() && (w.AMQP1 || w.AMQP010) && w.consumes() && (w.Mode != ModeFlow || w.Prefill > 0), "reading a stream from its start requires AMQP 0-9-1 or the stream protocol"},
		{w.Schedule != nil && (w.WarmUp > 0 || w.Prefill > 0 || w.Mode == ModeBacklog || w.Mode == ModeDeclare), "--phase cannot be used with --warm-up, --prefill or --backlog, or to declare queues"},
		{w.Instances > 0 && (w.mqtt || w.superStream), "--instance cannot be used with MQTT or --super-stream: instances talk over AMQP 0-9-1"},
		{w.Instances > 0 && (w.Prefill > 0 || w.Mode == ModeBacklog || w.StopReading), "--instance cannot be used with --prefill, --backlog or --stop-reading"},
		{w.Instances > 0 && w.Mode == ModeConsume && w.Duration == 0, "instances that only consume need --duration"},
		{w.IdleBindings > 0 && !w.keyed(), "--idle-bindings requires a direct, topic or headers exchange"},
		{len(w.BindingKeys) > 0 && !w.keyed(), "--binding-key requires a direct, topic or headers exchange"},
		{w.Exchange == ExchangeDefault && len(w.RoutingKeys) > 0, "--routing-key cannot be used with the default exchange, which routes by queue name"},
		{w.Exchange == ExchangeHeaders && (len(w.RoutingKeys) > 0) != (len(w.BindingKeys) > 0), "a headers exchange requires both --binding-key and --routing-key, or neither"},
	} {
		if c.is {
			faults = append(faults, errors.New(c.text))
		}
	}
	return faults
}

func (w *Workload) produces() bool {
	return w.Mode == ModeFlow || w.Mode == ModeBacklog || w.Mode == ModePublish
}

func (w *Workload) consumes() bool {
	return w.Mode == ModeFlow || w.Mode == ModeBacklog || w.Mode == ModeConsume
}

// links returns the number of connections of a phase, in all instances.
func (w *Workload) links(produce, consume bool) (n int) {
	if produce {
		n += w.Producers
	}
	if consume {
		n += w.Consumers
	}
	return min(n, cmp.Or(w.Connections, n))
}

// takesOthers reports whether the consumers take messages that the run has not published. They must ack no more than the report counts.
func (w *Workload) takesOthers() bool {
	return w.Mode == ModeConsume || w.Existing != nil && w.consumes()
}

// onlyReads reports whether consumers leave the messages in their queues.
func (w *Workload) onlyReads() bool {
	return w.Stream || w.ConsumerArguments["x-browse"] == true
}

func (w *Workload) rejects() bool { return w.Reject > 0 || w.Requeue > 0 }

func (w *Workload) hasArgument(names ...string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return w.Arguments[name] != nil })
}

// retries reports whether the queues deliver a rejected message again after a delay.
func (w *Workload) retries() bool { return w.hasArgument("x-retry-delays", "x-delayed-retry-type") }

// delays reports whether a message may wait in its queue unseen.
func (w *Workload) delays() bool { return w.Delayed || w.retries() && w.rejects() }

// refusesWhenFull reports whether the queues are asked to nack publishes at their limit.
func (w *Workload) refusesWhenFull() bool {
	return strings.HasPrefix(fmt.Sprint(w.Arguments["x-overflow"]), "reject-publish")
}

func (w *Workload) latency() bool { return (w.Rate > 0 || w.Latency) && w.Mode != ModeConsume }

// keyed says whether bindings of the exchange are looked through.
func (w *Workload) keyed() bool {
	return w.Exchange == ExchangeDirect || w.Exchange == ExchangeTopic || w.routesByHeader()
}

// routesByHeader reports whether the exchange routes by a header instead of the routing key.
func (w *Workload) routesByHeader() bool {
	return w.Exchange == ExchangeHeaders || w.Exchange == ExchangeSelector
}

// stamped reports whether messages carry a producer and a sequence number.
func (w *Workload) stamped() bool {
	return w.Mode != ModeConsume && (w.WholeBodies || w.stampInHeader() || w.Size.least() >= stampSize)
}

// Unchecked says what of the checks a workload does not allow, and why; nothing of it means that all is checked.
func (w *Workload) Unchecked() []string {
	var reasons []string
	switch {
	case w.Mode == ModeDeclare:
		return nil
	case w.Existing != nil && w.Mode == ModeFlow:
		return []string{"messages are only counted, because the routes and the other clients of an existing topology are not known"}
	case w.Mode == ModePublish:
		return []string{"nothing is consumed, so only confirms are checked"}
	case w.StopReading:
		return []string{"consumers stop reading, so only confirms are checked"}
	case w.Mode == ModeConsume:
		return []string{"messages are only counted, because this run did not publish them"}
	case !w.stamped():
		reasons = append(reasons, fmt.Sprintf("messages are only counted: bodies under %d bytes have no room for a sequence number", stampSize))
	case w.Consumers > w.Queues && !w.broadcasts() && !w.Unordered:
		reasons = append(reasons, "order is checked per consumer, not across the consumers of a queue")
	}
	if w.Recording != nil {
		reasons = append(reasons, w.Recording.Notes...)
	}
	if w.lossy() {
		reasons = append(reasons, "brokers may drop QoS 0 messages")
	}
	if w.Instances > 0 && w.Reconnect {
		reasons = append(reasons, "order is checked only between a producer and a consumer of the same instance")
	}
	if w.Unordered {
		reasons = append(reasons, "order is not checked")
	}
	if names := w.discarding(); len(names) > 0 {
		reasons = append(reasons, "losses are not known: the queues drop messages because of "+strings.Join(names, ", "))
	}
	return reasons
}

// mayDrop reports whether fewer deliveries than publishes end a run once its queues are empty. A delayed message may wait unseen.
func (w *Workload) mayDrop() bool {
	return w.checked() && !w.delays() && len(w.discarding()) > 0
}

// discarding names the queue arguments by which a broker may drop messages.
func (w *Workload) discarding() (names []string) {
	for _, name := range []string{"x-message-ttl", "x-expires", "x-max-length", "x-max-length-bytes", "x-max-age", "x-delivery-limit", "x-last-value-key", "x-deduplicate-ids", "x-message-deduplication"} {
		if _, ok := w.Arguments[name]; ok {
			names = append(names, name)
		}
	}
	if w.Expiring {
		names = append(names, "the property expiration")
	}
	return names
}

// consumerInterval is the time between two deliveries that one consumer takes; 0 is none.
func (w *Workload) consumerInterval() time.Duration { return intervalAt(w.ConsumerRate, w.Consumers) }

// consumersOn returns how many consumers a queue gets. They are dealt to the queues in turn.
func (w *Workload) consumersOn(queue int) int { return (w.Consumers + w.Queues - 1 - queue) / w.Queues }

// share is how many of a number of messages the producer sends.
func (w *Workload) share(of, producer int) int {
	n := of / w.Producers
	if producer < of%w.Producers {
		n++
	}
	return n
}

// interval is the time between two messages of one producer of a workload with a rate.
func (w *Workload) interval() time.Duration { return intervalAt(w.Rate, w.Producers) }

func intervalAt(rate, clients int) time.Duration {
	if rate == 0 {
		return 0
	}
	return max(time.Duration(float64(time.Second)*float64(clients)/float64(rate)), 1)
}

// AMQP091 reports whether producers and consumers speak AMQP 0-9-1.
func (w *Workload) AMQP091() bool { return !w.AMQP1 && !w.AMQP010 && !w.Stream && !w.mqtt }
