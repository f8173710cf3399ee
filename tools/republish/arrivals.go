package republish

import (
	"cmp"
	"maps"
	"slices"

	"github.com/millrace-mq/millrace/tools/archive"
)

// arrivals keeps a resumed replay from repeating the publishes that a broker has taken behind one that it refused. RabbitMQ goes on after a
// refusal, and any broker may take a message for one queue and refuse it for the next.
type arrivals struct {
	ahead   map[Arrival]bool // confirmed, but not covered by the progress
	pending []taggedArrival  // of the messages that wait for their confirm, in order
}

type taggedArrival struct {
	Arrival
	tag     uint64 // 0 if an earlier sender has published it
	message uint64 // the number of its message among those of this sender
}

func newArrivals(ahead []Arrival) arrivals {
	a := arrivals{ahead: make(map[Arrival]bool)}
	for _, one := range ahead {
		a.ahead[one] = true
	}
	return a
}

// forget drops the publishes of the first n messages, which the progress now covers.
func (a *arrivals) forget(n uint64) {
	a.pending = slices.DeleteFunc(a.pending, func(p taggedArrival) bool {
		if p.message < n {
			delete(a.ahead, p.Arrival)
		}
		return p.message < n
	})
}

// keep notes the pending publishes that are confirmed.
func (a *arrivals) keep(confirmed func(tag uint64) bool) {
	for _, p := range a.pending {
		if p.tag != 0 && confirmed(p.tag) {
			a.ahead[p.Arrival] = true
		}
	}
}

// list returns the value of [Progress.Ahead].
func (a *arrivals) list() []Arrival {
	return slices.SortedFunc(maps.Keys(a.ahead), func(x, y Arrival) int {
		return cmp.Or(cmp.Compare(x.LSN, y.LSN), cmp.Compare(y.Following, x.Following), cmp.Compare(x.Queue, y.Queue))
	})
}

// once publishes a message, unless that has arrived for the queue. It reports whether the message has had a place to go.
func (s *Sender) once(m *archive.Message, queue string, publish func() (uint64, error)) (sent bool, err error) {
	one := taggedArrival{Arrival: Arrival{m.LSN, m.Following, queue}, message: s.result.Messages + uint64(len(s.waiting))}
	if sent = s.arrivals.ahead[one.Arrival] && !s.target.rehearsing; !sent {
		one.tag, err = publish()
		sent = one.tag != 0
	}
	if sent && m.LSN != 0 { // otherwise nothing can resume at it
		s.arrivals.pending = append(s.arrivals.pending, one)
	}
	return sent, err
}
