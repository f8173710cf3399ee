package deadletter

import (
	"bytes"
	"errors"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// Forwarder routes what the broker publishes by itself: dead letters, messages whose delay is over, what an
// exchange remembers. Owned by one goroutine; the zero value is ready.
type Forwarder struct {
	state.Inquiry
	scratch router.Scratch[*queue.Queue]
	cycle   bool // the last route left out a queue to break a dead-letter cycle
	byKeys  bool // the last route holds for every message with the same keys
}

// lastRoute remembers where the last dead letter went, because messages die in runs. It keeps queues alive, so it must not outlast a batch.
type lastRoute struct {
	route      *state.Route // nil if there is none
	generation uint64       // of the router
	keys       []byte
}

// route finds the queues of a message that goes on from [message.Message.RoutedFrom], and notes how long it is held on the
// way. A message that is due is not held again. Errors are router.NoExchange, or of undecodable headers.
func (f *Forwarder) route(h *state.Host, p *message.Message, due bool) (r *state.Route, err error) {
	if f.Message.Headers == nil {
		f.Init()
	}
	f.Message.Exchange, f.Message.Key, f.Message.ExtraKeys = p.RoutedFrom(), p.Keys.RoutingKey(), p.FurtherKeys()
	f.Subject, f.Delay, f.cycle = p, 0, false
	f.Message.Delayed = f.Delayed
	if due {
		f.Message.Delayed = nil
	}
	err = f.Ask(h, func() error {
		queues, outcome, err := h.Topology.Router.Route(nil, &f.Message, &f.scratch)
		if err == nil {
			r = h.RouteLocked(queues, outcome.Kept).ForMessage(h, &p.Header)
			f.byKeys = outcome.Depends != router.OnMessage && outcome.Kept == nil && len(f.Message.ExtraKeys) == 0
		}
		return err
	})
	p.Delay = f.Delay
	return r, err
}

// Route finds the way of a message that the broker publishes: without queues if its exchange is not there.
func (f *Forwarder) Route(h *state.Host, p *message.Message) (*state.Route, error) {
	to, err := f.route(h, p, false)
	if _, missing := errors.AsType[router.NoExchange](err); missing {
		return &state.Route{}, nil
	}
	return to, err
}

// letter routes a dead letter. It is unroutable if its exchange is missing, or cannot decode its headers.
func (f *Forwarder) letter(h *state.Host, l *message.DeadLetter, last *lastRoute) *state.Route {
	to, generation, m := last.route, h.Topology.Router.Generation(), &l.Message
	if to == nil || last.generation != generation || !bytes.Equal(last.keys, m.Keys) || len(m.FurtherKeys()) > 0 {
		var err error
		if to, err = f.route(h, m, false); err != nil {
			return &state.Route{}
		}
		if f.byKeys {
			*last = lastRoute{to, generation, append(last.keys[:0], m.Keys...)}
		}
	}
	open := to.Without(h, func(q *queue.Queue) bool { return l.InCircle(q.Name) })
	f.cycle = open != to
	return open
}

// destination is where a queue of these rules sends its dead messages.
func destination(r *queue.Rules) message.Destination {
	return message.Destination{Exchange: r.DeadLetterExchange, Key: r.DeadLetterKey, KeySet: r.DeadLetterKeySet}
}
