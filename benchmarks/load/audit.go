package load

import (
	"slices"
	"sync"
)

// Faults are what a broker must not do, counted in messages of a queue.
type Faults struct {
	Lost       uint64 `json:"lost"`       // confirmed, never delivered, and shown not to be in the queue
	Duplicated uint64 `json:"duplicated"` // repeated without the redelivered flag
	Reordered  uint64 `json:"reordered"`  // came after a later one of the same producer, on one consumer
	Misrouted  uint64 `json:"misrouted"`  // came from a queue that they were not routed to
	Foreign    uint64 `json:"foreign"`    // of no producer of this run
	Refused    uint64 `json:"refused"`    // publishes that the broker did not take (basic.nack)
}

// Any reports whether there is a fault.
func (f Faults) Any() bool { return f != Faults{} }

func (f *Faults) add(other Faults) {
	f.Lost += other.Lost
	f.Duplicated += other.Duplicated
	f.Reordered += other.Reordered
	f.Misrouted += other.Misrouted
	f.Foreign += other.Foreign
	f.Refused += other.Refused
}

// Fates counts the messages that did not arrive exactly once, but prove no fault. As with faults, a message counts once for each
// of its queues.
type Fates struct {
	Unconfirmed uint64 `json:"unconfirmed"` // missing, but the broker never confirmed them
	Queued      uint64 `json:"queued"`      // never delivered, and found in the queue after the run
	Redelivered uint64 `json:"redelivered"` // repeated with the redelivered flag
	Unknown     uint64 `json:"unknown"`     // confirmed and missing, but not shown to be gone
}

// findings are the outcome of an audit.
type findings struct {
	Faults
	Fates
}

func (f *findings) add(other findings) {
	f.Faults.add(other.Faults)
	f.Unconfirmed += other.Unconfirmed
	f.Queued += other.Queued
	f.Redelivered += other.Redelivered
	f.Unknown += other.Unknown
}

// missing counts n confirmed messages that were neither delivered nor found in their queue. Only this may call them lost.
func (f *findings) missing(n uint64, left remains) {
	if left.complete {
		f.Lost += n
	} else {
		f.Unknown += n
	}
}

// account is what the producers published.
type account struct {
	routing routing
	sent    []uint64
	doubts  []doubts
}

// doubts holds the sequence numbers of a producer that the broker has not promised to deliver.
type doubts struct {
	mu                   sync.Mutex // a leaf; the audit runs alone and does not take it
	unconfirmed, refused track
	unasked              uint64 // without confirms: the first sequence number of the newest connection
}

func newAccount(r routing) account {
	return account{r, make([]uint64, r.workload.Producers), make([]doubts, r.workload.Producers)}
}

// unconfirmed returns how many publishes were waiting for a confirm when their connection broke.
func (a *account) unconfirmed() (n uint64) {
	for i := range a.doubts {
		for _, c := range a.doubts[i].unconfirmed.chunks {
			n += uint64(c.came)
		}
	}
	return n
}

// mayBeLate reports whether a message was under way when its connection broke. The next connection can overtake it.
func (a *account) mayBeLate(s stamp) bool {
	d := &a.doubts[s.producer]
	d.mu.Lock()
	defer d.mu.Unlock()
	return s.sequence < d.unasked || d.unconfirmed.has(s.sequence)
}

// auditQueue compares what a queue's consumers received, and what is left in it, with what was routed to it.
func (a *account) auditQueue(queue int, ledgers []*ledger, left remains) (found findings) {
	w := a.routing.workload
	for _, l := range ledgers {
		found.Foreign += l.foreign
		if l.cut && w.AutoAck && !w.keepsConsumed() { // the broker may have sent the missing messages
			left.complete = false
		}
	}
	if !w.stamped() {
		return a.auditCounts(queue, ledgers, left)
	}
	for producer := range a.sent {
		var tracks []*track
		for _, l := range ledgers {
			if t := l.producers[producer]; t != nil {
				tracks = append(tracks, t)
			}
		}
		found.add(a.auditProducer(producer, a.routedTo(queue, producer), tracks, left))
	}
	return found
}

// auditCounts audits messages without stamps. It calls only as many lost as nothing else explains.
func (a *account) auditCounts(queue int, ledgers []*ledger, left remains) (found findings) {
	var got, flagged, queued uint64
	for _, l := range ledgers {
		if got += l.messages; l.cut || a.routing.workload.Reconnect {
			flagged += l.flagged
		}
	}
	if left.queued != nil {
		queued = left.queued.messages
	}
	routed, refused, unconfirmed := a.countRouted(queue)
	found.Duplicated = excess(got-flagged, routed)
	found.Redelivered = excess(got, routed) - found.Duplicated
	missing := excess(routed-refused, got)
	found.Queued = min(missing, queued)
	found.Unconfirmed = min(missing-found.Queued, unconfirmed)
	found.missing(missing-found.Queued-found.Unconfirmed, left)
	confirmed := excess(routed-refused, unconfirmed)
	found.Unknown += excess(confirmed, got-flagged) - excess(confirmed, got) // each redelivery may stand in for a lost message
	return found
}

func excess(n, over uint64) uint64 { return n - min(n, over) }

// countRouted returns how many messages were routed to a queue, and how many of those were refused or not confirmed.
func (a *account) countRouted(queue int) (all, refused, unconfirmed uint64) {
	for producer, sent := range a.sent {
		routed, d := a.routedTo(queue, producer), &a.doubts[producer]
		step := uint64(len(routed))
		for first := range step {
			if !routed[first] {
				continue
			}
			all += (sent + step - 1 - first) / step
			for n := first; n < max(d.refused.end, d.unconfirmed.end); n += step {
				if d.refused.has(n) {
					refused++
				} else if d.unconfirmed.has(n) {
					unconfirmed++
				}
			}
		}
	}
	if a.routing.workload.Window == 0 {
		unconfirmed = all
	}
	return all, refused, unconfirmed
}

// routedTo tells which of the producer's routes lead to the queue; nil is none.
func (a *account) routedTo(queue, producer int) []bool {
	routes := a.routing.of(producer)
	var routed []bool
	for i, r := range routes {
		if slices.Contains(r.queues, queue) {
			if routed == nil {
				routed = make([]bool, len(routes))
			}
			routed[i] = true
		}
	}
	return routed
}

// auditProducer checks each sequence number that a producer sent or a consumer received.
func (a *account) auditProducer(producer int, routed []bool, tracks []*track, left remains) (found findings) {
	sent, d := a.sent[producer], &a.doubts[producer]
	limit := sent
	for _, t := range tracks {
		found.Duplicated += t.duplicated
		found.Redelivered += t.redelivered
		found.Reordered += t.reordered
		limit = max(limit, t.end)
	}
	if routed == nil && len(tracks) == 0 || a.routing.workload.Recording != nil && a.arrivedExactly(producer, routed, tracks) {
		return found
	}
	for n := range limit {
		var copies uint64
		for _, t := range tracks {
			if t.has(n) {
				copies++
			}
		}
		switch {
		case n >= sent:
			found.Foreign += copies
		case routed == nil || !routed[a.routing.workload.routeIndex(producer, n, len(routed))]:
			found.Misrouted += copies
		case copies == 1:
		case copies > 1:
			found.repeated(n, copies-1, tracks)
		case left.queued != nil && left.queued.producers[producer].has(n):
			found.Queued++
		case d.refused.has(n): // counted as refused
		case a.routing.workload.Window == 0 || d.unconfirmed.has(n):
			found.Unconfirmed++
		default:
			found.missing(1, left)
		}
	}
	return found
}

// repeated counts the repeats of a message that several consumers received. At most one copy may lack the redelivered flag.
func (f *findings) repeated(sequence, repeats uint64, tracks []*track) {
	for _, t := range tracks {
		if repeats > 0 && t.flagged.has(sequence) {
			f.Redelivered++
			repeats--
		}
	}
	f.Duplicated += repeats
}
