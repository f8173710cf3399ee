package e2e_test

import (
	"fmt"
	"maps"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// inBothRoles runs a test with each broker as the upstream, with and without TLS. The downstream federates what is named "orders".
func (p brokerPair) inBothRoles(t *testing.T, kind string, test func(t *testing.T, up, down *brokertest.Client)) {
	for up, down := range map[*brokertest.Site]*brokertest.Site{p.millrace: p.rabbitMQ, p.rabbitMQ: p.millrace} {
		for _, transport := range []string{"plain", "tls"} {
			t.Run("from-"+up.Product+"-"+transport, func(t *testing.T) {
				vhost := addBridgeVHost(t, up, down)
				address, caFile := p.route(up, transport)
				federateFrom(t, down, vhost, kind, "orders", jsonObject{"uri": remoteURI("amqp091", address, vhost, caFile)})
				test(t, up.Connect(t, vhost), down.Connect(t, vhost))
			})
		}
	}
}

// wantOneHop checks the header that a federation link adds.
func wantOneHop(t *testing.T, m amqp.Delivery, key string, value any) {
	t.Helper()
	hops, _ := m.Headers["x-received-from"].([]any)
	if len(hops) != 1 {
		t.Fatalf("headers: %v", m.Headers)
	}
	hop, _ := hops[0].(amqp.Table)
	if uri, _ := hop["uri"].(string); hop[key] != value || !strings.Contains(uri, "127.0.0.1") || strings.Contains(uri, "guest:guest") {
		t.Errorf("x-received-from is %v; want %s = %v, and a URI without the password", hop, key, value)
	}
}

func (p brokerPair) testFederatedExchanges(t *testing.T) {
	const count, size = 2000, 16
	p.inBothRoles(t, "exchanges", func(t *testing.T, up, down *brokertest.Client) {
		up.Must(up.ExchangeDeclare("orders", "topic", true, false, false, false, nil))
		bindToTopic(down, "orders", "eu.*")
		awaitRoute(up, "orders", "eu.paris", down, "orders")
		fillNumbered(up, "orders", "us.boston", 1, 1)
		fillNumbered(up, "orders", "eu.rome", count, size)
		last := wantEachOnce(down, "orders", count, size)
		if last.Exchange != "orders" || last.RoutingKey != "eu.rome" {
			t.Errorf("arrived through %q with the key %q", last.Exchange, last.RoutingKey)
		}
		wantOneHop(t, last, "exchange", "orders")

		down.Bind("orders", "us.*", "orders", nil)
		awaitRoute(up, "orders", "us.boston", down, "orders")

		// Once the unbind has reached the upstream, it has no route for the key.
		down.Must(down.QueueUnbind("orders", "eu.*", "orders", nil))
		up.ConfirmMode()
		returns := up.NotifyReturn(make(chan amqp.Return, 1))
		brokertest.Eventually(t, "the removal of the binding upstream", func() bool {
			confirmation, err := up.PublishWithDeferredConfirm("orders", "eu.rome", true, false, amqp.Publishing{})
			up.Must(err)
			up.WantConfirmed(confirmation)
			return len(returns) > 0
		})
	})
}

func (p brokerPair) testFederatedQueues(t *testing.T) {
	const count, size = 2000, 16
	p.inBothRoles(t, "queues", func(t *testing.T, up, down *brokertest.Client) {
		up.Declare("orders", classicQueue)
		down.Declare("orders", classicQueue)
		fillNumbered(up, "", "orders", count, size)
		brokertest.LetRealTimePass(brokertest.Timeout / 10)
		if ready := up.Ready("orders"); ready != count {
			t.Errorf("%d of %d messages are left upstream, although the downstream queue has no consumer", ready, count)
		}
		last := wantEachOnce(down, "orders", count, size)
		wantOneHop(t, last, "queue", "orders")
		up.WantReady("orders", 0)
	})
}

// testRing federates one exchange around a ring. With 2 hops the count stops a message; with 10, only the brokers' names can.
func (p brokerPair) testRing(t *testing.T) {
	const rounds, perRound = 4, 250
	sites := []*brokertest.Site{p.millrace, brokertest.StartSite(t, nil), p.rabbitMQ}
	for _, hops := range []int{2, 10} {
		t.Run(fmt.Sprint(hops, "-hops"), func(t *testing.T) {
			vhost := addBridgeVHost(t, sites...)
			var clients []*brokertest.Client
			var consumers []*brokertest.Consumer
			for _, s := range sites {
				c := s.Connect(t, vhost)
				bindToTopic(c, "ring", "news")
				clients, consumers = append(clients, c), append(consumers, c.NewChannel().NewConsumer("ring", brokertest.ConsumerSpec{NoAck: true}))
			}
			for i, s := range sites {
				federateFrom(t, s, vhost, "exchanges", "ring", jsonObject{"uri": sites[(i+1)%len(sites)].URL(vhost), "max-hops": hops})
			}
			for i, c := range clients { // binding the probe's key last makes sure that "news" is bound all around
				c.Bind(c.Declare("probes", classicQueue), fmt.Sprint("probe.", i), "ring", nil)
				awaitRoute(clients[(i+2)%len(sites)], "ring", fmt.Sprint("probe.", i), c, "probes")
			}
			// Links keep order, so a message that went on circling would arrive in one of the next rounds.
			for round := range rounds {
				sent := map[string]bool{}
				for i, c := range clients {
					for n := range perRound {
						body := fmt.Sprintf("round %d, site %d, message %d", round, i, n)
						c.SendMessage("ring", "news", brokertest.Persistent(body))
						sent[body] = true
					}
				}
				for i, consumer := range consumers {
					for missing := maps.Clone(sent); len(missing) > 0; {
						body := string(consumer.Next().Body)
						if !missing[body] {
							t.Fatalf("site %d (%s) got %q again", i, sites[i].Product, body)
						}
						delete(missing, body)
					}
				}
			}
		})
	}
}
