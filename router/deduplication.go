package router

import (
	"fmt"
	"strconv"
)

// Deduplication says how an exchange recognizes duplicates. The router only reports which queues are behind such an exchange; its owner
// remembers the keys.
type Deduplication struct {
	// Header names the header that holds a message's key. It is empty if the exchange does not deduplicate.
	Header string
	// Size is how many keys are remembered, and TTL for how many milliseconds. 0 is no limit.
	Size, TTL int64
}

// Filter is an exchange that drops duplicates. If it is declared again, it gets another Filter.
type Filter struct{ Exchange string }

// Filtered is the part of a routing result that was reached through a Filter. It ends where the next one begins. A queue that the
// message also reaches without a Filter is in no part, and one that it reaches through several is in the first.
type Filtered struct {
	*Filter
	// Entry says that the routing began at this exchange.
	Entry bool
	// Parent is the index of the part in which this Filter was reached, or -1.
	Parent int
	// Queues, Delayed and History are where the part begins among the queues and in the lists of Kept.
	Queues, Delayed, History int
}

// SetDeduplication replaces an exchange's settings for duplicates.
func (r *Router[Q]) SetDeduplication(name string, d Deduplication) error {
	x, err := r.changeable(name)
	if err != nil || x.declared.Deduplication == d {
		return err
	}
	x.declared.Deduplication = d
	x.filter = newFilter(&x.declared)
	r.listed.exchanges.set(name, x.declared)
	r.changed()
	return nil
}

func newFilter(e *Exchange) *Filter {
	if e.Deduplication.Header == "" {
		return nil
	}
	return &Filter{e.Name}
}

// postponed is an exchange with a Filter that a routing has reached. It is visited when the frontier is used up, so that its queues are
// neighbours in the result.
type postponed[Q comparable] struct {
	exchange *exchange[Q]
	parent   int
}

// resume puts the next postponed exchange on the frontier, and reports whether there was one. The result begins at index first of s.queues.
func (s *Scratch[Q]) resume(first int) bool {
	done := len(s.kept.Filters)
	if done == len(s.postponed) {
		return false
	}
	next := s.postponed[done]
	s.kept.Filters = append(s.kept.Filters, Filtered{
		Filter: next.exchange.filter, Entry: len(s.frontier) == 0, Parent: next.parent,
		Queues: len(s.queues) - first, Delayed: len(s.kept.Delayed), History: len(s.kept.History),
	})
	s.fingerprint = (s.fingerprint ^ uint64(next.exchange.self.id)) * fingerprintPrime
	s.frontier = append(s.frontier, next.exchange)
	return true
}

// checkDeduplicating refuses the arguments that RabbitMQ's plug-in refuses for its exchange type, with its texts.
func checkDeduplicating(arguments map[string]any) error {
	const positive = "%s argument, '%s' must be an integer greater than 0"
	if !isPositive(arguments["x-cache-size"]) {
		return Refused{Text: fmt.Sprintf(positive, "Missing or invalid", "x-cache-size")}
	}
	if ttl, ok := arguments["x-cache-ttl"]; ok && !isPositive(ttl) {
		return Refused{Text: fmt.Sprintf(positive, "Invalid", "x-cache-ttl")}
	}
	if where, ok := arguments["x-cache-persistence"]; ok && where != "disk" && where != "memory" {
		return Refused{Text: "Invalid argument, 'x-cache-persistence' must be either 'disk' or 'memory'"}
	}
	return nil
}

// isPositive reports whether a value is an integer above 0, or the text of one.
func isPositive(value any) bool {
	if text, ok := value.(string); ok {
		n, err := strconv.ParseInt(text, 10, 64)
		return err == nil && n > 0
	}
	n, ok := integer(value)
	return ok && n > 0
}
