package recording

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router"
)

const (
	// undecided is the route of a message that a delayed exchange held. The played topology decides its queues.
	undecided = math.MaxUint16
	// maxQueues limits the queues that get messages, since each needs a consumer.
	maxQueues = 20_000
	// ownPrefix begins the names that are not the recording's.
	ownPrefix = "millrace-bench."
)

// routeTo returns the route to some queues, which it adds if it is new.
func (t *topology) routeTo(names []string) (uint16, error) {
	t.numbers = t.numbers[:0]
	for _, name := range names {
		n, known := t.active[name]
		if !known {
			n = len(t.active)
			t.active[name] = n
		}
		t.numbers = append(t.numbers, n)
	}
	slices.Sort(t.numbers)
	t.numbers, t.key = slices.Compact(t.numbers), t.key[:0]
	for _, n := range t.numbers {
		t.key = binary.AppendUvarint(t.key, uint64(n))
	}
	if route, known := t.routes[string(t.key)]; known {
		return route, nil
	}
	route := uint16(len(t.routes))
	if len(t.active) > maxQueues || route == undecided {
		return 0, fmt.Errorf("the messages reach more than %d queues or %d combinations of queues; choose a shorter range with --from and --to",
			maxQueues, undecided)
	}
	t.routes[string(t.key)] = route
	t.recording.Routes = append(t.recording.Routes, Route{Queues: slices.Clone(t.numbers)})
	return route, nil
}

// predict returns the recorded names of the queues that a message reaches in the played topology. They are valid until the next call.
// ok is false if the message cannot be published to its exchange.
func (t *topology) predict(m Message) (queues []string, ok bool) {
	if len(m.Keys.Exchange()) == 0 && strings.HasPrefix(string(m.Keys.RoutingKey()), directReplyTo) {
		return nil, false
	}
	header, _ := amqp.ParseHeader(m.Header) // the Builder has parsed it
	t.message = message.Message{Keys: m.Keys, Header: header}
	var err error
	t.predicted, _, err = t.router.Route(t.predicted[:0], t.inquiry.About(&t.message), &t.scratch)
	return t.predicted, err == nil
}

// leadsTo reports whether a route has exactly the named queues, which are distinct.
func (t *topology) leadsTo(route uint16, names []string) bool {
	queues := t.recording.Routes[route].Queues
	for _, name := range names {
		n, active := t.active[name]
		if _, found := slices.BinarySearch(queues, n); !active || !found {
			return false
		}
	}
	return len(names) == len(queues)
}

// needStandIn gives a route its fanout exchange, which finish binds.
func (t *topology) needStandIn(route uint16) {
	r := &t.recording.Routes[route]
	for r.standIn == "" {
		t.standIns++
		name := ownPrefix + "route." + strconv.Itoa(t.standIns)
		if _, taken := t.router.Exchange(name); !taken { // the recording may be that of a benchmark
			r.standIn = name
			t.recording.Exchanges = append(t.recording.Exchanges, router.Exchange{Name: name, Type: router.Fanout})
		}
	}
}
