package admin

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"runtime"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/admin/monitor"
	"github.com/millrace-mq/millrace/server/internal/admin/plan"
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
	keepKey bool            // each message keeps its routing key
	origin  bool            // each goes to the queue in which it died
	id      segment.QueueID // of Queue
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
	q, isQueue := r.api.Monitor.Queue(r.names["vhost"], to.Queue)
	switch to.id = q.ID; {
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

// String completes "to".
func (to *destination) String() string {
	switch {
	case to.origin:
		return "their source queues"
	case to.Queue != "":
		return fmt.Sprintf("queue %q", to.Queue)
	case to.keepKey:
		return fmt.Sprintf("exchange %q", to.Exchange)
	}
	return fmt.Sprintf("exchange %q with key %q", to.Exchange, to.Key)
}

// addSent adds the steps for the messages that go from a source to a destination. A replay has no source.
func (r *request) addSent(p *plan.Plan, n int, verb string, source segment.QueueID, to *destination, o observation) {
	effects := o.effects()
	p.Add(r.messageStep(api.Sends, n, verb, r.names["queue"], fmt.Sprint(source, ">", to.id)))
	r.addRoutes(p, slices.DeleteFunc(slices.Clone(effects), func(e api.Effect) bool { return e.ID == uint64(to.id) }))
	r.addSideEffects(p, effects)
}

// move is a request to move the messages that are ready, or count of them: see [broker.Session.Move].
type move struct {
	r        *request
	body     *body
	source   monitor.Queue
	to       destination
	limits   broker.MoveLimits
	repeated int // the part of count that was moved since the plan
}

func (r *request) readMove(p *plan.Plan) (m move, err error) {
	m.r = r
	if m.source, err = r.queue(); err != nil {
		return m, err
	}
	b, err := r.body()
	if err != nil {
		return m, err
	}
	if m.to, err = r.destination(b); err != nil {
		return m, err
	}
	count := min(b.number("count", math.MaxInt), math.MaxInt)
	m.body, m.limits = b, broker.MoveLimits{Most: int(count), UpTo: min(b.record("up_to", math.MaxInt64), p.UpTo), ToQueue: m.to.Queue}
	b.fail(r.noteDryRun(p, r.isDryRun(b)))
	r.warnings = b.ignored("to_queue", "to_exchange", "routing_key", "to_origin", "count", "up_to", "dry_run")
	if b.has("routing_key") && !b.has("to_exchange") {
		r.warnings = append(r.warnings, "the routing key is ignored, because the destination is no exchange")
	}
	if p.DryRun && r.api.Broker.Alarms().Active()&alarm.Disk != 0 {
		r.warnings = append(r.warnings, diskAlarmWarning)
	}
	switch {
	case b.fault != nil:
		return m, b.fault
	case m.to.Queue == m.source.Name:
		return m, badRequest(fmt.Sprintf("to_queue: %q is the source queue or does not exist", m.to.Queue))
	case count < 0:
		return m, badRequest("count must not be negative")
	}
	return m, nil
}

func moveMessages(r *request, p *plan.Plan) error {
	m, err := r.readMove(p)
	if err != nil {
		return err
	}
	p.Title, p.Filters = fmt.Sprintf("Move messages from queue %q to %s", m.source.Name, &m.to), m.body.filters("up_to")
	if m.body.has("count") {
		p.Filters = append(p.Filters, "the first "+units.Count(m.limits.Most, "message"))
	}
	return r.connected(func(c *connection) error {
		o := observe(c, p)
		m.limits.DryRun = o.dry
		if m.body.has("count") {
			m.repeated = min(r.movedSincePlan(p, c, m.source.ID), m.limits.Most)
			m.limits.Most -= m.repeated
		}
		result, err := m.run(c)
		if err != nil && (p.DryRun || result.Moved == 0) {
			return err
		}
		if err := m.describe(p, c, &result, o, err != nil); err != nil {
			return err
		}
		if err == nil || r.stage != 0 {
			return err
		}
		f := *r.api.failureOf(r, err)
		f.reason = fmt.Sprintf("%v; %s already moved", f.reason, units.Count(result.Moved, "message"))
		return &f
	})
}

func (m *move) run(c *connection) (broker.MoveResult, error) {
	r := m.r
	address, err := r.addresser(c, &m.to)
	defer address.close()
	if err != nil {
		return broker.MoveResult{}, err
	}
	result, err := c.session.Move(m.source.Name, m.limits, address.of, func() error {
		if m.limits.DryRun != nil {
			runtime.Gosched() // it waits for no sync, so a client could wait 10 ms for this processor
		} else if active := r.api.Broker.Alarms().Active(); active&alarm.Disk != 0 { // a move writes each message again
			return blocked(active)
		}
		r.progress("%d of %s read", address.asked, units.Count(min(m.source.Ready, m.limits.Most), "message"))
		return cmp.Or(address.err, context.Cause(r.Context()))
	})
	return result, cmp.Or(err, address.err)
}

func (m *move) describe(p *plan.Plan, c *connection, result *broker.MoveResult, o observation, cut bool) error {
	r, left := m.r, result.Unrouted+result.Refused+result.HeldBack
	if m.source.Oldest != 0 && m.source.Oldest < r.api.Broker.HistoryFloor() {
		p.LimitUndo(api.PartialUndo, "An undo may lack the messages that are older than the history; move those back instead.")
	}
	r.undoOfMessages(p, true)
	r.addSent(p, result.Moved, "moved", m.source.ID, &m.to, o)
	r.skip(p, m.repeated, "skipped", movedBefore)
	r.leave(p, o.unplanned(), leftInPlace, broker.Unplanned)
	r.leave(p, result.Refused-o.unplanned(), leftInPlace, "no room in queue "+strings.Join(result.Full, ", "))
	r.leave(p, result.Unrouted-result.Superseded, leftInPlace, "not accepted by any queue")
	r.leave(p, result.Superseded, leftInPlace, "the origin has another value for the same last-value key; to replace that value, name the queue as the destination")
	r.leave(p, result.HeldBack, leftInPlace, "an earlier message of the same group is unacked, retrying or not accepted; move again later, or after a release")
	switch q := c.VHost().QueueWithID(m.source.ID); {
	case q != nil && p.DryRun:
		r.sampleRecords(p, q.Name, c.VHost().FirstReady(q, m.limits.UpTo, min(m.limits.Most, plan.MaxSamples)))
	case q != nil && cut:
		ready, _ := c.VHost().CountReady(q, m.limits.UpTo) // the move's own error says more
		r.leave(p, min(ready, m.limits.Most-result.Moved)-left, leftInPlace, endedEarly)
	}
	rest := object{"up_to": m.limits.UpTo}
	if m.body.has("count") {
		rest["count"] = m.limits.Most - result.Moved
	}
	r.offerRest(p, m.body, rest)
	r.offerUndo(p, o)
	return p.SetAnswer(api.Move{
		Forecast: forecastOf(o.dry, m.limits.UpTo),
		Moved:    result.Moved, Left: left, HeldBack: result.HeldBack, Superseded: result.Superseded, Overflowed: result.Overflowed, Full: result.Full,
	})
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
	asked   int   // how many messages it has been asked about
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
	if a.asked++; a.fits(m) {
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
