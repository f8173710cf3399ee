package queue_test

import (
	"testing"

	"github.com/millrace-mq/millrace/server/internal/queue"
)

func adding(text string) func([]byte) []byte {
	return func(former []byte) []byte { return []byte(string(former) + text) }
}

func TestAnnotationsReachLaterDeliveriesAndTheDeath(t *testing.T) {
	f, out := newFixture(t), newOutlet()
	q, s := f.durable(), queue.NewSession(1, out)
	q.SetRules(queue.Rules{TTL: -1, MaxLength: -1, MaxBytes: -1, DeliveryLimit: -1, CountsReturns: true, DeadLetters: true}, f.now)
	f.consume(q, queue.Consumer{Tag: "c", Session: s, Limit: 1})
	f.push(q, 2)
	s.Annotate(out.take()[0].Tag, adding("a"), 0)
	f.settle(s, 1, false, queue.Failed)
	want(t, "next delivery", string(out.take()[0].Annotations.Bytes()), "a")
	s.Annotate(2, adding("b"), 0)
	f.settle(s, 2, false, queue.Rejected)
	want(t, "another message", out.take()[0].Annotations == nil, true)
	death := f.agenda.TakeDeaths(nil, f.now)[0]
	want(t, "death", string(death.Annotations.Bytes()), "ab")
	want(t, "failures", death.Failures, 1)
	death.Finish()
	want(t, "memory", f.agenda.AnnotationBytes(), 0)
}

func TestAnnotationsEndWithTheirMessage(t *testing.T) {
	for name, remove := range map[string]func(*fixture, *queue.Queue, *queue.Session){
		"ack": func(f *fixture, q *queue.Queue, s *queue.Session) {
			f.get(q, s, false)
			f.settle(s, 2, false, queue.Acked)
		},
		"no-ack":   func(f *fixture, q *queue.Queue, s *queue.Session) { f.get(q, s, true) },
		"purge":    func(_ *fixture, q *queue.Queue, _ *queue.Session) { q.Purge(queue.EveryRecord) },
		"deletion": func(_ *fixture, q *queue.Queue, _ *queue.Session) { q.Delete() },
		"seek":     func(_ *fixture, q *queue.Queue, _ *queue.Session) { q.Settled(1, 100) },
	} {
		f := newFixture(t)
		q, s := f.durable(), queue.NewSession(1, newOutlet())
		f.push(q, 1)
		f.get(q, s, false)
		s.Annotate(1, adding("a"), 0)
		f.settle(s, 1, false, queue.Returned)
		want(t, "memory before "+name, f.agenda.AnnotationBytes() > 0, true)
		remove(f, q, s)
		want(t, "memory after "+name, f.agenda.AnnotationBytes(), 0)
	}
}

func TestAnnotationsAreLimited(t *testing.T) {
	f := newFixture(t)
	q, s := f.durable(), queue.NewSession(1, newOutlet())
	const fit = queue.MaxAllAnnotations/queue.MaxAnnotations - 1
	large := make([]byte, queue.MaxAnnotations)
	for tag := range queue.Tag(fit + 1) {
		f.push(q, 1)
		f.get(q, s, false)
		want(t, "kept", s.Annotate(tag+1, func([]byte) []byte { return large }, 0), tag < fit)
	}
	want(t, "one byte more for a message", s.Annotate(1, adding("x"), 0), false)
}

func TestConsumerChoosesWhenAMessageReturns(t *testing.T) {
	f, out := newFixture(t), newOutlet()
	q, s := f.durable(), queue.NewSession(1, out)
	f.consume(q, queue.Consumer{Tag: "c", Session: s})
	f.push(q, 1)
	s.Annotate(out.take()[0].Tag, nil, f.now+1000)
	f.settle(s, 1, false, queue.Returned)
	want(t, "log", f.takeTold(q), "c: wait 1-1")
	for _, step := range []struct {
		ms    int64
		words string
	}{{999, ""}, {2, "c:1+"}} {
		f.now += step.ms
		f.agenda.Tick(f.now)
		f.dispatch()
		want(t, "deliveries", out.words(), step.words)
	}
	f.settle(s, 2, false, queue.Returned)
	want(t, "the next return", out.words(), "c:1+")
}
