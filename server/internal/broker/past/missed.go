package past

import (
	"cmp"
	"maps"
	"slices"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// Missed is a search for the messages that a queue has missed for want of a binding.
type Missed struct {
	state.Messages
	history History
	cause   state.Cause
	queue   *queue.Queue
	source  string       // of the binding
	router  state.Router // with that binding, and those between exchanges that lead to it
	// pending are bindings between exchanges that the user could not have made. Each joins the router at the record that made it, so
	// that it brings no older messages.
	pending []pendingBinding
	reader  *reader // nil in Finish
	way     way
	had     *received // nil before the first CatchUp
	start   Start
	next    segment.LSN
	began   segment.LSN // the log's last record when the search began
}

type pendingBinding struct {
	router.Binding
	made segment.LSN
}

// Repeatable reports whether the log tells which messages of an exchange a binding would have got. It does not if that depends on the
// other bindings, or if the exchange publishes its messages again.
func Repeatable(x *router.Exchange) bool { return !x.Chooses() && x.History() == 0 }

// Missed begins a search: for all messages that the binding matches, or with the cause Rescue for unroutable ones. It finds
// only those that permits allows its user to read.
func (h History) Missed(q *queue.Queue, b router.Binding, start Start, cause state.Cause, permits *access.Cache) (*Missed, error) {
	began := h.Log.Barrier()
	from, err := h.oldest(start)
	if err != nil {
		return nil, err
	}
	m := &Missed{history: h, cause: cause, queue: q, source: b.Source, reader: h.newReader(permits), start: start, next: from, began: began}
	return m, m.makeRouter(b, h.Host.Inventory(), m.way.findDelays(h.Host))
}

// findDelays notes the holding queues of delayed messages. It returns the exchanges that may have held messages, be it under a former policy.
func (w *way) findDelays(host *state.Host) map[string]bool {
	w.delaying = make(map[segment.QueueID]bool)
	delays := make(map[string]bool)
	host.Topology.RLock()
	defer host.Topology.RUnlock()
	for key, holding := range host.Topology.Holding {
		if key.Purpose == queue.ForLater {
			w.delaying[holding.ID], delays[key.Exchange] = true, true
		}
	}
	return delays
}

// forPastMessages returns an exchange without its alternate exchange: what went there depended on the bindings of its time.
func forPastMessages(x router.Exchange, delays map[string]bool) router.Exchange {
	x.Arguments, x.Alternate, x.Delays = maps.Clone(x.Arguments), "", delays[x.Name]
	delete(x.Arguments, "alternate-exchange")
	return x
}

func (m *Missed) makeRouter(b router.Binding, now state.Inventory, delays map[string]bool) error {
	exchanges, bindings, err := m.history.upstream(b.Source, now)
	if err != nil {
		return err
	}
	r := state.NewTrialRouter()
	m.router = r
	for _, x := range exchanges {
		if _, err := r.Declare(forPastMessages(x, delays)); err != nil {
			return err
		}
	}
	for _, other := range bindings {
		if !m.reader.mayBind(&other) {
			m.pending = append(m.pending, pendingBinding{Binding: other})
		} else if _, err := r.Bind(other); err != nil {
			return err
		}
	}
	if err := r.AddQueue(m.queue.Name, m.queue); err != nil {
		return err
	}
	_, err = r.Bind(b)
	return err
}

// upstream returns an exchange and all that lead to it, with the bindings between them. It stops at exchanges that are not repeatable.
func (h History) upstream(name string, now state.Inventory) (exchanges []router.Exchange, bindings []router.Binding, err error) {
	into, candidates := make(map[string][]router.Binding), map[string]router.Exchange{name: {}}
	for b := range now.Bindings() {
		if b.DestinationKind != router.ToExchange {
			continue
		}
		if err := h.Meter.add(exchangeBytes + wordBytes*len(b.Key)); err != nil {
			return nil, nil, err
		}
		into[b.Destination], candidates[b.Source] = append(into[b.Destination], b), router.Exchange{}
	}
	for x := range now.Exchanges() {
		if _, ok := candidates[x.Name]; ok && Repeatable(&x) {
			candidates[x.Name] = x
		}
	}
	if candidates[name].Name == "" {
		return nil, nil, router.NoExchange{Name: name}
	}
	exchanges = append(exchanges, candidates[name])
	reached := map[string]bool{name: true}
	for i := 0; i < len(exchanges); i++ {
		for _, b := range into[exchanges[i].Name] {
			if candidates[b.Source].Name == "" {
				continue
			}
			if bindings = append(bindings, b); !reached[b.Source] {
				reached[b.Source], exchanges = true, append(exchanges, candidates[b.Source])
			}
		}
	}
	return exchanges, bindings, nil
}

// CatchUp searches on to the end of the log, and returns how many records that were. No lock may be held.
func (m *Missed) CatchUp() (records int, err error) {
	from, to := m.next, m.history.Log.Barrier()
	m.next = to + 1
	if err := m.learn(from, to); err != nil {
		return 0, err
	}
	ledger := m.had.ledger
	if ledger.exchanges[m.source].last().declared > m.began {
		return 0, refusal.Errorf(refusal.Precondition, "exchange '%s' in vhost '%s' has just been deleted and declared again; try again",
			m.source, m.history.Host.Name)
	}
	return int(m.next - from), m.history.messages(from, to, func(p *published) error {
		if !m.start.includes(p) || len(p.message.RoutedFrom()) == 0 || m.cause == state.Rescue && !ledger.waits(p) || ledger.orphaned(p) {
			return nil
		}
		if !m.matches(p) || m.had.hasMessage(p) {
			return nil
		}
		m.had.Add(p.LSN)
		return cmp.Or(m.history.Meter.add(messageBytes), p.addTo(&m.Messages))
	})
}

// Finish is the last CatchUp, for a caller that holds the topology lock. It checks no permissions: its messages were published after
// the binding was asked for, and any binding would have got them.
func (m *Missed) Finish() error {
	m.reader = nil
	_, err := m.CatchUp()
	return err
}

// matches reports whether a message reaches the queue by a key that the user may read. Calls come in log order.
func (m *Missed) matches(p *published) bool {
	for len(m.pending) > 0 && m.pending[0].made < p.LSN {
		_, _ = m.router.Bind(m.pending[0].Binding) // the host's router has accepted it
		m.pending = m.pending[1:]
	}
	question := m.way.question(p)
	if len(m.way.route(question, m.router)) == 0 {
		return false
	}
	if m.reader == nil {
		return true
	}
	keys, origin := len(question.ExtraKeys), m.source
	if string(question.Exchange) != origin {
		origin = string(question.Exchange)
	}
	if !m.reader.narrow(question, p, m.source) || origin != m.source && !m.reader.narrow(question, p, origin) {
		return false
	}
	return len(question.ExtraKeys) == keys || len(m.way.route(question, m.router)) > 0
}

// learn finds out what the queue has had of a range of records.
func (m *Missed) learn(from, to segment.LSN) error {
	if m.had != nil {
		if err := m.had.ledger.read(from, to); err != nil {
			return err
		}
		return m.had.ledger.addRouted(from, to, m.had)
	}
	q, ledger := m.queue, m.history.newLedger()
	ledger.bound = make(map[string]segment.LSN, len(m.pending))
	for i := range m.pending {
		ledger.bound[bindingKey(&m.pending[i].Binding)] = 0
	}
	if err := ledger.read(from, to); err != nil {
		return err
	}
	for i := range m.pending {
		m.pending[i].made = ledger.bound[bindingKey(&m.pending[i].Binding)]
	}
	slices.SortFunc(m.pending, func(a, b pendingBinding) int { return cmp.Compare(a.made, b.made) })
	// The queue may have had the original of a copy before the range. Only then is the rest of the history read.
	if complete := m.history.complete(); complete < from && (segment.LSN(q.ID) < from || q.Restores().Last() != 0) && ledger.links.ReachesBefore(from) {
		from, ledger = complete, m.history.newLedger()
		if err := ledger.read(from, to); err != nil {
			return err
		}
	}
	m.had = ledger.received(ledger.lineage(q.ID, q.Restores().Predecessors()))
	return ledger.addRouted(from, to, m.had)
}

// way routes messages of the log again. The zero value is ready, and takes no message for held.
type way struct {
	delaying map[segment.QueueID]bool // the holding queues of delayed messages

	inquiry state.Inquiry
	finder  state.RouteFinder
}

// question returns what the router is asked about a message, valid until the next call.
//
// The record says whether an exchange held the message, whatever the policies say today. If one did, a copy went on from there.
func (w *way) question(p *published) *router.Message {
	m := w.inquiry.About(&p.message)
	if m.Delayed = notHeld; slices.ContainsFunc(p.queues, func(id segment.QueueID) bool { return w.delaying[id] }) {
		m.Delayed = held
	}
	return m
}

// route returns the queues that a message reaches, valid until the next call: none if its exchange is missing.
func (w *way) route(m *router.Message, r state.Router) []*queue.Queue {
	return w.finder.Queues(r, m)
}

func held() (bool, error)    { return true, nil }
func notHeld() (bool, error) { return false, nil }
