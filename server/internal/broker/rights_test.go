package broker_test

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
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
			f := coretest.Open(t)
			owner, ann := f.Client(), connectAs(f, "ann", "", "", ".*")
			owner.Durable("q")
			owner.Queue(topology.QueueDeclaration{Name: "s", Durable: true, Arguments: amqp.Table{"x-queue-type": "stream"}})
			consumers := []*queue.Consumer{
				ann.MustConsume("q", queue.Consumer{Tag: "plain", NoAck: true}),
				ann.MustConsume("q", queue.Consumer{Tag: "replay", Arguments: amqp.Table{"x-replay-from": "first"}}),
				ann.MustConsume("s", queue.Consumer{Tag: "stream", Limit: 1}),
			}
			changeAccess(f, test.changes...)
			for _, consumer := range consumers {
				coretest.Want(t, consumer.Tag+" has ended", ann.Ended(consumer), true)
			}
			owner.SendConfirmed("q", "secret")
			coretest.Want(t, "messages", owner.Ready("q"), 1)
			if told := closed(ann.Sink); !strings.HasPrefix(told, test.told) {
				t.Errorf("the client is told %q, want %q", told, test.told)
			}
			if _, err := ann.Take("q", ann.Ch, true); err == nil {
				t.Error("a get succeeds")
			}
			if err := ann.Consume("q", &queue.Consumer{Session: ann.Ch.Session}, func() {}); err == nil {
				t.Error("a new consumer starts")
			}
		})
	}
}

func TestBrowsingEndsWithThePermission(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	ann := connectAs(f, "ann", ".*", ".*", ".*")
	next, err := ann.Browse(ann.Durable("q"), new(queue.Browsing))
	coretest.Want(t, "error", err, nil)
	changeAccess(f, permitAnn("", ""))
	f.Client().Send("q", "secret")
	_, err = next(nil)
	coretest.WantError(t, err, refusal.Forbidden, "read access to queue 'q' in vhost '/' refused for user 'ann'")
}

// askForReply starts a consumer of direct replies and returns its address.
func askForReply(c *coretest.Client, responder *coretest.Client) string {
	c.F.Helper()
	coretest.Want(c.F, "error", c.Ch.Replies.Consume(&queue.Consumer{Tag: "r", NoAck: true}, func() {}), nil)
	responder.Durable("requests")
	c.Post("", "requests", amqp.Properties{ReplyTo: broker.ReplyTo}, "request")
	coretest.Want(c.F, "error", coretest.ErrorOf(responder.Take("requests", responder.Ch, true)), nil)
	header := c.ParseHeader(responder.Stored(responder.Sink.Take()[0].LSN).Header)
	return string(header.ReplyTo())
}

func TestDirectRepliesEndWithAccessToTheVirtualHost(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	responder, ann := f.Client(), connectAs(f, "ann", "", ".*", ".*")
	address := askForReply(ann, responder)
	changeAccess(f, permitAnn("", ""))
	coretest.Want(t, "routed without read permission", responder.Stage(responder.Ch, "", address, coretest.Persistent, "1"), true)
	changeAccess(f, access.ClearPermission{User: "ann", VHost: "/"})
	coretest.Want(t, "routed without access", responder.Stage(responder.Ch, "", address, coretest.Persistent, "2"), false)
	coretest.Want(t, "told", closed(ann.Sink), "1: access to vhost '/' refused for user 'ann'")
}

func TestCommitChecksWritePermissionsAgain(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	owner, ann := f.Client(), connectAs(f, "ann", "", ".*", "")
	owner.DurableBound("amq.topic", "q", "#")
	coretest.Want(t, "error", ann.Ch.SelectTx(), nil)
	commitAfter := func(change access.Change) error {
		changeAccess(f, permitAnn(".*", ""), permitAnnTopics(".*", ""))
		ann.Stage(ann.Ch, "", "q", coretest.Persistent, "m")
		ann.Stage(ann.Ch, "amq.topic", "a", coretest.Persistent, "m")
		ann.Stage(ann.Ch, "amq.topic", "a", amqp.Properties{Headers: amqp.Table{"CC": []any{"b"}}}, "m")
		changeAccess(f, change)
		return ann.Ch.Commit()
	}
	coretest.WantError(t, commitAfter(permitAnn("topic", "")), refusal.Forbidden, "write access to exchange 'amq.default' in vhost '/' refused for user 'ann'")
	coretest.WantError(t, commitAfter(permitAnnTopics("a", "")), refusal.Forbidden, "write access to topic 'b' in exchange 'amq.topic' in vhost '/' refused for user 'ann'")
	coretest.Want(t, "messages after the refusals", owner.Ready("q"), 0)
	coretest.Want(t, "error", commitAfter(permitAnnTopics("a|b", "")), nil)
	coretest.Want(t, "messages", owner.Ready("q"), 3)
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
	s.asked.Add(1)
	if s.down.Load() {
		s.unanswered.Add(1)
		return false
	}
	return key != "secret"
}

// withService returns a client of the broker's own, with a queue q, and one of the service.
func withService(t *testing.T, s *service) (owner, foreign *coretest.Client) {
	f := coretest.OpenWith(t, broker.Config{Logins: []access.Step{{Name: "internal"}, {Name: "service", Backend: s}}})
	owner = f.Client()
	owner.Queue(topology.QueueDeclaration{Name: "q"})
	return owner, f.ClientOf(f.User("foreign", "x"), "/")
}

func TestAQueueWaitsForALoginService(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &service{}
		owner, foreign := withService(t, s)
		foreign.MustConsume("q", queue.Consumer{NoAck: true})
		owner.MustConsume("q", queue.Consumer{NoAck: true})
		answers := make(chan struct{})
		s.answers.Store(&answers)
		s.generation.Add(1)
		owner.Stage(owner.Ch, "", "q", amqp.Properties{Expiration: "0"}, "1")
		owner.Send("q", "2")
		time.Sleep(time.Second)
		coretest.Want(t, "messages while the service is asked", owner.Ready("q"), 2)
		close(answers)
		coretest.Want(t, "the consumer that waited", foreign.Received(1), "1")
		coretest.Want(t, "the other consumer", owner.Received(1), "2")

		s.denies.Store(true)
		s.generation.Add(1)
		owner.Send("q", "3", "4")
		coretest.Want(t, "the other consumer after the refusal", owner.Received(2), "3 4")
		coretest.Want(t, "told", closed(foreign.Sink), "1: read access to queue 'q' in vhost '/' refused for user 'foreign'")
	})
}

func TestALoginServiceEndsStreamsAndReplies(t *testing.T) {
	t.Parallel()
	s := &service{}
	owner, foreign := withService(t, s)
	address := askForReply(foreign, owner)
	s.generation.Add(1)
	coretest.Want(t, "routed after a new check", owner.Stage(owner.Ch, "", address, coretest.Persistent, "1"), true)
	s.barred.Store(true)
	s.generation.Add(1)
	coretest.Want(t, "routed without access", owner.Stage(owner.Ch, "", address, coretest.Persistent, "2"), false)

	s.barred.Store(false)
	owner.Queue(topology.QueueDeclaration{Name: "s", Durable: true, Arguments: amqp.Table{"x-queue-type": "stream"}})
	foreign.MustConsume("s", queue.Consumer{Limit: 5})
	s.generation.Add(1)
	owner.SendConfirmed("s", "1")
	coretest.Want(t, "after a new check", foreign.Received(1), "1")
	s.denies.Store(true)
	s.generation.Add(1)
	owner.SendConfirmed("s", "2")
	foreign.Sink.Await(t, "close", func() bool { return len(foreign.Sink.Mu.Closes) == 2 })
	coretest.Want(t, "after the refusal", foreign.Received(0), "")
}

func TestConsumersEndWithTheirToken(t *testing.T) {
	for name, end := range map[string]func(*coretest.Client){
		"expired": func(*coretest.Client) { time.Sleep(time.Minute) }, // pause: fake time
		"renewed": func(c *coretest.Client) { coretest.Want(c.F, "error", c.Rights.Renew("none"), nil) },
	} {
		synctest.Test(t, func(t *testing.T) {
			owner, foreign := withService(t, &service{lasts: time.Minute})
			consumer := foreign.MustConsume("q", queue.Consumer{NoAck: true})
			end(foreign) // the sink does not close, like a connection whose reader is busy
			owner.Send("q", "secret")
			synctest.Wait()
			coretest.Want(t, name+": messages", owner.Ready("q"), 1)
			coretest.Want(t, name+": ended", foreign.Ended(consumer), true)
		})
	}
}

func TestAnswersAboutTopicsAreCachedWithinALimit(t *testing.T) {
	t.Parallel()
	s := &service{}
	_, foreign := withService(t, s)
	ask := func(topic string) string { return fmt.Sprint(foreign.Rights.MayReceive("q", []byte(topic))) }
	for range 3 {
		coretest.Want(t, "answers", ask("public")+" "+ask("secret"), "true <nil> false <nil>")
	}
	coretest.Want(t, "questions", s.asked.Load(), 2)
	for i := range 1000 {
		ask(fmt.Sprint("topic/", i))
	}
	s.down.Store(true)
	coretest.Want(t, "an evicted topic", ask("public"), "false the authentication backend did not respond for user 'foreign'")
	s.down.Store(false)
	coretest.Want(t, "after the failure", ask("public"), "true <nil>")
}

func TestCheckingATopicDoesNotAllocate(t *testing.T) {
	f := coretest.OpenWith(t, broker.Config{TopicQueues: access.TopicQueues{Exchange: "amq.topic"}})
	ann, topic := connectAs(f, "ann", "", "", ".*"), []byte("a/b")
	for _, read := range []string{".*", "^a"} {
		changeAccess(f, permitAnnTopics("", read))
		coretest.Want(t, "allocations with "+read, testing.AllocsPerRun(1000, func() {
			if allowed, err := ann.Rights.MayReceive("q", topic); !allowed {
				t.Fatal("refused:", err)
			}
		}), 0)
	}
}

func TestADeclinedMessageWaitsForAnotherConsumer(t *testing.T) {
	t.Parallel()
	f := coretest.OpenWith(t, broker.Config{TopicQueues: access.TopicQueues{Exchange: "amq.topic"}})
	ann, other := connectAs(f, "ann", "", "", ".*"), f.Client()
	changeAccess(f, permitAnnTopics("", "^public"))
	other.Queue(topology.QueueDeclaration{Name: "q"})
	decline := func(body string) {
		t.Helper()
		ann.Sink.Await(t, "a delivery", func() bool { return len(ann.Sink.Mu.Deliveries) > 0 })
		ds := ann.Sink.Take()
		coretest.Want(t, "offered", ann.Described(ds), body)
		coretest.Want(t, "error", coretest.ErrorOf(ann.Rights.MayReceive("q", []byte("secret"))), nil)
		ann.Rights.Decline(&ds[0])
	}
	ann.MustConsume("q", queue.Consumer{Limit: 1})
	other.Send("q", "1", "2")
	decline("1")
	decline("2") // the first does not block it
	coretest.Want(t, "offered after all were declined", ann.Received(0), "")

	other.MustConsume("q", queue.Consumer{Limit: 1})
	coretest.Want(t, "a new consumer", other.Received(1), "1")
	coretest.Want(t, "offered while the other consumer is busy", ann.Received(0)+other.Received(0), "")
	other.Ack(1, false)
	coretest.Want(t, "the other consumer", other.Received(1), "2")

	other.Ch.Close()
	coretest.Want(t, "ready", other.Ready("q"), 1)
	changeAccess(f, permitAnnTopics("", ".*"))
	coretest.Want(t, "with new rights", ann.Received(1), "2+")
}
