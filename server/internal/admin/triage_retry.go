package admin

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/admin/plan"
	"github.com/millrace-mq/millrace/server/internal/alarm"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/rules/triage"
)

// editFields are the fields of a body that change a message.
var editFields = []string{"properties", "remove_properties", "remove_headers", "payload", "payload_encoding"}

// retry returns the messages that a scan chooses. Its dry run takes the same steps.
type retry struct {
	*queueScan
	body        *body
	to          destination
	edit        *message.Edit
	limit, rate int // messages, and messages per second; 0 is unlimited
	repeated    int // the part of limit that was moved since the plan

	address *addresser
	triage  broker.Triage
	due     time.Time              // of the next batch
	stays   map[segment.LSN]string // why messages of the current batch stay
	reasons map[string]int         // how many messages stay, for the first reasons
	groups  triage.Groups          // of a dry run
	denied  error                  // the first refusal of a message's origin
}

func newRetry(r *request) (*queueScan, *body, describer, error) {
	s, b, err := r.newScan("dry_run", "partial", "to_queue", "edit", "limit", "rate")
	if err != nil {
		return nil, nil, nil, err
	}
	t := &retry{queueScan: s, body: b, reasons: make(map[string]int), to: destination{origin: true}, limit: int(b.number("limit", 0)), rate: int(b.number("rate", 0))}
	s.line.DryRun, s.work = b.flag("dry_run", false), t.run
	if t.limit < 0 || t.rate < 0 {
		b.fail(badRequest("limit and rate must not be negative"))
	}
	if changes := b.nested("edit"); b.has("edit") {
		t.edit = new(changes.edit())
		b.fail(changes.fault)
		b.fail(r.checkMessageSize(uint64(len(t.edit.Body))))
		for _, name := range changes.unknown(editFields...) {
			b.fail(badRequest(fmt.Sprintf(`edit: unknown field %.100q; use %s, as in {"properties": {"headers": {"tenant": "north"}}}`,
				name, strings.Join(editFields, ", "))))
		}
		if len(s.records) != 1 {
			b.fail(badRequest("an edit needs exactly one record"))
		}
		if t.edit.Body == nil && !t.edit.ChangesProperties() {
			t.edit = nil
			s.warn("the edit changes nothing")
		}
	}
	if b.has("to_queue") {
		t.to, err = r.destination(b)
	}
	return s, b, t.describe, cmp.Or(b.fault, err)
}

func (t *retry) describe(p *plan.Plan, cut bool) {
	r := t.r
	result, _ := t.triage.Result()
	if p.Title = fmt.Sprintf("Retry messages of queue %q", t.queue.Name); !t.to.origin {
		p.Title += " in " + t.to.String()
	}
	r.addSent(p, result.Moved, "retried", t.queue.ID, &t.to, t.observation)
	if t.edit != nil {
		p.Steps[0].Detail = "with edited " + t.line.Edited
	}
	r.skip(p, t.repeated, "skipped", movedBefore)
	left := t.line.Left
	for _, why := range slices.Sorted(maps.Keys(t.reasons)) {
		n := min(t.reasons[why], left) // a batch that was staged twice may have had more
		r.leave(p, n, leftInPlace, why)
		left -= n
	}
	r.leave(p, left, leftInPlace, "not accepted by any queue")
	if cut {
		t.addUnread(p)
	}
	rest := object{"up_to": t.within.To}
	if t.limit > 0 {
		p.Filters = append(p.Filters, "the first "+units.Count(t.limit, "message"))
		rest["limit"] = t.limit - t.repeated - result.Moved
	}
	if t.limit == 0 || t.repeated+result.Moved < t.limit {
		r.offerRest(p, t.body, rest)
	}
}

func (t *retry) run() (err error) {
	t.address, err = t.r.addresser(t.client, &t.to)
	defer t.address.close()
	if err != nil {
		return err
	}
	if t.limit > 0 && t.plan != nil {
		t.repeated = min(t.r.movedSincePlan(t.plan, t.client, t.queue.ID), t.limit)
		t.stopped = t.repeated == t.limit
	}
	t.stays, t.address.edits = make(map[segment.LSN]string), t.edit != nil
	how := broker.MoveOptions{Edit: t.edit, Stays: t.stay, DryRun: t.dry}
	if t.triage, err = t.client.session.Retrying(t.queue.Name, t.addressOf, how); err != nil {
		return err
	}
	if t.edit != nil {
		t.line.Edited = t.edit.Parts()
	}
	if err := t.each(t.visit); err != nil {
		return err
	}
	t.countMissing()
	result, _ := t.triage.Result()
	if denied := cmp.Or(t.denied, result.Denied); denied != nil && result.Moved == 0 {
		return denied
	}
	if t.line.DryRun {
		t.setGroups(&t.groups)
		t.line.Effects = how.DryRun.Effects()
	}
	return nil
}

// visit takes chosen messages in batches that keep to the limit and the rate. Only messages that move count towards those.
func (t *retry) visit(found []match) error {
	const batchesPerSecond = 10
	for len(found) > 0 && !t.stopped {
		before, _ := t.triage.Result()
		n, paced := len(found), t.rate > 0 && !t.line.DryRun
		if t.limit > 0 {
			n = min(n, t.limit-t.repeated-before.Moved)
		}
		if paced {
			n = min(n, max(t.rate/batchesPerSecond, 1))
			if !chans.Sleep(t.ctx, time.Until(t.due)) {
				return context.Cause(t.ctx)
			}
		}
		began := time.Now()
		if err := t.take(found[:n]); err != nil {
			return err
		}
		after, _ := t.triage.Result()
		if paced {
			t.due = began.Add(time.Duration(after.Moved-before.Moved) * time.Second / time.Duration(t.rate))
		}
		found, t.stopped = found[n:], t.limit > 0 && t.repeated+after.Moved == t.limit
		if err := t.report(); err != nil {
			return err
		}
	}
	return nil
}

func (t *retry) take(found []match) error {
	clear(t.stays)
	if active := t.r.api.Broker.Alarms().Active(); active&alarm.Disk != 0 { // a retry writes each message again
		if !t.line.DryRun {
			return blocked(active)
		}
		t.warn(diskAlarmWarning)
	}
	err := t.act(t.triage, found)
	for _, why := range t.stays {
		if t.reasons[why] > 0 || len(t.reasons) < plan.MaxSteps {
			t.reasons[why]++
		}
	}
	if l := &t.line; l.DryRun {
		l.Matched, l.Done = l.Done+l.Left, 0
		for _, m := range found {
			if t.client.VHost().IsReady(t.queue, m.lsn) {
				t.groups.Add(m.Key, m.time, t.stays[m.lsn])
				t.noteFirst(m.lsn)
			}
		}
	}
	return cmp.Or(err, t.address.err)
}

// stay notes the first reason for which a message stays.
func (t *retry) stay(lsn segment.LSN, why string) { t.stays[lsn] = cmp.Or(t.stays[lsn], why) }

// addressOf is a [broker.Addresser].
func (t *retry) addressOf(m *message.Message) (broker.Address, bool) {
	t.checkEdit(m)
	o := t.filter.Origins.Of(m)
	removeNote(m, &o)
	if !t.to.origin {
		if o.Queue = t.to.Queue; o.Witness == triage.Spring && t.mayUseExchange(m, &o) {
			return throughExchange(&o), t.address.fits(m)
		}
		return t.address.of(m)
	}
	if why := t.whyStays(m, &o); why != "" {
		t.stay(m.Link.Original, why)
		return broker.Address{}, false
	}
	to, err := t.wayBack(m, &o)
	if err != nil {
		t.denied = cmp.Or(t.denied, err)
		t.stay(m.Link.Original, broker.RefusalText(err))
	}
	to.FromHeaders, to.Protects = true, t.address.values
	return to, err == nil && t.address.fits(m)
}

// wayBack returns the address by which a message reaches the queue of its origin, and no other. The broker checks the permission to publish
// there, unless [addresser.authorize] has found that the message needs none.
func (t *retry) wayBack(m *message.Message, o *triage.Origin) (broker.Address, error) {
	switch {
	case o.Witness == triage.Spring, o.Witness == triage.Endpoint && t.mayUseExchange(m, o):
		return throughExchange(o), nil // if it fails again, Spring notes the exchange of this delivery
	case o.Witness == triage.Carrier && o.Exchange != "" && (o.Queue == "" || t.mayUseExchange(m, o)):
		return throughExchange(o), nil
	case o.Witness == triage.Endpoint:
		return broker.Address{Queue: o.Queue, Key: o.Queue}, nil
	}
	to := broker.Address{Queue: o.Queue, Key: o.Key}
	err := t.address.authorize(&to, o)
	if to.Returns || o.Witness != triage.Broker || t.client.MayUse(access.Write, access.Exchange("")) == nil {
		return to, err
	}
	if t.edit != nil && t.mayUseExchange(m, o) {
		return throughExchange(o), nil
	}
	return to, t.client.MayUse(access.Write, access.Queue(o.Queue)) // the permission to ask for, rather than amq.default
}

func throughExchange(o *triage.Origin) broker.Address {
	return broker.Address{Exchange: o.Exchange, Key: o.Key, Only: o.Queue}
}

// mayUseExchange reports whether the user may write to an origin's exchange, and that leads to its queue.
func (t *retry) mayUseExchange(m *message.Message, o *triage.Origin) bool {
	return t.client.MayUse(access.Write, access.Exchange(o.Exchange)) == nil && slices.Contains(t.filter.Origins.Route(m, o.Exchange, o.Key), o.Queue)
}

// whyStays says why a message does not return to its origin, or returns "".
func (t *retry) whyStays(m *message.Message, o *triage.Origin) string {
	vh := t.client.VHost()
	q := vh.QueueNamed(o.Queue)
	switch {
	case o.VHost != "" && o.VHost != vh.Name:
		return "the source queue is in another virtual host"
	case o.Witness == triage.Carrier && o.Queue == "" && o.Exchange != "":
		return ""
	case o.Witness == triage.Carrier && o.Queue == "":
		return "no end of the bridge is a queue here; forward them with a shovel from this queue"
	case q == nil && o.Witness == triage.Spring:
		if queues := t.filter.Origins.Route(m, o.Exchange, o.Key); len(queues) > 1 {
			slices.Sort(queues)
			return fmt.Sprintf("the exchange and key lead to several queues; choose one of %.200s", strings.Join(queues, ", "))
		}
		fallthrough
	case q == nil:
		return "there is no source queue"
	}
	inherits, err := t.address.heirs.Inherits(q, m.Link.Original)
	if t.address.err = cmp.Or(t.address.err, err); !inherits {
		return "another user's queue has taken the name of the source queue"
	}
	return ""
}

// checkEdit warns of headers that the edit removes, but the message does not have.
func (t *retry) checkEdit(m *message.Message) {
	if t.edit == nil {
		return
	}
	table, _ := m.Header.Headers()
	for _, name := range t.edit.RemoveHeaders {
		if _, found, _ := table.Lookup(name); !found && name != message.HeaderBlindCopies { // its presence is hidden
			t.warn(fmt.Sprintf("remove_headers: the message has no header %.255q", name))
		}
	}
}
