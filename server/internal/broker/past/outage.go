package past

import (
	"errors"
	"maps"
	"slices"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// Outage is the time for which some bindings were missing. It begins with the deletion of a binding, an exchange or a queue. The messages that
// those bindings would have routed need not be unroutable, because other queues may have got them.
type Outage struct {
	Record   segment.LSN
	Bindings []router.Binding
	// Exchanges and Queue are those that an undo is about to declare.
	Exchanges []router.Exchange
	Queue     *queue.Declaration
}

// outageAt returns the outage that a record began, with the bindings that exist again. Any other record has none.
func outageAt(h History, record segment.LSN) (Outage, error) {
	o := Outage{Record: record}
	if record <= 1 {
		return o, nil
	}
	exchange, err := h.ExchangeOf(record)
	if err != nil {
		return o, err
	}
	if exchange != "" {
		lost, err := h.LostRoutes(exchange, record)
		if err != nil {
			return o, err
		}
		o.Bindings = lost.Bindings
	} else if loss, err := h.Loss(Query{Record: record, Kind: Deletion}); loss != nil { // the error says that it was undone
		o.Bindings = loss.Bindings
	} else if _, refused := errors.AsType[*refusal.Error](err); !refused {
		return o, err
	}
	o.Bindings = slices.DeleteFunc(o.Bindings, func(b router.Binding) bool { return !h.Host.HasBinding(b) })
	return o, nil
}

// Misses counts the messages that queues have missed in an outage, and still lack.
type Misses struct {
	Queues, Streams map[string]int
	// DroppedBy names the queues whose dead letters reached no queue meanwhile. Those are not in the log as messages.
	DroppedBy []string
}

// Misses searches for the messages that permits allows its user to read.
func (o Outage) Misses(h History, permits *access.Cache) (m Misses, err error) {
	from, last := max(o.Record, h.complete()), h.Log.Barrier()
	s, err := o.search(h, h.newReader(permits), last)
	if s == nil {
		return m, err
	}
	ledger, found := h.newLedger(), Unroutable{ByQueue: map[*queue.Queue]*state.Messages{}}
	if err := ledger.read(from, last); err != nil {
		return m, err
	}
	total := 0
	err = h.messages(from, last, func(p *published) error {
		for _, q := range s.missedBy(p, ledger) {
			if found.ByQueue[q] == nil {
				found.ByQueue[q] = new(state.Messages)
			}
			if total++; total <= MaxMessages && (q.Stream || p.rescuableInto(q)) {
				found.ByQueue[q].Add(p.Restored)
				found.noteLetter(p)
			}
		}
		return nil
	})
	if err == nil {
		err = found.dropRouted(ledger, from, last)
	}
	m = Misses{Queues: map[string]int{}, Streams: map[string]int{}, DroppedBy: s.droppedBy(h.Host)}
	for q, messages := range found.ByQueue {
		if messages.Count > 0 && q.Stream {
			m.Streams[q.Name] = messages.Count
		} else if messages.Count > 0 {
			m.Queues[q.Name] = messages.Count
		}
	}
	return m, err
}

// lateRouting is how long after a binding, in ms, the log may get messages that were routed without it.
const lateRouting = 1000

// outageSearch routes messages as if there had been no outage. Its router has only the paths through the missing bindings.
type outageSearch struct {
	from     segment.LSN
	router   state.TrialRouter
	way      way
	reader   *reader
	upstream map[string]bool // the exchanges that lead to those bindings

	// The other bindings of the paths join the router when they are made, and the missing ones leave it when they are back.
	joining, leaving []madeBinding
	dropping         map[segment.QueueID]bool // the queues whose dead letters were unroutable
}

type madeBinding struct {
	router.Binding
	record segment.LSN
	time   int64
}

// search returns nil if the outage has no bindings.
func (o Outage) search(h History, reader *reader, last segment.LSN) (*outageSearch, error) {
	if len(o.Bindings) == 0 {
		return nil, nil
	}
	s := &outageSearch{from: o.Record, router: state.NewTrialRouter(), reader: reader, dropping: map[segment.QueueID]bool{}}
	bindings, delays := s.paths(o.Bindings, h.Host.Inventory()), s.way.findDelays(h.Host)
	unseen := make(map[string]bool, len(bindings)) // true for the missing ones
	for i, b := range slices.Backward(bindings) {
		s.add(&o, h.Host, b, delays)
		unseen[b.DestinationKind.String()+bindingKey(&b)] = i < len(o.Bindings)
	}
	err := h.walk(o.Record, last, func(r segment.Record, _ []segment.QueueID) error {
		if r.Kind() == segment.KindSettle {
			settle, err := r.Settle()
			if settle.Reason.Removes() && settle.Cause() == segment.RemovedUnroutable && len(s.leaving) < len(o.Bindings) {
				s.dropping[settle.Queue] = true
			}
			return err
		}
		if r.Kind() != segment.KindTopology {
			return nil
		}
		return h.changes(r, func(c *state.Change) {
			key, made := c.Binding.DestinationKind.String()+bindingKey(&c.Binding), madeBinding{c.Binding, r.LSN(), r.Time()}
			switch missing, wanted := unseen[key]; {
			case c.Op != schema.Bind || c.Binding.Suspended || !wanted:
				return
			case missing:
				s.leaving = append(s.leaving, made)
			default:
				s.joining = append(s.joining, made)
				s.router.Unbind(c.Binding)
			}
			delete(unseen, key)
		}, schema.Bind)
	})
	if err != nil {
		return nil, err
	}
	return s, nil
}

// paths returns the missing bindings, followed by the present ones that lead to them or on from them. It sets s.upstream.
func (s *outageSearch) paths(missing []router.Binding, now state.Inventory) []router.Binding {
	sources, destinations := map[string][]string{}, map[string][]string{}
	for b := range now.Bindings() {
		if b.DestinationKind == router.ToExchange {
			sources[b.Destination], destinations[b.Source] = append(sources[b.Destination], b.Source), append(destinations[b.Source], b.Destination)
		}
	}
	s.upstream = map[string]bool{}
	downstream, all := map[string]bool{}, slices.Clone(missing)
	for _, b := range missing {
		markReachable(s.upstream, b.Source, sources)
		if b.DestinationKind == router.ToExchange {
			markReachable(downstream, b.Destination, destinations)
		}
	}
	for b := range now.Bindings() {
		if downstream[b.Source] || b.DestinationKind == router.ToExchange && s.upstream[b.Destination] {
			all = append(all, b)
		}
	}
	return all
}

func markReachable(marked map[string]bool, from string, next map[string][]string) {
	for open := []string{from}; len(open) > 0; open = open[1:] {
		if name := open[0]; !marked[name] {
			marked[name], open = true, append(open, next[name]...)
		}
	}
}

// add gives the router a binding and its ends. The router refuses an end that it has already, and a binding whose end is missing.
func (s *outageSearch) add(o *Outage, host *state.Host, b router.Binding, delays map[string]bool) {
	declare := func(name string) {
		x, exists := host.ExchangeNamed(name)
		if i := slices.IndexFunc(o.Exchanges, func(x router.Exchange) bool { return x.Name == name }); !exists && i >= 0 {
			x, exists = o.Exchanges[i], true
		}
		if exists && Repeatable(&x) {
			x.AutoDelete = false
			_, _ = s.router.Declare(forPastMessages(x, delays))
		}
	}
	declare(b.Source)
	if b.DestinationKind == router.ToExchange {
		declare(b.Destination)
	} else if q := host.QueueNamed(b.Destination); q != nil {
		_ = s.router.AddQueue(q.Name, q)
	} else if o.Queue != nil {
		_ = s.router.AddQueue(o.Queue.Name, &queue.Queue{Declaration: *o.Queue})
	}
	_, _ = s.router.Bind(b)
}

// missedBy returns the queues that have missed a message, valid until the next call. Calls come in log order. s may be nil.
func (s *outageSearch) missedBy(p *published, l *ledger) []*queue.Queue {
	if s == nil || p.LSN < max(s.from, l.from) || p.Bundle || !s.upstream[string(p.message.RoutedFrom())] || l.orphaned(p) {
		return nil
	}
	for ; len(s.joining) > 0 && s.joining[0].record < p.LSN; s.joining = s.joining[1:] {
		_, _ = s.router.Bind(s.joining[0].Binding) // as in add
	}
	for ; len(s.leaving) > 0 && s.leaving[0].time+lateRouting < p.Time; s.leaving = s.leaving[1:] {
		s.router.Unbind(s.leaving[0].Binding)
	}
	exchange, m := string(p.message.RoutedFrom()), s.way.question(p)
	if !s.reader.rights(exchange).readable || !s.reader.narrow(m, p, exchange) {
		return nil
	}
	return slices.DeleteFunc(s.way.route(m, s.router), func(q *queue.Queue) bool { return slices.Contains(p.queues, q.ID) })
}

// droppedBy returns [Misses.DroppedBy].
func (s *outageSearch) droppedBy(host *state.Host) (names []string) {
	for _, id := range slices.Sorted(maps.Keys(s.dropping)) {
		if q := host.QueueWithID(id); q != nil && s.upstream[host.QueueRules(q).DeadLetterExchange] {
			names = append(names, q.Name)
		}
	}
	return names
}
