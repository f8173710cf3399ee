package amqp1

import (
	"maps"
	"math"
	"slices"
	"strconv"
	"sync/atomic"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/frontend/amqp1/node"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// consumer is the part of a link on which the client receives.
type consumer struct {
	// Immutable.
	*queue.Consumer              // nil for direct replies, the management node and the lookup of a subscription
	source          *node.Source // nil for the management node
	queue           *queue.Queue
	unstated, lost  queue.Outcome // of a delivery that is settled without a state, and of one whose connection is lost
	bridged         bool          // the client is a shovel
	singleActive    bool          // the client is told whether the consumer is the active one (A1-CRED-09)

	// unsent is how far the broker's count of used credit is ahead of the link's delivery-count, because deliveries were skipped. The writer
	// writes it.
	unsent atomic.Uint32

	timedOut atomic.Uint64 // the tag of the last delivery that was not settled in time, or 0

	declined bool // a message could not be sent, and that was logged; the writer owns it

	granted   bool   // a flow has arrived
	draining  bool   // the last flow asked for a drain
	cancelled bool   // in the broker
	responses uint32 // from the management node so far

	early func() error // handles a request to that node which has overtaken the first flow
}

func linkOf(c *queue.Consumer) *link { return c.Link.(*link) }

// outcomes are those that consumers may use.
var outcomes = []wire.Symbol{wire.CodeAccepted.Symbol(), wire.CodeRejected.Symbol(), wire.CodeReleased.Symbol(), wire.CodeModified.Symbol()}

func (l *link) openConsumer(a, answer *wire.Attach) error {
	s, c := l.session, l.session.conn
	if l.settleMode = wire.Unsettled; a.SenderSettleMode == wire.Settled { // A1-LINK-07
		l.settleMode = wire.Settled
	}
	l.maxMessageSize = a.MaxMessageSize
	answer.SenderSettleMode, answer.MaxMessageSize, answer.Target = l.settleMode, l.maxMessageSize, a.Target
	if a.Source != nil && node.IsManagement(a.Source.Address) {
		return l.openResponses(a, answer)
	}
	var asked wire.Source
	if a.Source != nil {
		asked = *a.Source
	}
	for _, outcome := range asked.Outcomes {
		if !slices.Contains(outcomes, outcome) {
			return wire.Errorf(wire.NotImplemented, "the outcome '%s' is not supported", outcome)
		}
	}
	source, err := c.nodes.OpenSource(a, l.gone)
	if err != nil {
		return err
	}
	l.consumer = &consumer{source: source}
	answer.Source = l.consumer.agreeOnOutcomes(&asked)
	answer.OfferedCapabilities = append(offer(a, capabilityShared), capabilityFilters, capabilitySQL)
	l.openBridgedConsumer(a, answer)
	if l.address = answer.Source.Address; !c.fits(answer) {
		return errAttachTooLarge
	}
	if source.Replies {
		err = l.consumeReplies(answer.Source)
	} else if source.Queue != "" {
		return l.consume(a.Properties, answer)
	}
	if err == nil {
		c.send(s.channel, answer)
	}
	return err
}

// agreeOnOutcomes returns the source in force, with the outcomes that the client has asked for (A1-LINK-09, A1-LINK-10).
func (k *consumer) agreeOnOutcomes(asked *wire.Source) *wire.Source {
	source := *k.source.Terminus
	if source.Outcomes = asked.Outcomes; len(asked.Outcomes) == 0 {
		source.Outcomes = outcomes
	}
	if o, ok := outcomeOf(&asked.DefaultOutcome); ok && !asked.DefaultOutcome.InTransaction() {
		source.DefaultOutcome, k.unstated, k.lost = asked.DefaultOutcome, o, o
	} else {
		source.DefaultOutcome, k.unstated, k.lost = wire.State{Code: wire.CodeReleased}, queue.Returned, queue.Failed
	}
	return &source
}

// consume starts the link's consumer in the broker, and sends the answer before anything else of the link can be sent.
func (l *link) consume(properties wire.Map, answer *wire.Attach) error {
	s, c, k := l.session, l.session.conn, l.consumer
	arguments := amqp.Table{}
	maps.Copy(arguments, k.source.Arguments)
	for property, argument := range consumerProperties {
		if value, ok := properties.Get(property); ok {
			if arguments[argument], ok = wire.Encode(value).Int(); !ok {
				return wire.Errorf(wire.InvalidField, "the link property %s must be an integer", property)
			}
		}
	}
	if err := c.Reserve(&l.reserved, consumerMemory(k.source, arguments)); err != nil {
		return err
	}
	if err := c.Client.Rights.MayConsume(k.source.Queue, s.countConsumers); err != nil {
		return err
	}
	started := &queue.Consumer{
		Tag: l.tag(), Session: s.Session.Session, NoAck: l.settleMode == wire.Settled && !l.mayDecline(), Exclusive: k.source.Exclusive,
		Browses: k.source.Browse, Arguments: arguments, Link: l,
		ReportsFailures: k.unstated == queue.Failed && k.source.NamesJMSKind(), // the JMS mapping attaches with both
	}
	started.UseCredit()
	return c.Client.Consume(k.source.Queue, started, func() {
		k.Consumer, k.queue = started, started.Queue()
		k.singleActive = started.ReportsActivity()
		c.send(s.channel, answer)
	})
}

// mayDecline reports whether the link takes messages from a queue that may be too large for it. Even if it sends them settled, they must
// stay in the queue until the writer has measured them.
func (l *link) mayDecline() bool {
	source := l.consumer.source
	return l.tooLarge(math.MaxInt32) && !source.Browse && !source.Stream
}

// consumerProperties maps the properties of a link to the arguments of its consumer (A1-LINK-16).
var consumerProperties = map[string]string{"rabbitmq:priority": "x-priority", "rabbitmq:consumer-timeout": "x-consumer-timeout"}

// tag returns the consumer tag of the link.
func (l *link) tag() string { return strconv.FormatUint(uint64(l.handle), 10) }

func (s *session) countConsumers() (n int) {
	for _, l := range s.links {
		if l.consumer != nil && l.consumer.Consumer != nil && !l.stopped.Load() {
			n++
		}
	}
	return n
}

func (l *link) stopConsumer() {
	s, c := l.session, l.session.conn
	if l.consumer.Consumer != nil {
		c.Client.ChangeCredit(l.consumer.Consumer, false, func(credit *queue.Credit) { credit.Messages, credit.Drain = 0, false })
	} else if s.replies[l.tag()] == l {
		l.stopReplies()
	}
	c.Out.AddCall(func(out *output) { s.dropBacklog(out, l) })
}

// cancel ends the consumer of a link that has been stopped. Its deliveries must have been returned first, or the next single active
// consumer would get later messages before them.
func (l *link) cancel() {
	if k := l.consumer; k != nil && k.Consumer != nil && !k.cancelled {
		k.cancelled = true
		l.session.conn.Client.CancelConsumer(k.Consumer)
	}
}

// consumerFlow handles a grant of credit (A1-CRED-01). Sequence numbers compare only within 2³¹, so more credit than that is cut.
func (l *link) consumerFlow(f *wire.Flow) {
	k := l.consumer
	limit := l.limit.Load()
	if f.LinkCredit.Set {
		limit = f.DeliveryCount.Value + min(f.LinkCredit.Value, math.MaxInt32)
	}
	report := f.Echo || k.singleActive && !k.granted
	if k.granted, k.draining = true, f.Drain; k.Consumer != nil {
		l.session.conn.Client.ChangeCredit(k.Consumer, report, func(credit *queue.Credit) {
			l.limit.Store(limit) // under the state lock, so that an earlier drain does not give up this credit
			credit.Messages, credit.Drain = l.creditAfter(credit.Used), f.Drain
		})
		return
	}
	l.limit.Store(limit)
	if report || f.Drain { // nothing is waiting for such a link
		l.report(&queue.CreditReport{Drained: f.Drain})
	}
}

// creditAfter returns the credit that is left when the broker has used so much.
func (l *link) creditAfter(used uint64) int64 {
	return int64(int32(l.limit.Load() - (uint32(used) - l.consumer.unsent.Load())))
}

// refund gives the broker back the credit of deliveries that were skipped, unless a drain has ended since.
func (l *link) refund() error {
	if k := l.consumer; !l.stopped.Load() {
		l.session.conn.Client.ChangeCredit(k.Consumer, false, func(credit *queue.Credit) {
			if credit.Drain == k.draining {
				credit.Messages = l.creditAfter(credit.Used)
			}
		})
	}
	return nil
}

var _ broker.Creditor = (*conn)(nil)

// ReportCredit implements [broker.Creditor].
func (c *conn) ReportCredit(r queue.CreditReport) { linkOf(r.Consumer).report(&r) }

// report sends the link's state behind its deliveries. A drain advances its delivery-count to the limit (A1-CRED-03).
func (l *link) report(r *queue.CreditReport) {
	s, k, end := l.session, l.consumer, l.limit.Load()
	send := func(out *output) {
		if r.Drained {
			if int32(end-l.count.Load()) > 0 {
				l.count.Store(end)
			}
			k.unsent.Store(uint32(r.Credit.Used) - l.count.Load())
		}
		f := wire.Flow{
			Handle: wire.Some(l.handle), DeliveryCount: wire.Some(l.count.Load()), LinkCredit: wire.Some(l.credit()),
			Available: wire.Some(uint32(r.Available)), Drain: r.Drained || r.Credit.Drain,
		}
		if k.singleActive {
			f.Properties = wire.Map{{Key: wire.Symbol("rabbitmq:active"), Value: r.Active}}
		}
		s.appendFlow(out, &f)
	}
	s.conn.Out.AddCall(func(out *output) {
		switch {
		case l.stopped.Load():
		case r.Drained:
			s.behindBacklog(out, l, send)
		default:
			send(out)
		}
	})
}
