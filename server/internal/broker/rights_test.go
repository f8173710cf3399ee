package broker_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/topology"
)

func permitAnn(write, read string) access.Change {
	return access.SetPermission{Permission: access.Permission{User: "ann", VHost: "/", Configure: ".*", Write: write, Read: read}}
}

func permitAnnTopics(write, read string) access.Change {
	return access.SetTopicPermission{Permission: access.TopicPermission{User: "ann", VHost: "/", Exchange: "amq.topic", Write: write, Read: read}}
}

func TestWithdrawnRightsEndConsumers(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		changes []access.Change
		told    string
	}{
		"read":  {[]access.Change{permitAnn("", "^other")}, "1: read access to queue 'q' in vhost '/' refused for user 'ann'"},
		"vhost": {[]access.Change{access.ClearPermission{User: "ann", VHost: "/"}}, "1: access to vhost '/' refused for user 'ann'"},
		"user":  {append([]access.Change{access.DeleteUser{Name: "ann"}}, account(t, "ann", "/", ".*", ".*", ".*")...), "user 'ann' is deleted"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := open(t)
			owner, ann := f.client(), f.as("ann", "", "", ".*")
			owner.durable("q")
			owner.queue(topology.QueueDeclaration{Name: "s", Durable: true, Arguments: amqp.Table{"x-queue-type": "stream"}})
			consumers := []*queue.Consumer{
				ann.consume("q", queue.Consumer{Tag: "plain", NoAck: true}),
				ann.consume("q", queue.Consumer{Tag: "replay", Arguments: amqp.Table{"x-replay-from": "first"}}),
				ann.consume("s", queue.Consumer{Tag: "stream", Limit: 1}),
			}
			f.change(test.changes...)
			for _, consumer := range consumers {
				want(t, consumer.Tag+" has ended", ann.Ended(consumer), true)
			}
			owner.sendConfirmed("q", "secret")
			want(t, "messages", owner.ready("q"), 1)
			if told := ann.sink.closed(); !strings.HasPrefix(told, test.told) {
				t.Errorf("the client is told %q, want %q", told, test.told)
			}
			if _, err := ann.Take("q", ann.ch, true); err == nil {
				t.Error("a get succeeds")
			}
			if err := ann.Consume("q", &queue.Consumer{Session: ann.ch.Session}, func() {}); err == nil {
				t.Error("a new consumer starts")
			}
		})
	}
}

func TestBrowsingEndsWithThePermission(t *testing.T) {
	t.Parallel()
	f := open(t)
	ann := f.as("ann", ".*", ".*", ".*")
	next, err := ann.Browse(ann.durable("q"), new(queue.Browsing))
	want(t, "error", err, nil)
	f.change(permitAnn("", ""))
	f.client().send("q", "secret")
	_, err = next(nil)
	wantError(t, err, refusal.Forbidden, "read access to queue 'q' in vhost '/' refused for user 'ann'")
}

// askForReply starts a consumer of direct replies and returns its address.
func (c *client) askForReply(responder *client) string {
	c.f.Helper()
	want(c.f, "error", c.ch.Replies.Consume(&queue.Consumer{Tag: "r", NoAck: true}, func() {}), nil)
	responder.durable("requests")
	c.post("", "requests", amqp.Properties{ReplyTo: broker.ReplyTo}, "request")
	want(c.f, "error", second(responder.Take("requests", responder.ch, true)), nil)
	header := c.parseHeader(responder.stored(responder.sink.take()[0].LSN).Header)
	return string(header.ReplyTo())
}

func TestDirectRepliesEndWithAccessToTheVirtualHost(t *testing.T) {
	t.Parallel()
	f := open(t)
	responder, ann := f.client(), f.as("ann", "", ".*", ".*")
	address := ann.askForReply(responder)
	f.change(permitAnn("", ""))
	want(t, "routed without read permission", responder.stage(responder.ch, "", address, persistent, "1"), true)
	f.change(access.ClearPermission{User: "ann", VHost: "/"})
	want(t, "routed without access", responder.stage(responder.ch, "", address, persistent, "2"), false)
	want(t, "told", ann.sink.closed(), "1: access to vhost '/' refused for user 'ann'")
}

func TestCommitChecksWritePermissionsAgain(t *testing.T) {
	t.Parallel()
	f := open(t)
	owner, ann := f.client(), f.as("ann", "", ".*", "")
	owner.durableBound("amq.topic", "q", "#")
	want(t, "error", ann.ch.SelectTx(), nil)
	commitAfter := func(change access.Change) error {
		f.change(permitAnn(".*", ""), permitAnnTopics(".*", ""))
		ann.stage(ann.ch, "", "q", persistent, "m")
		ann.stage(ann.ch, "amq.topic", "a", persistent, "m")
		ann.stage(ann.ch, "amq.topic", "a", amqp.Properties{Headers: amqp.Table{"CC": []any{"b"}}}, "m")
		f.change(change)
		return ann.ch.Commit()
	}
	wantError(t, commitAfter(permitAnn("topic", "")), refusal.Forbidden, "write access to exchange 'amq.default' in vhost '/' refused for user 'ann'")
	wantError(t, commitAfter(permitAnnTopics("a", "")), refusal.Forbidden, "write access to topic 'b' in exchange 'amq.topic' in vhost '/' refused for user 'ann'")
	want(t, "messages after the refusals", owner.ready("q"), 0)
	want(t, "error", commitAfter(permitAnnTopics("a|b", "")), nil)
	want(t, "messages", owner.ready("q"), 3)
}

// service is a back end that stands for a login service. A renewed login has no permissions.
type service struct {
	generation, unanswered, asked atomic.Uint64
	denies, barred, down          atomic.Bool
	answers                       atomic.Pointer[chan struct{}] // if set, Allows waits until it is closed
	lasts                         time.Duration
}

func (s *service) Authenticate(access.Credentials) (access.Login, error) {
	login := access.Login{User: access.User{Name: "foreign"}, Authority: s}
	if s.lasts > 0 {
		login.Expires = time.Now().Add(s.lasts)
	}
	login.Renew = func(string) (access.Login, error) {
		none := &service{}
		none.denies.Store(true)
		return none.Authenticate(access.Credentials{})
	}
	return login, nil
}

func (s *service) MayEnter(string) bool { return !s.barred.Load() }
func (s *service) Generation() uint64   { return s.generation.Load() }
func (s *service) Unanswered() uint64   { return s.unanswered.Load() }

func (s *service) Allows(string, access.Operation, access.Resource) bool {
	if answers := s.answers.Load(); answers != nil {
		<-*answers
	}
	return !s.denies.Load()
}

func (s *service) AllowsTopic(_ string, _ access.Operation, _, key string) bool {
	if s.asked.Add(1); s.down.Load() {
		s.unanswered.Add(1)
		return false
	}
	return key != "secret"
}

// withService returns a client of the broker's own, with a queue q, and one of the service.
func withService(t *testing.T, s *service) (owner, foreign *client) {
	f := openWith(t, broker.Config{Logins: []access.Step{{Name: "internal"}, {Name: "service", Backend: s}}})
	owner = f.client()
	owner.queue(topology.QueueDeclaration{Name: "q"})
	return owner, f.clientOf(f.user("foreign", "x"), "/")
}

func TestAQueueWaitsForALoginService(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &service{}
		owner, foreign := withService(t, s)
		foreign.consume("q", queue.Consumer{NoAck: true})
		owner.consume("q", queue.Consumer{NoAck: true})
		answers := make(chan struct{})
		s.answers.Store(&answers)
		s.generation.Add(1)
		owner.stage(owner.ch, "", "q", amqp.Properties{Expiration: "0"}, "1")
		owner.send("q", "2")
		time.Sleep(time.Second)
		want(t, "messages while the service is asked", owner.ready("q"), 2)
		close(answers)
		want(t, "the consumer that waited", foreign.received(1), "1")
		want(t, "the other consumer", owner.received(1), "2")

		s.denies.Store(true)
		s.generation.Add(1)
		owner.send("q", "3", "4")
		want(t, "the other consumer after the refusal", owner.received(2), "3 4")
		want(t, "told", foreign.sink.closed(), "1: read access to queue 'q' in vhost '/' refused for user 'foreign'")
	})
}

func TestALoginServiceEndsStreamsAndReplies(t *testing.T) {
	t.Parallel()
	s := &service{}
	owner, foreign := withService(t, s)
	address := foreign.askForReply(owner)
	s.generation.Add(1)
	want(t, "routed after a new check", owner.stage(owner.ch, "", address, persistent, "1"), true)
	s.barred.Store(true)
	s.generation.Add(1)
	want(t, "routed without access", owner.stage(owner.ch, "", address, persistent, "2"), false)

	s.barred.Store(false)
	owner.queue(topology.QueueDeclaration{Name: "s", Durable: true, Arguments: amqp.Table{"x-queue-type": "stream"}})
	foreign.consume("s", queue.Consumer{Limit: 5})
	s.generation.Add(1)
	owner.sendConfirmed("s", "1")
	want(t, "after a new check", foreign.received(1), "1")
	s.denies.Store(true)
	s.generation.Add(1)
	owner.sendConfirmed("s", "2")
	foreign.sink.await(t, "close", func() bool { return len(foreign.sink.mu.closes) == 2 })
	want(t, "after the refusal", foreign.received(0), "")
}

func TestConsumersEndWithTheirToken(t *testing.T) {
	for name, end := range map[string]func(*client){
		"expired": func(*client) { time.Sleep(time.Minute) }, // pause: fake time
		"renewed": func(c *client) { want(c.f, "error", c.Rights.Renew("none"), nil) },
	} {
		synctest.Test(t, func(t *testing.T) {
			owner, foreign := withService(t, &service{lasts: time.Minute})
			consumer := foreign.consume("q", queue.Consumer{NoAck: true})
			end(foreign) // the sink does not close, like a connection whose reader is busy
			owner.send("q", "secret")
			synctest.Wait()
			want(t, name+": messages", owner.ready("q"), 1)
			want(t, name+": ended", foreign.Ended(consumer), true)
		})
	}
}

func TestAnswersAboutTopicsAreCachedWithinALimit(t *testing.T) {
	t.Parallel()
	s := &service{}
	_, foreign := withService(t, s)
	ask := func(topic string) string { return fmt.Sprint(foreign.Rights.MayReceive("q", []byte(topic))) }
	for range 3 {
		want(t, "answers", ask("public")+" "+ask("secret"), "true <nil> false <nil>")
	}
	want(t, "questions", s.asked.Load(), 2)
	for i := range 1000 {
		ask(fmt.Sprint("topic/", i))
	}
	s.down.Store(true)
	want(t, "an evicted topic", ask("public"), "false the authentication backend did not respond for user 'foreign'")
	s.down.Store(false)
	want(t, "after the failure", ask("public"), "true <nil>")
}

func TestCheckingATopicDoesNotAllocate(t *testing.T) {
	f := openWith(t, broker.Config{TopicQueues: access.TopicQueues{Exchange: "amq.topic"}})
	ann, topic := f.as("ann", "", "", ".*"), []byte("a/b")
	for _, read := range []string{".*", "^a"} {
		f.change(permitAnnTopics("", read))
		want(t, "allocations with "+read, testing.AllocsPerRun(1000, func() {
			if allowed, err := ann.Rights.MayReceive("q", topic); !allowed {
				t.Fatal("refused:", err)
			}
		}), 0)
	}
}

func TestADeclinedMessageWaitsForAnotherConsumer(t *testing.T) {
	t.Parallel()
	f := openWith(t, broker.Config{TopicQueues: access.TopicQueues{Exchange: "amq.topic"}})
	ann, other := f.as("ann", "", "", ".*"), f.client()
	f.change(permitAnnTopics("", "^public"))
	other.queue(topology.QueueDeclaration{Name: "q"})
	decline := func(body string) {
		t.Helper()
		ann.sink.await(t, "a delivery", func() bool { return len(ann.sink.mu.deliveries) > 0 })
		ds := ann.sink.take()
		want(t, "offered", ann.described(ds), body)
		want(t, "error", second(ann.Rights.MayReceive("q", []byte("secret"))), nil)
		ann.Rights.Decline(&ds[0])
	}
	ann.consume("q", queue.Consumer{Limit: 1})
	other.send("q", "1", "2")
	decline("1")
	decline("2") // the first does not block it
	want(t, "offered after all were declined", ann.received(0), "")

	other.consume("q", queue.Consumer{Limit: 1})
	want(t, "a new consumer", other.received(1), "1")
	want(t, "offered while the other consumer is busy", ann.received(0)+other.received(0), "")
	other.ack(1, false)
	want(t, "the other consumer", other.received(1), "2")

	other.ch.Close()
	want(t, "ready", other.ready("q"), 1)
	f.change(permitAnnTopics("", ".*"))
	want(t, "with new rights", ann.received(1), "2+")
}
