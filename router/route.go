package router

import (
	"errors"
	"math/rand/v2"

	"github.com/millrace-mq/millrace/router/selector"
)

// Message is what routing looks at.
type Message struct {
	Exchange []byte
	Key      []byte

	// ExtraKeys are the keys of the CC and BCC headers (CC-01).
	ExtraKeys [][]byte

	// Skips, unless nil, tells which bindings of topic exchanges must not match. The caller must not use [Cache.Lookup] then.
	Skips func(*Binding) bool

	// The functions below are called only if an exchange on the path needs them. Route returns their errors unchanged (WIRE-14)
	// if the message's own exchange has asked; any other exchange then matches nothing. A nil function means that the message has none of it.

	// Headers decodes the headers of the message. It is called only when a headers exchange is on
	// the path, and once a Route unless it fails. The values are read before Route returns, never kept.
	Headers func() (map[string]any, error)

	// Header finds one header. Its value may be given as any octets, if only equal values have equal
	// ones; they are read before the next call. An x-consistent-hash exchange asks.
	Header func(name string) (value []byte, ok bool, err error)

	// Property finds one of correlation_id, message_id and timestamp, likewise.
	Property func(name string) (value []byte, ok bool)

	// Content returns the message as selectors see it. It is called at most once a Route.
	Content func() selector.Message

	// Delayed tells whether the message has a delay (see Delay) that is still to come. An
	// x-delayed-message exchange asks. A message that is due must not have it.
	Delayed func() (bool, error)

	// Trail returns how many federation links the message has crossed, and whether it has been in a virtual host of a cluster. An
	// x-federation-upstream exchange asks.
	Trail func(cluster, vhost string) (hops int, visited bool)

	// Pause is called now and then during a long routing, so that the caller can release the owner's lock for a moment. It
	// reports whether the router is unchanged (see Generation); if not, Route returns ErrChanged. With nil the lock is never
	// released.
	Pause func() (unchanged bool)
}

// Dependence tells what a routing result depends on, apart from the state of the router. Each value
// includes those before it.
type Dependence uint8

// What a result can depend on.
const (
	OnExchange Dependence = iota // same for every key: only fanout exchanges on the path
	OnKey                        // same for every message with this exchange and key
	OnMessage                    // more of the message was looked at, or chance: this message only
)

// Outcome tells about a routing result what its queues do not.
type Outcome struct {
	// Internal says that the exchange named by the message is internal: a client must not publish to
	// it (EXCH-09). The routing is done all the same, for those who may.
	Internal bool
	// Depends tells how far the result may be reused at the same generation.
	Depends Dependence
	// Kept is nil unless an exchange on the path keeps the message. It is borrowed from the Scratch
	// until its next Route.
	Kept *Kept

	fingerprint uint64 // of the ids of the queues, in order, and of Kept
}

// Scratch is the memory one caller routes with. The zero value is ready. It belongs to one caller at
// a time and serves any number of routers. It keeps nothing of a message after Route returned.
type Scratch[Q comparable] struct {
	// Random is what x-random and x-local-random draw from. It is the Scratch's own. One that is
	// missing when it is needed is made, with a seed from the runtime.
	Random rand.Source

	marking

	// State of the Route under way.
	message     *Message
	visit       uint64 // the round that marks visited vertices; the one after it marks those that are unlinked
	unlinked    bool   // there are some
	queues      []Q
	frontier    []*exchange[Q] // exchanges reached, in order; a prefix is done
	postponed   []postponed[Q] // exchanges reached that drop duplicates; those in kept.Filters are done
	matched     bool           // the exchange at work matched at least one target
	depends     Dependence
	fingerprint uint64
	headers     headersOf
	content     selector.Evaluator[selector.Message] // without a Message until a selector needs it
	kept        Kept                                 // stays until the next Route
	err         error

	walk    topicWalk
	found   []int    // positions of bindings that headers or selectors match
	guarded []uint32 // the guards of the targets that the exchange at work has offered
	worked  int      // since the last Pause
}

// Route appends to dst the queues that m goes to, each at most once (ROUTE-01), and returns the
// extended slice. The only errors are NoExchange, ErrChanged and what the functions of m return; dst is then
// returned as it was.
func (r *Router[Q]) Route(dst []Q, m *Message, s *Scratch[Q]) ([]Q, Outcome, error) {
	x, ok := r.exchanges[string(m.Exchange)]
	if !ok {
		return dst, Outcome{}, NoExchange{Name: string(m.Exchange)}
	}
	var borrowed *marking
	if r.ids.limit > ownMarks {
		borrowed = r.markings.take()
		s.marking, *borrowed = *borrowed, s.marking
	}
	s.begin(dst, m, r.ids.limit)
	s.avoid(r.unlinked)
	s.reach(x)
	// The frontier is a queue, so this is breadth first; the marks are the visited set (ROUTE-02,
	// EXCH-23).
	for i := 0; s.err == nil && (i < len(s.frontier) || len(s.postponed) > 0 && s.resume(len(dst))); i++ {
		at := s.frontier[i]
		s.matched = false
		s.match(at)
		if i > 0 && s.err != nil && !errors.Is(s.err, ErrChanged) {
			// The publisher has not chosen this exchange, so headers that it cannot read must not keep the message from other queues.
			s.err, s.depends = nil, OnMessage
		}
		// A match counts even if it adds nothing: an exchange all of whose targets were seen before has routed the
		// message (ROUTE-03).
		if !s.matched && at.alternate != "" {
			if alternate, ok := r.exchanges[at.alternate]; ok {
				s.reach(alternate)
			}
		}
	}
	if borrowed != nil {
		s.marking, *borrowed = *borrowed, s.marking
		r.markings.give(borrowed)
	}
	return s.end(dst, x.declared.Internal)
}

// match takes the targets of one exchange.
func (s *Scratch[Q]) match(x *exchange[Q]) {
	x.matcher.match(s)
	if len(s.guarded) > 0 {
		s.testGuards(x)
	}
}

func (s *Scratch[Q]) begin(dst []Q, m *Message, ids uint32) {
	if int(ids) > len(s.marks) {
		grown := make([]uint64, ids+ids/4+16)
		copy(grown, s.marks)
		s.marks = grown
	}
	s.round += 2
	s.visit, s.unlinked = s.round-1, false
	s.message, s.queues = m, dst
	s.kept.Delayed, s.kept.History, s.kept.Filters = s.kept.Delayed[:0], s.kept.History[:0], s.kept.Filters[:0]
	s.depends, s.fingerprint, s.err = OnExchange, fingerprintBasis, nil
	s.worked = 0
}

// avoid marks what is no target any more. It counts as visited.
func (s *Scratch[Q]) avoid(unlinked []*vertex[Q]) {
	for _, v := range unlinked {
		s.marks[v.self.id], s.unlinked = s.visit+1, true
	}
}

// end returns the result, and drops all references to memory of others.
func (s *Scratch[Q]) end(dst []Q, internal bool) ([]Q, Outcome, error) {
	out := Outcome{Internal: internal, Depends: s.depends, fingerprint: s.fingerprint}
	if out.Depends == OnKey && len(s.message.ExtraKeys) > 0 {
		out.Depends = OnMessage
	}
	if !s.kept.empty() {
		out.Kept = &s.kept
	}
	queues, err := s.queues, s.err
	clear(s.frontier)
	clear(s.postponed)
	s.frontier, s.postponed = s.frontier[:0], s.postponed[:0]
	s.message, s.queues, s.err = nil, nil, nil
	s.headers = headersOf{}
	if s.content.Message != nil {
		s.content.Reset(nil)
	}
	if err != nil {
		return dst, Outcome{Internal: internal, Depends: OnMessage}, err
	}
	return queues, out, nil
}

// dependOn notes that the result depends on d at least.
func (s *Scratch[Q]) dependOn(d Dependence) { s.depends = max(s.depends, d) }

// fail makes Route return err, unless there was another before.
func (s *Scratch[Q]) fail(err error) {
	if s.err == nil {
		s.err = err
	}
}

// pauseAfter is how many nodes of a topic trie are visited between two calls of Pause: about a tenth of a millisecond.
const pauseAfter = 1 << 13

// work counts visited nodes, and calls Pause after many. If the router has changed meanwhile it sets s.err, and the caller must not
// read the router any more.
func (s *Scratch[Q]) work(nodes int) {
	if s.worked += nodes; s.worked < pauseAfter {
		return
	}
	s.worked = 0
	if s.message.Pause != nil && !s.message.Pause() {
		s.err = ErrChanged
	}
}

// reach puts an exchange on the frontier unless it was there.
func (s *Scratch[Q]) reach(x *exchange[Q]) {
	if s.marks[x.self.id] >= s.visit {
		return
	}
	if s.marks[x.self.id] = s.visit; x.filter != nil {
		s.postponed = append(s.postponed, postponed[Q]{x, len(s.kept.Filters) - 1})
	} else {
		s.frontier = append(s.frontier, x)
	}
}

const (
	fingerprintBasis = 14695981039346656037 // FNV-1a, a word at a time
	fingerprintPrime = 1099511628211
)

// take adds the targets that a matcher has matched.
func (s *Scratch[Q]) take(targets []target[Q]) {
	if len(targets) == 0 || s.unlinked && !s.anyLinked(targets) {
		return
	}
	marks, visit, queues, fingerprint := s.marks, s.visit, s.queues, s.fingerprint
	for i := range targets {
		t := &targets[i]
		if t.exchange != nil {
			if t.guard != 0 {
				s.guarded = append(s.guarded, t.guard)
			} else {
				s.reach(t.exchange)
			}
			continue
		}
		if marks[t.id] >= visit {
			continue
		}
		marks[t.id] = visit
		queues = append(queues, t.queue)
		fingerprint = (fingerprint ^ uint64(t.id)) * fingerprintPrime
	}
	s.queues, s.fingerprint = queues, fingerprint
	s.matched = s.matched || len(s.guarded) == 0 || s.anyUnguarded(targets)
}

// anyLinked reports whether one of the targets is still there.
func (s *Scratch[Q]) anyLinked(targets []target[Q]) bool {
	for i := range targets {
		if s.marks[targets[i].id] != s.visit+1 {
			return true
		}
	}
	return false
}
