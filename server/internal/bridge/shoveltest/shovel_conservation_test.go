package shoveltest_test

import (
	"fmt"
	"maps"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/server"
)

// eachWay calls f for each pair of protocols, and without acks. between returns the settings of such a shovel.
func eachWay(f func(name string, between func(fromURI, from, toURI, to string) object)) {
	for _, way := range [][3]string{
		{"amqp091", "amqp091", "on-confirm"},
		{"amqp091", "amqp10", "on-confirm"},
		{"amqp10", "amqp091", "on-confirm"},
		{"amqp10", "amqp10", "on-confirm"},
		{"amqp091", "amqp091", "no-ack"},
		{"amqp091", "amqp10", "no-ack"},
		{"amqp091", "amqp091", "on-publish"},
	} {
		f(strings.Join(way[:], "-"), func(fromURI, from, toURI, to string) object {
			settings := object{"src-uri": fromURI, "src-queue": from, "dest-uri": toURI, "dest-queue": to, "ack-mode": way[2]}
			for i, side := range []string{"src-", "dest-"} {
				if way[i] == "amqp10" {
					maps.Copy(settings, object{side + "protocol": way[i], side + "address": fmt.Sprint("/queues/", settings[side+"queue"]), side + "queue": nil})
				}
			}
			return settings
		})
	}
}

func scheduled(body, header string, value int64) amqp.Publishing {
	m := brokertest.Persistent(body)
	m.Headers = amqp.Table{header: value}
	return m
}

func reminder() amqp.Publishing {
	return scheduled("reminder", "x-opt-delivery-delay", time.Hour.Milliseconds())
}

func (s *site) release(queue string) {
	s.t.Helper()
	s.API().Call(s.t, "POST", "/api/queues/%2F/"+queue+"/waiting/release", object{"all": true}, nil)
}

// awaitOwnQueues waits until there are n queues that the broker has named.
func (s *site) awaitOwnQueues(n int) (names []string) {
	s.t.Helper()
	brokertest.Eventually(s.t, fmt.Sprint(n, " queues of shovels"), func() bool {
		var queues []struct{ Name string }
		s.API().Call(s.t, "GET", "/api/queues", nil, &queues)
		names = nil
		for _, q := range queues {
			if strings.HasPrefix(q.Name, "amq.") {
				names = append(names, q.Name)
			}
		}
		return len(names) == n
	})
	return names
}

func TestShovelledMessageDoesNotWaitAgain(t *testing.T) {
	t.Parallel()
	near, far := newSite(t, server.Config{Transactions: server.Transactions{IgnoreHeaders: true}}), newSite(t, server.Config{})
	far.API().Call(t, "PUT", "/api/vhosts/%2F", object{"ignore_transaction_id": false}, nil)
	eachWay(func(q string, between func(_, _, _, _ string) object) {
		near.fill(q)
		far.fill(q)
		near.SendConfirmed("", q, amqp.Publishing{Body: []byte("traced"), Headers: amqp.Table{"x-transaction-id": "1", "x-transaction-check": "c"}})
		near.SendConfirmed("", q, reminder())
		near.SendConfirmed("", q, scheduled("timed", "x-opt-delivery-time", time.Now().Add(2*time.Hour).UnixMilli()))
		near.release(q)
		near.setShovel("guest", between("amqp://", q, far.uri("guest"), q))
		far.take(q, "traced", "reminder", "timed")
	})
}

func TestShovelMayDelayByItsOwnSettings(t *testing.T) {
	t.Parallel()
	s := newSite(t, server.Config{})
	s.fill("from", "later")
	s.fill("to")
	s.setShovel("guest", object{
		"dest-protocol": "amqp10", "dest-queue": nil, "dest-address": "/queues/to", "dest-message-annotations": object{"x-opt-delivery-delay": 3_600_000},
	})
	s.API().AwaitText(t, "/api/queues/%2F/to/waiting", "later")
}

func TestMessageThatIsShovelledBackIsNoDuplicate(t *testing.T) {
	t.Parallel()
	home, away := newSite(t, server.Config{}), newSite(t, server.Config{})
	home.API().Call(t, "PUT", "/api/vhosts/%2F", object{"ignore_sequence": false}, nil)
	eachWay(func(q string, between func(_, _, _, _ string) object) {
		for _, s := range []*site{home, away} {
			s.Declare(q, brokertest.QueueSpec{Durable: true, Args: amqp.Table{"x-deduplicate-ids": "1d", "x-message-deduplication": true, "x-cache-size": 9}})
		}
		home.SendConfirmed("", q, amqp.Publishing{MessageId: "1", Headers: amqp.Table{"x-deduplication-header": "1", "x-producer": "p", "x-sequence": 1}})
		for range 2 {
			home.setShovel("guest", between("amqp://", q, away.uri("guest"), q))
			home.awaitForwarded(1)
			away.WantReady(q, 1)
			home.setShovel("guest", between(away.uri("guest"), q, "amqp://", q))
			home.awaitForwarded(1)
			home.WantReady(q, 1)
		}
	})
}

func TestShovelFromAnExchangeKeepsScheduledMessages(t *testing.T) {
	t.Parallel()
	near, far := newSite(t, server.Config{}), newSite(t, server.Config{})
	for _, settings := range []object{
		{"src-exchange": "amq.direct", "src-exchange-key": "k"}, {"src-protocol": "amqp10", "src-address": "/exchanges/amq.direct/k"},
	} {
		for uri, source := range map[string]**site{"amqp://": &near, far.uri("guest"): &far} {
			settings["src-queue"], settings["src-uri"] = nil, uri
			near.setShovel("guest", settings)
			near.awaitRunning()
			(*source).SendConfirmed("amq.direct", "k", reminder())
			near = near.restart()
			near.awaitRunning()
			(*source).release((*source).awaitOwnQueues(1)[0])
			near.take("to", "reminder")
			var exported object
			(*source).API().Call(t, "GET", "/api/definitions", nil, &exported)
			if strings.Contains(fmt.Sprint(exported), "amq.gen") {
				t.Errorf("the shovel's queue is exported: %v", exported)
			}
			near.API().Call(t, "DELETE", "/api/parameters/shovel/%2F/s", nil, nil)
			(*source).awaitOwnQueues(0)
		}
	}
}

func TestQueueOfAShovelFollowsItsSettingsAndOutlastsNoOwner(t *testing.T) {
	t.Parallel()
	s := newSite(t, server.Config{})
	s.addUser("ann", "policymaker")
	from := func(key string) {
		s.setShovel("ann", object{"src-queue": nil, "src-exchange": "amq.direct", "src-exchange-key": key})
		s.awaitRunning()
	}
	from("old")
	s.SendConfirmed("amq.direct", "old", reminder())
	from("new")
	s.publish("amq.direct", "old", "unbound")
	s.publish("amq.direct", "new", "bound")
	s.take("to", "bound")
	s.release(s.awaitOwnQueues(1)[0])
	s.take("to", "reminder")
	s.setShovel("ann", object{})
	s.awaitOwnQueues(0)

	from("new")
	s.API().Call(t, "DELETE", "/api/users/ann", nil, nil)
	s = s.restart()
	s.API().Call(t, "DELETE", "/api/parameters/shovel/%2F/s", nil, nil)
	s.awaitOwnQueues(0)
}

func fromExchange(address string) object {
	return object{"src-uri": "amqp://guest:guest@" + address, "src-queue": nil, "src-exchange": "amq.fanout"}
}

func TestQueueIsRemovedOnceAFormerSourceIsReachable(t *testing.T) {
	t.Parallel()
	near, far := newSite(t, server.Config{}), newSite(t, server.Config{})
	for _, leave := range []func(){
		func() { near.API().Call(t, "DELETE", "/api/parameters/shovel/%2F/s", nil, nil) },
		func() { near.setShovel("guest", fromExchange(near.AMQP)) },
	} {
		proxy := brokertest.StartProxy(t, far.AMQP)
		near.setShovel("guest", fromExchange(proxy.Address))
		near.awaitRunning()
		proxy.Redirect("")
		before := proxy.Accepted()
		leave()
		brokertest.Eventually(t, "failed cleanups", func() bool { return proxy.Accepted() > before+1 })
		proxy.Redirect(far.AMQP)
		far.awaitOwnQueues(0)
	}
}

// cutOff runs a shovel from an exchange of far, and then makes far unreachable.
func (s *site) cutOff(far *site) *brokertest.Proxy {
	proxy := brokertest.StartProxy(s.t, far.AMQP)
	s.setShovel("guest", fromExchange(proxy.Address))
	s.awaitRunning()
	proxy.Redirect("")
	proxy.Cut()
	name := far.awaitOwnQueues(1)[0]
	brokertest.Eventually(s.t, "no consumer", func() bool {
		q, err := far.QueueDeclarePassive(name, true, false, false, false, nil)
		return err == nil && q.Consumers == 0
	})
	return proxy
}

func TestCleanupOutlastsARestart(t *testing.T) {
	t.Parallel()
	near, far := newSite(t, server.Config{}), newSite(t, server.Config{})
	for _, leave := range []func(){
		func() { near.API().Call(t, "DELETE", "/api/parameters/shovel/%2F/s", nil, nil) },
		func() { near.setShovel("guest", object{}); near.awaitRunning() },
	} {
		proxy := near.cutOff(far)
		leave()
		near = near.restart()
		proxy.Redirect(far.AMQP)
		far.awaitOwnQueues(0)
	}
}

func TestShovelThatIsMadeAgainEndsItsResumedCleanup(t *testing.T) {
	t.Parallel()
	near, far := newSite(t, server.Config{}), newSite(t, server.Config{})
	proxy := near.cutOff(far)
	far.publish("amq.fanout", "", "kept")
	near.API().Call(t, "DELETE", "/api/parameters/shovel/%2F/s", nil, nil)
	near = near.restart()
	near.setShovel("guest", fromExchange(proxy.Address))
	near = near.restart()
	proxy.Redirect(far.AMQP)
	near.take("to", "kept")
}

func TestShovelMissesNothingWhenItsSourceGetsAnotherAddress(t *testing.T) {
	t.Parallel()
	near, far := newSite(t, server.Config{}), newSite(t, server.Config{})
	near.setShovel("guest", fromExchange(far.AMQP))
	near.awaitRunning()
	proxy := brokertest.StartProxy(t, far.AMQP)
	proxy.Refuse()
	near.setShovel("guest", fromExchange(proxy.Address))
	near.awaitCause(proxy.Address)
	far.publish("amq.fanout", "", "meanwhile")
	proxy.Resume()
	near.take("to", "meanwhile")
}

func TestStartDeletesTheLocalQueueOfADeletedShovel(t *testing.T) {
	t.Parallel()
	near, far := newSite(t, server.Config{}), newSite(t, server.Config{})
	local, proxy := fromExchange(""), brokertest.StartProxy(t, far.AMQP)
	local["src-uri"] = "amqp://"
	near.setShovel("guest", local)
	near.awaitRunning()
	near.SendConfirmed("amq.fanout", "", reminder()) // keeps the local queue
	near.setShovel("guest", fromExchange(proxy.Address))
	near.awaitRunning()
	proxy.Refuse() // keeps the cleanup from ending
	near.API().Call(t, "DELETE", "/api/parameters/shovel/%2F/s", nil, nil)
	near.awaitOwnQueues(1)
	near.restart().awaitOwnQueues(0)
}

func TestShovelDoublesNothingInAHostThatIgnoresSequences(t *testing.T) {
	t.Parallel()
	near, far := newSite(t, server.Config{}), newSite(t, server.Config{})
	far.API().Call(t, "PUT", "/api/vhosts/%2F", object{"ignore_sequence": true}, nil)
	near.fill("from", "once")
	far.fill("to")
	far.API().Call(t, "PUT", "/api/policies/%2F/full", object{"pattern": "^to$", "definition": object{"max-length": 0, "overflow": "reject-publish"}}, nil)
	proxy := brokertest.StartProxy(t, near.AMQP)
	far.setShovel("guest", object{"src-uri": "amqp://guest:guest@" + proxy.Address})
	far.awaitCause("refused")
	proxy.StallAfter(0) // the source never gets the ack
	far.API().Call(t, "DELETE", "/api/policies/%2F/full", nil, nil)
	far.take("to", "once")
	proxy.Cut()
	proxy.Resume()
	near.WantReady("from", 0)
	near.publish("", "from", "next")
	far.take("to", "next")
}
