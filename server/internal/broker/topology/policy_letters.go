package topology

import (
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// LetterOverflow is a queue that may have no room for the dead letters that a change of the policies causes.
type LetterOverflow struct {
	Queue *queue.Queue
	// Excess is the most messages that exceed its length limit. It is 0 if only its limit on bytes may be exceeded.
	Excess  int
	Rejects bool // it refuses the dead letters instead of dropping its oldest messages
}

// letterRoute is where a queue sends its dead letters. Without a key of their own they keep their routing keys.
type letterRoute struct {
	exchange, key string
	hasKey        bool
}

// PredictLetters follows the dead letters of some losses for one step. It sets Stranded for those that can reach no queue, and returns the queues that
// may overflow. It reads no message, so it assumes that each reaches every queue that its exchange and key do not rule out.
func (h *Host) PredictLetters(losses []*PolicyLoss, changes []*state.Change) (all []LetterOverflow) {
	routes, arriving := make(map[letterRoute][]*queue.Queue), make(map[*queue.Queue]int)
	var order []*queue.Queue
	for _, l := range losses {
		if l.Expired+l.Dropped == 0 || !l.Rules.DeadLetters {
			continue
		}
		route := letterRoute{l.Rules.DeadLetterExchange, l.Rules.DeadLetterKey, l.Rules.DeadLetterKeySet}
		targets, known := routes[route]
		if !known {
			targets = h.targetsOf(route, map[string]bool{})
			routes[route] = targets
		}
		l.Stranded = targets == nil && (route.exchange != "" || route.hasKey)
		for _, q := range targets {
			if arriving[q] == 0 {
				order = append(order, q)
			}
			arriving[q] += l.Expired + l.Dropped
		}
	}
	after := h.InventoryAfter(changes)
	for _, q := range order {
		rules := after.RulesOf(h.Host, &q.Declaration)
		o := LetterOverflow{Queue: q, Rejects: rules.Rejects}
		if l := h.LossOf(q); rules.MaxLength >= 0 {
			o.Excess = max(l.Messages-l.Unacked+arriving[q]-int(rules.MaxLength), 0)
		}
		if !q.Stream && (o.Excess > 0 || rules.MaxBytes >= 0) {
			all = append(all, o)
		}
	}
	return all
}

// targetsOf returns the queues that a route may lead to. seen has the exchanges that it has passed.
func (h *Host) targetsOf(route letterRoute, seen map[string]bool) (all []*queue.Queue) {
	add := func(name string) {
		if q := h.QueueNamed(name); q != nil && !seen["queue "+name] {
			all, seen["queue "+name] = append(all, q), true
		}
	}
	if route.exchange == "" {
		add(route.key)
		return all
	}
	x, exists := h.ExchangeNamed(route.exchange)
	if !exists || seen["exchange "+x.Name] {
		return nil
	}
	seen["exchange "+x.Name] = true
	onward := []string{x.Alternate}
	for _, b := range h.BindingsOf(router.ToExchange, x.Name) {
		switch {
		case b.Source != x.Name, route.hasKey && x.Type == router.Direct && b.Key != route.key:
		case b.DestinationKind == router.ToQueue:
			add(b.Destination)
		default:
			onward = append(onward, b.Destination)
		}
	}
	for _, route.exchange = range onward {
		if route.exchange != "" {
			all = append(all, h.targetsOf(route, seen)...)
		}
	}
	return all
}
