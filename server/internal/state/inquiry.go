package state

import (
	"encoding/binary"
	"errors"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/message/trail"
	"github.com/millrace-mq/millrace/internal/selector"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/amqp"
)

// Inquiry is a message as the router asks about it. Owned by one goroutine; made once and used for one message after the
// other.
type Inquiry struct {
	Message router.Message
	Subject *message.Message // the message being routed
	Delay   int64            // its x-delay, in ms, if somebody asked; 0 is none

	host       *Host  // whose topology lock is held
	generation uint64 // of its router, when the routing under way began
	pause      func() bool
	long       bool // it has an element in State.longRoutings
}

// Init makes the inquiry ready for its first message.
func (i *Inquiry) Init() {
	i.Message.Headers, i.Message.Header, i.Message.Property = i.headers, i.headerValue, i.property
	i.Message.Content, i.Message.Trail = i.content, i.trail
	i.pause = i.letOthersIn
}

// About returns the question about a message that was routed before. It borrows from m, and needs no Init.
func (i *Inquiry) About(m *message.Message) *router.Message {
	i.Message.Exchange, i.Message.Key, i.Message.ExtraKeys = m.RoutedFrom(), m.Keys.RoutingKey(), m.FurtherKeys()
	i.Subject = m
	if i.Message.Delayed == nil {
		i.Init()
		i.Message.Delayed = i.Delayed
	}
	return &i.Message
}

// mostChanges is how often a routing begins anew because the topology has changed. The last time nobody is let in: a client
// that declares and deletes without end must not keep others' messages from being routed.
const mostChanges = 3

// Ask calls route, which asks the router of a virtual host about the message, with the topology's lock held for reading. A
// routing that takes long lets others in meanwhile, and begins anew if they have changed the topology.
func (i *Inquiry) Ask(h *Host, route func() error) error {
	h.Topology.RLock()
	defer h.Topology.RUnlock()
	defer i.endTurn()
	i.host, i.Message.Pause = h, i.pause
	for changes := 0; ; changes++ {
		if changes == mostChanges {
			i.Message.Pause = nil
		}
		i.generation = h.Topology.Router.Generation()
		if err := route(); !errors.Is(err, router.ErrChanged) {
			return err
		}
	}
}

// letOthersIn is the message's Pause: who waits to change the topology does so now, and other long routings have their turns.
func (i *Inquiry) letOthersIn() bool {
	topology := &i.host.Topology
	topology.RUnlock()
	i.endTurn()
	i.host.of.longRoutings <- struct{}{}
	i.long = true
	if !topology.TryRLock() {
		i.endTurn() // other virtual hosts must not wait for this one's lock
		topology.RLock()
	}
	return topology.Router.Generation() == i.generation
}

func (i *Inquiry) endTurn() {
	if i.long {
		i.long = false
		<-i.host.of.longRoutings
	}
}

// Delayed looks whether the message is to be held (chapter 7.6).
func (i *Inquiry) Delayed() (bool, error) {
	delay, err := message.Delay(&i.Subject.Header)
	i.Delay = delay
	return delay > 0, err
}

func (i *Inquiry) content() selector.Message { return i.Subject.Content() }

// trail reads where federation has brought the message from.
func (i *Inquiry) trail(cluster, vhost string) (hops int, visited bool) {
	headers, _ := i.Subject.Header.Headers()
	return trail.Check(headers, cluster, vhost)
}

// headerValue finds one header for an exchange that hashes it.
func (i *Inquiry) headerValue(name string) ([]byte, bool, error) {
	raw, ok := i.Subject.Header.Headers()
	if !ok {
		return nil, false, nil
	}
	value, ok, err := raw.Lookup(name)
	return value.Data, ok, err
}

// property finds one property for an exchange that hashes it.
func (i *Inquiry) property(name string) ([]byte, bool) {
	h := &i.Subject.Header
	switch name {
	case "correlation_id":
		return h.Shortstr(amqp.PropertyCorrelationID), h.Has(amqp.PropertyCorrelationID)
	case "message_id":
		return h.Shortstr(amqp.PropertyMessageID), h.Has(amqp.PropertyMessageID)
	case "timestamp":
		t, ok := h.Timestamp()
		return binary.BigEndian.AppendUint64(nil, uint64(t)), ok
	}
	return nil, false
}

// headers decodes the message's headers for a headers exchange.
func (i *Inquiry) headers() (map[string]any, error) {
	raw, ok := i.Subject.Header.Headers()
	if !ok {
		return nil, nil
	}
	table, err := raw.Decode()
	if err != nil {
		return nil, err
	}
	return table.Normal(), nil
}
