package shoveltest_test

import (
	"fmt"
	"reflect"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/server"
	"github.com/millrace-mq/millrace/tools"
)

func TestShovelWithoutConfirmsMovesMessagesInOrder(t *testing.T) {
	t.Parallel()
	near, far := newSite(t, server.Config{}), newSite(t, server.Config{})
	for i, c := range []struct {
		from, to *site
		settings object
	}{
		{far, near, object{"src-uri": far.uri("guest"), "ack-mode": "on-publish"}},
		{far, far, object{"src-uri": far.uri("guest"), "dest-uri": far.uri("guest"), "ack-mode": "no-ack"}},
	} {
		from, to := fmt.Sprint("from", i), fmt.Sprint("to", i)
		c.settings["src-queue"], c.settings["dest-queue"] = from, to
		c.from.fill(from, numbered(20)...)
		near.setShovel("guest", c.settings)
		near.awaitForwarded(20)
		c.to.take(to, numbered(20)...)
		near.API().Call(t, "DELETE", "/api/parameters/shovel/%2F/s", nil, nil)
		c.from.WantReady(from, 0)
	}
}

func TestShovelDeclaresOnlyWhatIsMissing(t *testing.T) {
	t.Parallel()
	s := newSite(t, server.Config{})
	s.setShovel("guest", object{"src-predeclared": true, "dest-queue-args": object{"x-queue-type": "quorum"}})
	s.awaitCause("no queue 'from'")
	s.Declare("from", brokertest.QueueSpec{Durable: true, Args: amqp.Table{"x-max-priority": 3}})
	s.setShovel("guest", object{"src-queue-args": object{"x-max-length": 1}})
	s.awaitRunning()
	var to struct {
		Type    string
		Durable bool
	}
	s.API().Call(t, "GET", "/api/queues/%2F/to", nil, &to)
	if to.Type != "quorum" || !to.Durable {
		t.Errorf("the destination is %+v", to)
	}
}

func TestShovelBetweenExchanges(t *testing.T) {
	t.Parallel()
	s := newSite(t, server.Config{DefaultQueueType: "quorum"})
	s.fill("to")
	s.Bind("to", "a.b", "amq.direct", nil)
	settings := object{"src-queue": nil, "src-exchange": "amq.topic", "src-exchange-key": "a.*", "dest-queue": nil, "dest-exchange": "amq.direct"}
	s.setShovel("guest", settings)
	s.awaitRunning()
	s.publish("amq.topic", "other", "not bound")
	s.publish("amq.topic", "a.b", "keeps its key")
	s.publish("amq.topic", "a.c", "waits for a binding")
	s.take("to", "keeps its key")
	s.awaitCause("reached no queue")
	s.Bind("to", "a.c", "amq.direct", nil)
	s.take("to", "waits for a binding")

	settings["dest-exchange-key"] = "a.b"
	s.setShovel("guest", settings)
	s.awaitRunning()
	s.publish("amq.topic", "a.d", "gets another key")
	s.take("to", "gets another key")
}

func TestACauseDoesNotQuoteAnErasedMessage(t *testing.T) {
	t.Parallel()
	data := t.TempDir()
	s := newSite(t, server.Config{Data: data, LogTool: tools.Reader(data, "test", tools.Offline{})})
	s.setShovel("guest", object{"src-queue": nil, "src-exchange": "amq.topic", "src-exchange-key": "#", "dest-queue": nil, "dest-exchange": "amq.direct"})
	s.awaitRunning()
	s.publish("amq.topic", "ann", "harmless", "secret") // the first keeps the link stalled
	s.awaitCause(`routing key "ann"`)
	s.API().Call(t, "POST", "/api/erase", object{"text": "secret", "dry_run": false}, nil)
	s.awaitCause("routing key (forgotten)")
}

func TestAShovelDropsTheErasedMessagesThatItHolds(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		source   amqp.Table
		settings object
	}{
		"queue":  {nil, object{}},
		"no-ack": {nil, object{"ack-mode": "no-ack"}},
		"stream": {amqp.Table{"x-queue-type": "stream"}, object{"src-consumer-args": object{"x-stream-offset": "first"}}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			data := t.TempDir()
			near, far := newSite(t, server.Config{Data: data, LogTool: tools.Reader(data, "test", tools.Offline{})}), newSite(t, server.Config{})
			near.Declare("from", brokertest.QueueSpec{Durable: true, Args: c.source})
			far.addUser("link", "")
			c.settings["dest-uri"] = far.uri("link")
			near.setShovel("guest", c.settings)
			near.awaitRunning()
			far.API().Call(t, "DELETE", "/api/users/link", nil, nil)
			near.awaitCause("destination")
			near.publish("", "from", "secret", "before", "secret", "after")
			near.awaitThat("held messages", func(b shown) bool { return b.Pending == 4 })
			near.API().Call(t, "POST", "/api/erase", object{"text": "secret", "dry_run": false}, nil)
			far.addUser("link", "")
			near.awaitThat("no held message", func(b shown) bool { return b.Pending == 0 })
			far.take("to", "before", "after")
			far.WantReady("to", 0)
		})
	}
}

func TestShovelAddsHeadersAndOverwritesProperties(t *testing.T) {
	t.Parallel()
	near, far := newSite(t, server.Config{}), newSite(t, server.Config{})
	near.API().Call(t, "PUT", "/api/cluster-name", object{"name": "near"}, nil)
	near.fill("from")
	near.SendConfirmed("", "from", amqp.Publishing{
		Body: []byte("m"), AppId: "old", MessageId: "kept", Headers: amqp.Table{"mine": "kept", "x-shovelled": []any{amqp.Table{"shovel-name": "earlier"}}},
	})
	began := time.Now().Unix()
	near.setShovel("guest", object{
		"dest-uri": far.uri("guest"), "dest-add-forward-headers": true, "dest-add-timestamp-header": true,
		"dest-publish-properties": object{"app_id": "new", "delivery_mode": 2, "priority": 4, "timestamp": 1234, "user_id": "guest"},
	})
	near.awaitForwarded(1)
	m := far.Fetch("to")
	if m.AppId != "new" || m.MessageId != "kept" || m.DeliveryMode != 2 || m.Priority != 4 || m.Timestamp.Unix() != 1234 || m.UserId != "guest" {
		t.Errorf("properties: %+v", m)
	}
	if at, _ := m.Headers["x-shovelled-timestamp"].(int64); at < began || at > time.Now().Unix() {
		t.Errorf("x-shovelled-timestamp is %v", m.Headers["x-shovelled-timestamp"])
	}
	delete(m.Headers, "x-shovelled-timestamp")
	want := amqp.Table{"mine": "kept", "x-shovelled": []any{
		amqp.Table{
			"shovelled-by": "near", "shovel-type": "dynamic", "shovel-name": "s", "shovel-vhost": "/",
			"src-uri": "amqp://", "src-queue": "from", "dest-uri": "amqp://" + far.AMQP, "dest-queue": "to",
		},
		amqp.Table{"shovel-name": "earlier"},
	}}
	if !reflect.DeepEqual(m.Headers, want) {
		t.Errorf("headers:\n got %v\nwant %v", m.Headers, want)
	}
}

func TestShovelKeepsAUserIDOnlyIfItsOwnerMayClaimIt(t *testing.T) {
	t.Parallel()
	s := newSite(t, server.Config{})
	s.addUser("maker", "policymaker")
	s.addUser("actor", "policymaker,impersonator")
	for owner, want := range map[string]string{"guest": "guest", "actor": "guest", "maker": ""} {
		s.fill(owner)
		s.SendConfirmed("", owner, amqp.Publishing{UserId: "guest"})
		s.setShovel(owner, object{"src-queue": owner})
		s.awaitForwarded(1)
		if got := s.Fetch("to").UserId; got != want {
			t.Errorf("a shovel of %s gives user_id %q, want %q", owner, got, want)
		}
	}
}

func TestADestinationDeduplicatesWhatComesFromAStreamOfAnotherVHost(t *testing.T) {
	t.Parallel()
	near, far := newSite(t, server.Config{}), newSite(t, server.Config{})
	near.API().Call(t, "PUT", "/api/vhosts/other", nil, nil)
	near.API().Call(t, "PUT", "/api/permissions/other/guest", object{"configure": ".*", "write": ".*", "read": ".*"}, nil)
	other := &site{Server: near.Server, t: t, Client: (&brokertest.Broker{URL: near.uri("guest") + "/other"}).Connect(t)}
	other.ConfirmMode()
	for i, c := range []struct {
		to   *site
		uri  string
		want []string
	}{
		{far, far.uri("guest"), []string{"a", "b"}},
		{other, "amqp:///other", []string{"a", "b"}},
		{near, "amqp://", []string{"a", "a", "b"}},
	} {
		from, to := fmt.Sprint("from", i), fmt.Sprint("to", i)
		near.Declare(from, brokertest.QueueSpec{Durable: true, Args: amqp.Table{"x-queue-type": "stream"}})
		c.to.fill("copies")
		for _, id := range []string{"a", "a", "b"} {
			m := amqp.Publishing{MessageId: id, Body: []byte(id)}
			if c.to != near {
				m.Headers = amqp.Table{"CC": []any{"copies"}}
			}
			near.SendConfirmed("", from, m)
		}
		near.setShovel("guest", object{
			"src-queue": from, "src-consumer-args": object{"x-stream-offset": "first"},
			"dest-uri": c.uri, "dest-queue": to, "dest-queue-args": object{"x-deduplicate-ids": "1h"},
		})
		near.awaitForwarded(3)
		c.to.take(to, c.want...)
		c.to.WantReady("copies", 0)
		near.API().Call(t, "DELETE", "/api/parameters/shovel/%2F/s", nil, nil)
	}
}

func TestShovelDeletesItself(t *testing.T) {
	t.Parallel()
	s := newSite(t, server.Config{})
	s.fill("from", numbered(5)...)
	s.fill("to")
	for _, c := range []struct {
		after any
		moved int
	}{{0, 0}, {2, 2}, {"queue-length", 5}, {"queue-length", 5}} {
		s.setShovel("guest", object{"src-delete-after": c.after})
		s.awaitGone()
		s.WantReady("to", c.moved)
		s.WantReady("from", 5-c.moved)
	}
	s.take("to", numbered(5)...)
}

func TestShovelKeepsItsCountAcrossARestart(t *testing.T) {
	t.Parallel()
	for _, after := range []any{5, "queue-length"} {
		s := newSite(t, server.Config{})
		s.fill("from", numbered(5)...)
		s.fill("to")
		s.API().Call(t, "PUT", "/api/policies/%2F/full", object{"pattern": "^to$", "definition": object{"max-length": 3, "overflow": "reject-publish"}}, nil)
		s.setShovel("guest", object{"src-delete-after": after})
		s.awaitForwarded(3)
		s.fill("from", "later", "later", "later")
		s = s.restart()
		s.API().Call(t, "DELETE", "/api/policies/%2F/full", nil, nil)
		s.awaitGone()
		s.WantReady("to", 5)
		s.WantReady("from", 3)
	}
}

func TestShovelGoesOnInAStream(t *testing.T) {
	t.Parallel()
	for name, arguments := range map[string]any{"from the first": object{"x-stream-offset": "first"}, "from the next": nil} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, server.Config{})
			_, err := s.QueueDeclare("from", true, false, false, false, amqp.Table{"x-queue-type": "stream"})
			s.Must(err)
			s.publish("", "from", "before")
			s.setShovel("guest", object{"src-consumer-args": arguments})
			s.awaitRunning()
			if arguments != nil {
				s.take("to", "before")
			}
			s.publish("", "from", "one")
			s.take("to", "one")
			s.WantReady("to", 0) // so that the broker has read the acknowledgement
			s = s.restart()
			s.publish("", "from", "two")
			s.take("to", "two")
		})
	}
}

func TestAReplayingShovelKeepsItsPlace(t *testing.T) {
	t.Parallel()
	for _, mode := range []string{"on-confirm", "no-ack"} {
		t.Run(mode, func(t *testing.T) {
			s := newSite(t, server.Config{})
			s.fill("from", "past")
			s.fill("to")
			settings := object{"src-consumer-args": object{"x-replay-from": "1h"}, "ack-mode": mode}
			s.setShovel("guest", settings)
			s.take("to", "past")
			s.publish("", "from", "live")
			s.take("to", "live")
			s.awaitForwarded(2)

			settings["src-prefetch-count"] = 7 // it reconnects
			s.setShovel("guest", settings)
			s.publish("", "from", "changed")
			s.take("to", "changed")
			s.awaitRunning()
			s.WantReady("to", 0) // so that the broker has read the acknowledgement

			s = s.restart()
			s.publish("", "from", "restarted")
			s.take("to", "restarted")
			s.WantReady("from", 4)

			s.fill("other")
			settings["dest-queue"] = "other"
			s.setShovel("guest", settings)
			s.take("other", "past", "live", "changed", "restarted")
		})
	}
}

func TestAReplayingShovelThatIsInterruptedCopiesEachMessageOnce(t *testing.T) {
	t.Parallel()
	s, bodies := newSite(t, server.Config{}), numbered(3000)
	s.fill("from", bodies...)
	s.Declare("to", brokertest.QueueSpec{Durable: true})
	for prefetch := 10; prefetch < 15; prefetch++ {
		before := s.Ready("to")
		s.setShovel("guest", object{"src-consumer-args": object{"x-replay-from": "first"}, "src-prefetch-count": prefetch})
		brokertest.Eventually(t, "progress", func() bool { return s.Ready("to") >= min(before+1, len(bodies)) })
	}
	s = s.restart()
	s.publish("", "from", "last")
	s.take("to", append(bodies, "last")...)
}

func TestAReplayIsNotTheQueuesOwnTraffic(t *testing.T) {
	t.Parallel()
	s := newSite(t, server.Config{})
	s.fill("from", numbered(3)...)
	copies, err := s.Consume("from", "", false, false, false, false, amqp.Table{"x-replay-from": "first"})
	s.Must(err)
	s.Must((<-copies).Ack(false))
	s.Must((<-copies).Reject(false))
	s.Must(s.Fetch("from").Ack(false))
	s.WantReady("from", 2)
	var shown struct {
		Consumers int
		Stats     struct{ Ack, Deliver, Get int } `json:"message_stats"`
	}
	s.API().Call(t, "GET", "/api/queues/%2F/from", nil, &shown)
	if n := shown.Stats; shown.Consumers != 0 || n.Ack != 1 || n.Deliver != 0 || n.Get != 1 {
		t.Errorf("the queue shows %+v, want only the get and its ack", shown)
	}
}

func TestShovelReadsAReplacedStreamFromItsStart(t *testing.T) {
	t.Parallel()
	s := newSite(t, server.Config{})
	s.addUser("maker", "policymaker")
	makeStream := func(bodies ...string) {
		_, err := s.QueueDeclare("from", true, false, false, false, amqp.Table{"x-queue-type": "stream"})
		s.Must(err)
		s.publish("", "from", bodies...)
	}
	makeStream("a", "b", "c")
	s.setShovel("maker", object{"src-consumer-args": object{"x-stream-offset": 1}, "src-prefetch-count": 1})
	forwarded := 2
	s.awaitForwarded(forwarded)
	s.take("to", "b", "c")
	for _, bodies := range [][]string{{"longer", "than", "the", "first"}, {"shorter"}, {"as long"}} {
		s.API().Call(t, "PUT", "/api/users/maker", object{"password": "maker", "tags": ""}, nil)
		s.awaitCause("policymaker")
		s.API().Call(t, "DELETE", "/api/queues/%2F/from", nil, nil)
		makeStream(bodies...)
		s.addUser("maker", "policymaker")
		s.take("to", bodies...)
		forwarded += len(bodies)
		s.awaitForwarded(forwarded)
	}
	s = s.restart()
	s.publish("", "from", "in the same stream")
	s.take("to", "in the same stream")
}

func TestShovelDeclaresDeletedQueuesAgain(t *testing.T) {
	t.Parallel()
	s := newSite(t, server.Config{})
	s.setShovel("guest", nil)
	s.awaitRunning()
	s.API().Call(t, "DELETE", "/api/queues/%2F/to", nil, nil)
	s.fill("from", numbered(50)...)
	s.awaitForwarded(50)
	s.take("to", numbered(50)...)

	s.API().Call(t, "DELETE", "/api/queues/%2F/from", nil, nil)
	s.fill("from", "in the new source")
	s.take("to", "in the new source")
}

func TestACleanStopDoublesNothing(t *testing.T) {
	t.Parallel()
	const messages = 3000
	near, far := newSite(t, server.Config{}), newSite(t, server.Config{})
	near.fill("from", numbered(messages)...)
	far.fill("to")
	// The ends of AMQP 1.0 number no messages, so only the stop keeps them from being sent again.
	near.setShovel("guest", object{
		"src-prefetch-count": 20, "dest-uri": far.uri("guest"), "dest-protocol": "amqp10", "dest-queue": nil, "dest-address": "/queues/to",
	})
	near.awaitThat("the first messages", func(b shown) bool { return b.Forwarded > 0 })
	near = near.restart()
	near.fill("from", "last")
	far.NewConsumer("to", brokertest.ConsumerSpec{}).WantBodies(append(numbered(messages), "last")...)
}
