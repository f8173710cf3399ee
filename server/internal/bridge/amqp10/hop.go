package amqp10

import (
	"slices"

	"github.com/millrace-mq/millrace/internal/forward"
	"github.com/millrace-mq/millrace/internal/message/sections"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
)

// scheduleKeys are the annotations that schedule a message.
var scheduleKeys = [...]string{"x-opt-delivery-time", "x-opt-delivery-delay"}

// hasHops reports whether the broker is a Millrace that sends and reads a [sections.Hop].
func (l *link) hasHops() bool {
	return slices.Contains(l.attach.OfferedCapabilities, sections.HopCapability)
}

// readHop notes in m what Millrace says about the delivery.
func readHop(m *forward.Message, payload []byte) {
	var s wire.Sections
	if s.Parse(payload) == nil { // otherwise the destination reports it
		hop := sections.HopOf(&s)
		m.Due, m.Moved, m.Scope = hop.Flags&amqp.TicketDue != 0, hop.Flags&amqp.TicketUnchecked != 0, hop.Scope
	}
}

// prepareHop sets how the editor keeps the destination from delaying m again. Millrace is told so. For other brokers the schedule is
// removed. A schedule in the shovel's own settings always applies.
func (d *destination) prepareHop(m *forward.Message) {
	e := &d.editor
	hop := sections.Hop{Flags: m.Ticket & amqp.TicketUnchecked, Scope: m.Scope}
	schedules := slices.ContainsFunc(scheduleKeys[:], e.sets)
	if schedules {
		hop.Flags |= amqp.TicketScheduled
	} else if m.Due {
		hop.Flags |= amqp.TicketDue
	}
	if e.unschedules = m.Due && (schedules || !d.hasHops()); d.hasHops() {
		e.hop = hop.Append(e.hop[:0])
	}
}

// sets reports whether the edits have an annotation or an application property of that name.
func (e *Edits) sets(name string) bool {
	_, annotation := e.Annotations.Get(name)
	_, property := e.Application.Get(name)
	return annotation || property
}

// Subscription is the exchange of a Millrace that a source's address names.
type Subscription struct{ VHost, Exchange, Key string }

// SubscriptionOf returns the subscription of a source from [Receive]. It reports false for a queue, and for other brokers.
func SubscriptionOf(from forward.Source) (Subscription, bool) {
	text := func(name string) string {
		value, _ := from.(*source).attach.Properties.Get(name)
		text, _ := value.(string)
		return text
	}
	s := Subscription{text(sections.SubscribedVHost), text(sections.SubscribedExchange), text(sections.SubscribedKey)}
	return s, s.Exchange != ""
}
