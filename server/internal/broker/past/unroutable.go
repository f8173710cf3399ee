package past

import (
	"maps"
	"slices"
	"strings"

	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// Rescue says which unroutable messages to find.
type Rescue struct {
	Wanted   func(exchange, key []byte) bool
	Selected func(segment.LSN) bool // limits the rescue to some messages; nil is all
	Named    bool                   // the user has named an exchange or a key, so MQTT clients get messages from before their subscriptions too
	From     segment.LSN            // older messages are left alone. If it began an [Outage], the rescue includes all that was missed
	Permits  *access.Cache          // of the user, who must be allowed to read the messages
	// Inherits reports whether a queue may have a message that was sent to its name before it was declared.
	Inherits func(q *queue.Queue, message segment.LSN) (bool, error)
	// Succeeds reports whether an exchange may have the messages of a deleted one, given the users who declared them.
	Succeeds func(now, before access.Identity) bool
	// Found, unless nil, gets the keys of each unroutable message that reaches a queue now, and whether it is a dead letter.
	Found func(keys amqp.Keys, letter bool)
}

// Unroutable is the messages that no binding matched, or that are stranded or abandoned, and that have not been rescued.
type Unroutable struct {
	ByQueue map[*queue.Queue]*state.Messages // that the present bindings give them to
	Left    int                              // still reach no queue
	// Of those left, the user may not read Forbidden, and Withheld were meant for a deleted queue or exchange whose name another user has taken.
	Forbidden, Withheld int
	// BeforeSubscription counts the messages that MQTT clients do not get, because they subscribed later. Other queues may get them.
	BeforeSubscription int
	// Forecasts is for the caller to fill in, for each queue of ByQueue.
	Forecasts map[*queue.Queue]*Forecast
	// NoDryRun is for the caller to set if it rescues the messages without a dry run to keep to.
	NoDryRun bool

	letters roaring64.Bitmap // the dropped or missed dead letters among the messages
}

// Unroutable finds the messages of a rescue.
func (h History) Unroutable(r Rescue) (*Unroutable, error) {
	from := h.complete()
	ledger, last := h.newLedger(), h.Log.Barrier()
	ledger.delays = make(map[segment.QueueID]*deletedDelay)
	if !r.Named {
		ledger.subscribed = newSubscriptions(h.Host)
	}
	if err := ledger.read(oldestDeletedDelay(h.Host, from), last); err != nil {
		return nil, err
	}
	s := rescuer{Rescue: r, host: h.Host, reader: h.newReader(r.Permits), found: &Unroutable{ByQueue: make(map[*queue.Queue]*state.Messages)}}
	if err := s.findOutage(h, last); err != nil {
		return nil, err
	}
	found, total, kept := s.found, 0, h.Host.History()
	had := make(map[*queue.Queue]*received)
	err := h.messages(ledger.oldestAbandoned(), last, func(p *published) error {
		if p.LSN < from && !kept.Covers(segment.Range{From: p.LSN, To: p.LSN}) && !ledger.isPinnedDelay(&kept.Pins, p) {
			return nil
		}
		if r.Selected != nil && !r.Selected(p.LSN) {
			return nil
		}
		reached, needed, err := s.queuesFor(p, ledger)
		if err == nil {
			reached, err = s.addMissed(reached, p, ledger)
		}
		if err != nil || !needed && len(reached) == 0 {
			return err
		}
		if len(reached) == 0 || total+len(reached) > MaxMessages { // the next rescue takes the rest
			found.Left++
			return nil
		}
		if r.Found != nil && p.unroutable {
			r.Found(p.message.Keys, p.message.Flags&segment.FlagDeadLettered != 0)
		}
		letter := (p.unroutable || !needed) && found.noteLetter(p)
		for _, q := range reached {
			if had[q] == nil {
				had[q], found.ByQueue[q] = ledger.received(ledger.lineage(q.ID, q.Restores().Predecessors())), new(state.Messages)
			}
			if letter || !had[q].hasMessage(p) {
				had[q].Add(p.LSN)
				found.ByQueue[q].Add(p.Restored)
				total++
			}
		}
		return nil
	})
	if err == nil && (ledger.links.Len() > 0 || !found.letters.IsEmpty() || s.outage != nil) {
		err = found.dropRouted(ledger, from, last)
	}
	maps.DeleteFunc(found.ByQueue, func(_ *queue.Queue, m *state.Messages) bool { return m.Count == 0 })
	return found, err
}

// rescuer routes unroutable messages by today's bindings.
type rescuer struct {
	Rescue
	host   *state.Host
	reader *reader
	way    way
	found  *Unroutable
	outage *outageSearch // nil if From began none
}

func (s *rescuer) findOutage(h History, last segment.LSN) error {
	o, err := outageAt(h, s.From)
	if err == nil {
		s.outage, err = o.search(h, s.reader, last)
	}
	return err
}

// addMissed adds the queues that have missed a message in the outage.
func (s *rescuer) addMissed(reached []*queue.Queue, p *published, l *ledger) ([]*queue.Queue, error) {
	for _, q := range s.outage.missedBy(p, l) {
		if slices.Contains(reached, q) || !p.rescuableInto(q) || !p.isWanted(s.Wanted) {
			continue
		}
		if inherits, err := s.Inherits(q, s.From-1); err != nil {
			return nil, err
		} else if inherits {
			reached = append(reached, q)
		} else {
			s.found.Withheld++
		}
	}
	return reached, nil
}

// noteLetter reports whether a message is a dead letter, and remembers it if so.
func (u *Unroutable) noteLetter(p *published) bool {
	is := p.message.Flags&segment.FlagDeadLettered != 0
	if is {
		u.letters.Add(uint64(p.LSN))
	}
	return is
}

// queuesFor returns the queues that get a message, and whether the message needs a rescue.
func (s *rescuer) queuesFor(p *published, l *ledger) (reached []*queue.Queue, needed bool, err error) {
	if delays := l.abandonedIn(p); delays != nil && p.isWanted(s.Wanted) {
		reached, err = s.resume(p, delays, l)
		return reached, true, err
	}
	if p.LSN < max(l.from, s.From) {
		return nil, false, nil
	}
	missed := l.missedQueues(p)
	if !l.waits(p) && missed == nil || !p.isWanted(s.Wanted) {
		return nil, false, nil
	}
	if !l.orphaned(p) {
		reached, err = s.receivers(p, string(p.message.RoutedFrom()), l)
	}
	if missed == nil || err != nil {
		return reached, true, err
	}
	reached, err = s.replacements(p, reached, missed)
	return reached, len(reached) > 0 || len(missed) == len(p.queues), err // otherwise other queues have it
}

// isDroppedLetter reports whether a message is a dead letter that one of its queues had no room for, or that had none.
func (p *published) isDroppedLetter() bool {
	return p.unroutable && p.message.Flags&segment.FlagDeadLettered != 0
}

// rescuableInto reports whether a rescue may give a message to a queue. A stream's offsets must not change. An MQTT session got the
// retained messages when it subscribed, so a rescued one would be a repeat, or would overwrite a newer value.
func (p *published) rescuableInto(q *queue.Queue) bool {
	retained := p.unroutable && len(p.queues) > 0 && !p.isDroppedLetter() // it is in the hidden queue for client state
	return !q.Stream && !(retained && strings.HasPrefix(q.Name, schema.MQTTQueuePrefix))
}

// receivers returns the queues that get a message from an exchange, valid until the next call. It counts the messages that it holds back.
func (s *rescuer) receivers(p *published, exchange string, l *ledger) ([]*queue.Queue, error) {
	m := s.way.question(p)
	m.Exchange = []byte(exchange)
	// The default exchange cannot be bound, so it has no read permission.
	if exchange != "" && !(s.reader.rights(exchange).readable && s.reader.narrow(m, p, exchange)) {
		s.found.Forbidden++
		return nil, nil
	}
	s.host.Topology.RLock()
	reached := slices.DeleteFunc(s.way.route(m, s.host.Topology.Router), func(q *queue.Queue) bool { return !p.rescuableInto(q) })
	if all := len(reached); l.subscribed != nil {
		reached = slices.DeleteFunc(reached, func(q *queue.Queue) bool {
			return schema.IsMQTTQueue(q.Name) && (p.LSN < l.from || !l.subscribed.precede(q, m, p.LSN))
		})
		if len(reached) < all {
			s.found.BeforeSubscription++
		}
	}
	s.host.Topology.RUnlock()
	if exchange != "" || len(reached) == 0 {
		return reached, nil
	}
	heirs := reached[:0]
	for _, q := range reached {
		if inherits, err := s.Inherits(q, p.LSN); err != nil {
			return nil, err
		} else if inherits {
			heirs = append(heirs, q)
		}
	}
	if len(heirs) == 0 {
		s.found.Withheld++
	}
	return heirs, nil
}

// dropRouted removes the messages of which a queue was routed a copy or the original. Which queues matter is known only after the search.
func (u *Unroutable) dropRouted(ledger *ledger, from, to segment.LSN) error {
	had := make(map[*queue.Queue]*received)
	for q := range u.ByQueue {
		had[q] = ledger.received(ledger.lineage(q.ID, q.Restores().Predecessors()))
	}
	err := ledger.addRouted(from, to, slices.Collect(maps.Values(had))...)
	for q, all := range u.ByQueue {
		all.Edit(func(m *segment.Restored) bool {
			if u.letters.Contains(uint64(m.LSN)) { // a retry returns to a queue that has had its original
				return !had[q].Records().Contains(uint64(m.LSN))
			}
			return !had[q].Has(m.LSN)
		})
	}
	return err
}

// isWanted asks about each exchange and key that the message was routed by.
func (p *published) isWanted(wanted func(exchange, key []byte) bool) bool {
	m := &p.message
	return slices.ContainsFunc(append(m.FurtherKeys(), m.Keys.RoutingKey()), func(key []byte) bool {
		return wanted(m.Keys.Exchange(), key) || wanted(m.RoutedFrom(), key)
	})
}
