package modeltest

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/server/internal/rigs/modeltest/model"
)

const day = 86_400_000 // ms

var (
	groups    = []string{"", "north", "north", "north", "south"}
	schedules = []model.Schedule{model.AfterADay, model.AfterADay, model.Tomorrow, model.Overdue}
)

// addWorkSettings adds some of the settings of work queues to a policy, or to the arguments of a type of queue. Only a policy may ask
// for settings that do not go with the queue's priorities.
func (r *run) addWorkSettings(to model.Table, prefix string, t model.Type) {
	kind := pick(r, "retry", "retry", "delay", "groups", "groups", "last value", "overflow")
	if prefix != "" {
		if prioritized := to["x-max-priority"] != nil; kind == "groups" && prioritized {
			kind = "overflow"
		} else if kind == "overflow" && !prioritized && t != model.Quorum {
			kind = "last value"
		}
	}
	switch kind {
	case "delay":
		to[prefix+"delayed-retry-type"], to[prefix+"delayed-retry-min"] = pick(r, "all", "failed", "returned"), day
	case "groups":
		to[prefix+"message-groups"] = true
	case "last value":
		to[prefix+"last-value-key"] = "color"
	case "overflow":
		to[prefix+"max-length"], to[prefix+"overflow"] = pick(r, 2, 4), "drop-lowest-priority"
	}
	if kind == "retry" || r.oneIn(2) {
		to[prefix+"retry-delays"] = pick(r, "1d", "1d", "24h,2d")
	}
}

// addWorkHeaders adds a message's group and schedule.
func addWorkHeaders(p *amqp.Publishing, m *model.Message) {
	if m.Group != "" {
		p.Headers["x-group-id"] = m.Group
	}
	switch now := time.Now().UnixMilli(); m.Schedule {
	case "":
		return
	case model.AfterADay:
		p.Headers["x-opt-delivery-delay"] = day
	case model.Tomorrow:
		p.Headers["x-opt-delivery-time"] = now + day
	case model.Overdue:
		p.Headers["x-opt-delivery-delay"], p.Headers["x-opt-delivery-time"] = day, now-day
	}
	p.MessageId = label(m.Body)
}

// workQueue picks a queue that is wanted, mostly one with the settings of a work queue.
func (r *run) workQueue(wanted func(*model.Queue) bool) (*model.Host, *model.Queue) {
	plain := r.oneIn(4)
	return r.queue(func(q *model.Queue) bool { return readable(q) && wanted(q) && (plain || q.IsWorkQueue()) })
}

func anyQueue(*model.Queue) bool { return true }

// publishJobs publishes a few messages straight to a queue, one step for each.
func publishJobs(r *run) { r.publishJobs(r.workQueue(anyQueue)) }

func (r *run) publishJobs(h *model.Host, q *model.Queue) {
	for range pick(r, 1, 2, 4) {
		m := r.message(h)
		m.Exchange, m.Key, m.CC = "", q.Name, ""
		if r.oneIn(5) {
			m.Schedule = pick(r, schedules...)
		}
		r.publish(h, m)
		r.check()
	}
}

// moveGroups moves messages while a consumer holds one of their groups.
func moveGroups(r *run) {
	h, q := r.queue(func(q *model.Queue) bool { return readable(q) && shared(q) && q.Grouped() })
	if q.Consumers() == 0 {
		c := q.OpenChannel(1)
		r.plan("%s: consume from %s on channel %d with prefetch 1", h.Name, q.Name, c.ID)
		r.subscribe(h, c, nil)
		r.check()
	}
	r.publishJobs(h, q)
	r.move(h, q)
}

// failJob gets a message and does not ack it.
func failJob(r *run) {
	h, q := r.workQueue(func(q *model.Queue) bool { return len(q.Ready()) > 0 })
	c, verdict := q.OpenChannel(0), pick(r, model.Reject, model.Reject, model.Reject, model.Requeue, model.Fail)
	want, found := c.Get()
	r.skipUnless(found)
	c.Settle(c.Held, verdict)
	c.Close()
	r.plan("%s: get %s from %s, %s", h.Name, label(want.Body), q.Name, verdict)
	ch := r.newChannel(r.connection(h))
	r.noteVerdict(h, q, verdict)
	r.sendVerdict(ch, r.getOne(ch, q.Name, false, want, true), false, verdict)
	r.must(ch.Close())
}

func consumeWithSelector(r *run) {
	h, q := r.queue(func(q *model.Queue) bool { return readable(q) && q.Consumers() == 0 })
	color := pick(r, "red", "blue")
	arguments := amqp.Table{"x-selector": fmt.Sprintf(pick(r, "color = '%s'", "color IN ('%s', 'green')"), color)}
	if q.Grouped() {
		r.plan("%s: %s has groups and refuses a selector", h.Name, q.Name)
		_, err := r.channel(h).Consume(q.Name, "", false, false, false, false, arguments)
		r.expectAccepted(r.refusal(err, amqp.PreconditionFailed), false)
		return
	}
	c := q.OpenChannel(pick(r, 1, 2, 5))
	c.Selector = color
	r.plan("%s: consume from %s on channel %d with prefetch %d and %v", h.Name, q.Name, c.ID, c.Prefetch, arguments)
	r.subscribe(h, c, arguments)
}

// endWaits releases or cancels waiting messages: all, those of one state, or one that is named by its record or its message id.
func endWaits(r *run) {
	h, q := r.queue(func(q *model.Queue) bool { return !q.Exclusive && len(q.Waiting) > 0 })
	at := r.rand.IntN(len(q.Waiting))
	one, request := q.Waiting[at], object{"all": true}
	chosen := func(model.Entry) bool { return true }
	by := pick(r, "all", "state", "record", "record", "id", "id")
	switch by {
	case "state":
		request["state"], chosen = one.State, func(e model.Entry) bool { return e.State == one.State }
	case "record":
		request, chosen = object{}, func(e model.Entry) bool { return e.Seq == one.Seq }
	case "id":
		r.skipUnless(one.Schedule != "")
		idOf := func(e model.Entry) string { return cmp.Or(e.ID, label(e.Body)) }
		request, chosen = object{"message_ids": []string{idOf(one)}}, func(e model.Entry) bool { return idOf(e) == idOf(one) }
	}
	action, end := "release", q.Release
	if r.oneIn(5) {
		action, end = "cancel", q.Cancel
	}
	want := end(chosen)
	r.plan("%s: %s %s %s of %s by %s", h.Name, action, one.State, label(one.Body), q.Name, by)
	if by == "record" {
		waiting, refusal := r.listWaiting(model.QueueName{Host: h.Name, Queue: q.Name})
		r.expectAccepted(refusal, true)
		request["records"] = []string{fmt.Sprint(waiting[at].Record)}
	}
	// A released message is ordered by the millisecond of its release, so no publish may share that.
	timed := slices.ContainsFunc(want, func(e model.Entry) bool { return e.State == model.Scheduled })
	passMillisecond(timed)
	var reply struct{ Released, Cancelled int }
	r.call("POST", path("queues", h.Name, q.Name, "waiting", action), request, &reply)
	r.expect("messages of the "+action, reply.Released+reply.Cancelled, len(want))
	passMillisecond(timed)
}

func passMillisecond(needed bool) {
	if needed {
		time.Sleep(2 * time.Millisecond) // pause: the broker's clock must advance
	}
}

// waitingMessage is a waiting message as the API lists it.
type waitingMessage struct {
	browsed
	State   model.WaitState
	Retries int
}

func (r *run) listWaiting(name model.QueueName) (messages []waitingMessage, refusal string) {
	refusal = r.request("GET", path("queues", name.Host, name.Queue, "waiting")+"?count=1000", nil, &messages)
	return messages, refusal
}

// compareWaiting compares the waiting messages of a queue. If the model has none, the queue's counts show a difference.
func (r *run) compareWaiting(name model.QueueName, q *model.Queue) string {
	if len(q.Waiting) == 0 {
		return ""
	}
	messages, refusal := r.listWaiting(name)
	if refusal != "" {
		return refusal
	}
	var got, want []string
	for _, m := range messages {
		got = append(got, fmt.Sprintf("%s: %s, retries %d", describe(m.message()), m.State, m.Retries))
	}
	for _, e := range q.Waiting {
		want = append(want, fmt.Sprintf("%s: %s, retries %d", describe(e.Message), e.State, e.Retries))
	}
	return difference(fmt.Sprintf("the waiting messages of %s %s", name.Host, name.Queue), got, want)
}
