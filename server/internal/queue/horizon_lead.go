package queue

import "github.com/millrace-mq/millrace/segment"

// The lead is how many messages the horizon covers beyond the last delivery. Each of them gets a false redelivered flag after a crash, and
// some frameworks fail such messages. But each rise costs a sync, for which deliveries must rarely wait. So the lead follows the consumers: it
// is what they have room for, or a few times what they have taken in the last interval. At the end of each interval the horizon moves ahead of
// them. After an interval without deliveries it is exact, and no further interval begins.

const (
	horizonInterval = 250     // ms
	maxLead         = 1 << 20 // messages
	unlimitedRoom   = 1024    // messages that a consumer without a limit is taken to have room for
)

// count notes a delivery. c is nil for a get. The first fill of a prefetch limit says nothing about the consumer's pace.
func (h *Horizon) count(c *Consumer) {
	if c == nil || c.progress.finished || c.NoAck || c.Limit == 0 && c.credit == nil {
		h.sent++
	}
}

// watch begins an interval if the horizon may cover messages that are not about to be delivered. It follows each dispatch.
func (h *Horizon) watch(now int64) {
	q := h.q
	switch {
	case h.reviewAt != 0 || !q.Durable:
		return
	case h.at != openHorizon:
		if h.sent == 0 && !h.slack && !h.isLoose() {
			return
		}
	case h.awaitsFirst():
		return
	default:
		h.sent = 0 // no interval has run while the consumers kept up
	}
	h.reviewAt = now + horizonInterval
}

// nextTime returns when to call review, in ms, or 0.
func (h *Horizon) nextTime() int64 { return h.reviewAt }

// review ends the current interval if it is over.
func (h *Horizon) review(now int64) {
	if h.reviewAt == 0 || h.reviewAt > now {
		return
	}
	if h.reviewAt, h.pace = 0, take(&h.sent); h.pace > 0 {
		h.reviewAt = now + horizonInterval
	}
	h.mayFall = true
	h.request()
}

// lead returns how many further messages the consumers' pace calls for.
func (h *Horizon) lead() int {
	if h.stopped {
		return 0
	}
	return leadAt(max(h.pace, h.sent))
}

// leadAt returns the lead for a number of deliveries in an interval.
func leadAt(deliveries uint32) int {
	pace := int(min(deliveries, maxLead))
	if pace < 2 { // a sync for each delivery costs a slow worker little, and keeps the horizon exact
		return 0
	}
	// The square spares fast consumers most syncs. Each would also write back all that publishers have appended without confirms.
	return min(3*pace+pace*pace/256, maxLead)
}

// room returns how many messages the consumers could be sent now.
func (h *Horizon) room() (room int) {
	for c := range h.q.consumers.each {
		n := c.places()
		if s := c.Session; s.limit > 0 && c.shares() {
			n = min(n, max(s.limit-s.sharedUnacked, 0))
		}
		if n == manyPlaces {
			n = unlimitedRoom
		}
		if c.Active() {
			room += n
		}
	}
	return min(room, maxLead)
}

// ahead returns the horizon that covers the deliveries so far, the message that waits, and up to lead messages in all. It is open if the
// queue has no more than that. A failed read of the index can only make the result too high, or cause another rise.
func (h *Horizon) ahead(lead int) segment.LSN {
	lanes := &h.q.lanes
	to := max(lanes.reached(), h.needed)
	switch {
	case h.awaitsFirst():
		return openHorizon
	case h.q.agenda.DiskIsLow && !h.stopped && (lead > 0 || h.q.consumers.len() > 0): // freeing space must not depend on further records
		return openHorizon
	case lead == 0:
		return to
	}
	after := max(lanes.reached()+1, h.needed)
	for l := range lanes.each {
		head, ok := l.Peek()
		if !ok {
			continue
		}
		from := max(head.LSN, after)
		n, _ := l.Count(from, l.Last())
		switch {
		case n == 0:
		case lead == 0:
			return to
		case n > lead:
			last, _ := l.Skip(from, uint64(lead-1))
			return max(to, last)
		default:
			to, lead = max(to, l.Last()), lead-n
		}
	}
	return openHorizon
}
