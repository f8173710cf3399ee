package admin

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/alarm"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/rules/triage"
)

func pauseQueue(r *request) (any, error)  { return r.pause(true) }
func resumeQueue(r *request) (any, error) { return r.pause(false) }

func (r *request) pause(paused bool) (any, error) {
	c, err := r.queueCaller()
	if err != nil {
		return nil, err
	}
	return done{}, c.PauseQueue(r.names["queue"], paused)
}

// destination is where messages are moved or replayed to.
type destination struct {
	broker.Address
	keepKey bool // each message keeps its routing key
	origin  bool // each goes to the queue in which it died
}

// destination reads where messages are to go.
func (r *request) destination(b *body) (to destination, err error) {
	to = destination{
		Address: broker.Address{Queue: b.text("to_queue"), Exchange: b.text("to_exchange"), Key: b.text("routing_key")},
		keepKey: !b.has("routing_key") || b.has("to_queue"), origin: b.flag("to_origin", false),
	}
	ways := 0
	for _, given := range []bool{b.has("to_queue"), b.has("to_exchange"), to.origin} {
		if given {
			ways++
		}
	}
	_, isQueue := r.api.Monitor.Queue(r.names["vhost"], to.Queue)
	switch {
	case b.fault != nil:
		return to, b.fault
	case b.has("to_queue") && !isQueue:
		return to, badRequest(fmt.Sprintf("to_queue: queue %q not found", to.Queue))
	case ways != 1:
		return to, badRequest("specify exactly one of to_queue, to_exchange and to_origin")
	case len(to.Exchange) > math.MaxUint8 || len(to.Key) > math.MaxUint8:
		return to, badRequest("to_exchange or routing_key is longer than 255 bytes")
	}
	return to, nil
}

// moveMessages moves the messages that are ready when it is called, or count of them: see [broker.Session.Move].
func moveMessages(r *request) (any, error) {
	q, err := r.queue()
	if err != nil {
		return nil, err
	}
	b, err := r.body()
	if err != nil {
		return nil, err
	}
	to, err := r.destination(b)
	if err != nil {
		return nil, err
	}
	count := min(b.number("count", math.MaxInt), math.MaxInt)
	limits, dryRun := broker.MoveLimits{Most: int(count), UpTo: b.record("up_to", math.MaxInt64)}, r.isDryRun(b)
	r.warnings = b.ignored("to_queue", "to_exchange", "routing_key", "to_origin", "count", "up_to", "dry_run")
	if b.has("routing_key") && !b.has("to_exchange") {
		r.warnings = append(r.warnings, "the routing key is ignored, because the destination is no exchange")
	}
	if dryRun && r.api.Broker.Alarms().Active()&alarm.Disk != 0 {
		r.warnings = append(r.warnings, diskAlarmWarning)
	}
	switch {
	case b.fault != nil:
		return nil, b.fault
	case to.Queue == q.Name:
		return nil, badRequest(fmt.Sprintf("to_queue: %q is the source queue or does not exist", to.Queue))
	case count < 0:
		return nil, badRequest("count must not be negative")
	}
	var result broker.MoveResult
	err = r.connected(func(c *connection) (err error) {
		address, err := r.addresser(c, &to)
		if err != nil {
			return err
		}
		defer address.close()
		if dryRun {
			limits.DryRun, limits.UpTo = broker.NewDryRun(c.Connection), min(limits.UpTo, r.api.Broker.Log().Barrier())
		}
		result, err = c.session.Move(q.Name, limits, address.of, func() error {
			if active := r.api.Broker.Alarms().Active(); active&alarm.Disk != 0 && !dryRun { // a move writes each message again
				return blocked(active)
			}
			return cmp.Or(address.err, context.Cause(r.Context()))
		})
		return cmp.Or(err, address.err)
	})
	if err != nil && !errors.Is(err, context.Canceled) {
		f := *r.api.failureOf(r, err)
		if result.Moved > 0 && !dryRun {
			f.reason = fmt.Sprintf("%v; %s already moved", f.reason, units.Count(result.Moved, "message"))
		}
		return nil, &f
	}
	left := result.Unrouted + result.Refused + result.HeldBack
	return api.Move{
		Forecast: forecastOf(limits.DryRun, limits.UpTo),
		Moved:    result.Moved, Left: left, HeldBack: result.HeldBack, Superseded: result.Superseded, Overflowed: result.Overflowed, Full: result.Full,
	}, nil
}

// forecastOf returns the fields that a dry run adds to an answer. d may be nil.
func forecastOf(d *broker.DryRun, upTo segment.LSN) api.Forecast {
	if d == nil {
		return api.Forecast{}
	}
	return api.Forecast{DryRun: true, UpTo: uint64(upTo), Effects: d.Effects()}
}

// moveBytes is the memory that a move or a replay needs for its batch. It needs twice the size of its largest message as well.
const moveBytes = 3 << 20

// addresser decides, for one move or replay, whether each message may go and where to.
type addresser struct {
	to      *destination
	client  *connection
	heirs   *topology.Heirs
	values  broker.LastValues
	reserve func(bytes int) error
	typed   bool  // a person has typed the routing key
	edits   bool  // the messages are changed on their way
	largest int   // the size of the largest message so far
	err     error // why a message got no address; the operation must end
}

// addresser returns an addresser, which the caller must close. The connection gives its memory back.
func (r *request) addresser(c *connection, to *destination) (*addresser, error) {
	a := &addresser{to: to, client: c, heirs: c.Heirs(), values: broker.LastValues{}, reserve: c.Memory.Reserve, typed: r.typesTopics()}
	if r.local { // the operator must be able to move messages when clients have used up the memory
		a.reserve = func(int) error { return nil }
	}
	return a, a.reserve(moveBytes)
}

func (a *addresser) close() { a.heirs.Close() }

// fits reserves the memory for a message, and reports whether the operation can go on.
func (a *addresser) fits(m *message.Message) bool {
	if size := m.Size(); a.err == nil && size > a.largest {
		a.err, a.largest = a.reserve(2*(size-a.largest)), size
	}
	return a.err == nil
}

// of is a [broker.Addresser].
func (a *addresser) of(m *message.Message) (to broker.Address, ok bool) {
	death := triage.DeathOf(m)
	if a.fits(m) {
		to, ok, a.err = a.find(m, &death)
	}
	if ok && a.err == nil && to.Queue != "" {
		a.err = a.authorize(&to, &death)
	}
	return to, ok && a.err == nil
}

// authorize checks the permission on the queue of an address, and sets Returns if that permission suffices. It does for an unchanged
// message that the broker itself has dead-lettered from there: the user can add nothing that the queue has not had.
func (a *addresser) authorize(to *broker.Address, death *triage.Origin) error {
	returns := death.Witness == triage.Broker && death.Queue == to.Queue && !a.edits
	if !returns && to.Key == to.Queue {
		return nil
	}
	// Under another key than the queue's name a message could forge a topic, so it needs the permission that a binding would.
	err := a.client.MayUse(access.Write, access.Queue(router.CleanName(to.Queue)))
	if to.Returns = returns && err == nil; to.Key == to.Queue {
		return nil
	}
	return err
}

// find returns a message's address. A dead letter has no origin if another user's queue has taken that name.
func (a *addresser) find(m *message.Message, death *triage.Origin) (to broker.Address, ok bool, err error) {
	if !a.to.origin {
		if to = a.to.Address; a.to.keepKey {
			to.Key = string(m.Keys.RoutingKey())
		}
		m.KeyMayBeTopic = a.typed && !a.to.keepKey
		return to, true, nil
	}
	to, ok = broker.Address{Queue: death.Queue, Key: death.Key, Protects: a.values}, death.Queue != ""
	if q := a.client.VHost().QueueNamed(router.CleanName(to.Queue)); ok && q != nil {
		ok, err = a.heirs.Inherits(q, m.Link.Original)
	}
	return to, ok, err
}
