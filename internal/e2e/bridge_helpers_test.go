package e2e_test

import (
	"encoding/json"
	"fmt"
	"net/url"
	"strconv"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// linkTimeout is how long a test waits for a bridge to make progress. It covers the backoff after several failed attempts.
const linkTimeout = 2 * time.Minute

// jsonObject is a parameter, a policy or a part of one.
type jsonObject = map[string]any

var (
	classicQueue = brokertest.QueueSpec{Durable: true}
	quorumQueue  = brokertest.QueueSpec{Durable: true, Args: amqp.Table{"x-queue-type": "quorum"}}
)

// paddedNumber returns the body of message i: its number, with leading zeros up to size bytes.
func paddedNumber(i, size int) string { return fmt.Sprintf("%0*d", size, i) }

// fillNumbered publishes persistent messages with the numbers 0 to count-1, and waits until all are confirmed.
func fillNumbered(c *brokertest.Client, exchange, key string, count, size int) {
	c.T.Helper()
	const window = 1000
	ch := c.NewChannel()
	defer ch.Close()
	ch.ConfirmMode()
	var pending []*amqp.DeferredConfirmation
	for i := range count {
		confirmation, err := ch.PublishWithDeferredConfirm(exchange, key, false, false, brokertest.Persistent(paddedNumber(i, size)))
		ch.Must(err)
		if pending = append(pending, confirmation); len(pending) == window {
			ch.WantConfirmed(pending[0])
			pending = pending[1:]
		}
	}
	for _, confirmation := range pending {
		ch.WantConfirmed(confirmation)
	}
}

// wantFirstArrivals consumes the messages of fillNumbered. Each must be intact, and arrive for the first time right after its predecessor.
// It returns the number of duplicates that came before the last message, and that message.
func wantFirstArrivals(c *brokertest.Client, queue string, count, size int) (duplicates int, last amqp.Delivery) {
	c.T.Helper()
	ch := c.NewChannel()
	defer ch.Close()
	ch.Prefetch(1000)
	deliveries := ch.NewConsumer(queue, brokertest.ConsumerSpec{}).Deliveries
	timeout := time.NewTimer(linkTimeout)
	defer timeout.Stop()
	for next := 0; next < count; timeout.Reset(linkTimeout) {
		select {
		case last = <-deliveries:
		case <-timeout.C:
			c.T.Fatalf("queue %s: only %d of %d messages arrived", queue, next, count)
		}
		switch i, err := strconv.Atoi(string(last.Body)); {
		case err != nil || len(last.Body) != size || last.DeliveryMode != amqp.Persistent:
			c.T.Fatalf("queue %s: in place of message %d: %+v", queue, next, last)
		case i > next:
			c.T.Fatalf("queue %s: message %d arrived before message %d, which is late or lost", queue, i, next)
		case i < next:
			duplicates++
		default:
			next++
		}
		if last.DeliveryTag%100 == 0 || next == count {
			ch.Must(last.Ack(true))
		}
	}
	return duplicates, last
}

// wantEachOnce is wantFirstArrivals for a bridge that had no reason to repeat a message.
func wantEachOnce(c *brokertest.Client, queue string, count, size int) (last amqp.Delivery) {
	c.T.Helper()
	duplicates, last := wantFirstArrivals(c, queue, count, size)
	if duplicates += c.Ready(queue); duplicates > 0 {
		c.T.Errorf("queue %s: %d duplicates", queue, duplicates)
	}
	return last
}

// awaitAllAcked waits until a queue has neither ready nor unacked messages.
func awaitAllAcked(t *testing.T, s *brokertest.Site, vhost, queue string) {
	t.Helper()
	brokertest.EventuallyWithin(t, linkTimeout, "the acks of all messages in "+queue, func() bool {
		var q struct{ Messages *int }
		err := s.Request("GET", "/api/queues/"+url.PathEscape(vhost)+"/"+url.PathEscape(queue), nil, &q)
		return err == nil && q.Messages != nil && *q.Messages == 0
	})
}

// awaitRoute publishes probes until one reaches the queue at the other end of a bridge, and then removes all of them from it.
func awaitRoute(from *brokertest.Client, exchange, key string, to *brokertest.Client, queue string) {
	from.T.Helper()
	brokertest.EventuallyWithin(from.T, linkTimeout, "a route to "+queue, func() bool {
		from.Send(exchange, key, "probe")
		return to.Ready(queue) > 0
	})
	from.Send(exchange, key, "last probe")
	for body := ""; body != "last probe"; {
		probe := to.Fetch(queue)
		to.Must(probe.Ack(false))
		body = string(probe.Body)
	}
}

// addBridgeVHost creates a virtual host, named after the test, at each site. If the test fails, it logs the status of the links there.
func addBridgeVHost(t *testing.T, sites ...*brokertest.Site) (vhost string) {
	t.Helper()
	vhost = strings.ReplaceAll(t.Name(), "/", ".")
	for _, s := range sites {
		s.AddVHost(t, vhost)
		logLinksOnFailure(t, s, vhost)
	}
	return vhost
}

func logLinksOnFailure(t *testing.T, s *brokertest.Site, vhost string) {
	t.Cleanup(func() {
		if !t.Failed() {
			return
		}
		for _, list := range []string{"shovels", "federation-links"} {
			var status json.RawMessage
			err := s.Request("GET", "/api/"+list+"/"+url.PathEscape(vhost), nil, &status)
			t.Logf("%s of %s: %s, error: %v", list, s.Product, status, err)
		}
	})
}

// remoteURI returns the URI of a virtual host at an address. With the file of an authority, it is that of a TLS port.
func remoteURI(protocol, address, vhost, caFile string) string {
	uri, query := url.URL{Scheme: "amqp", User: url.UserPassword("guest", "guest"), Host: address}, []string{}
	if caFile != "" {
		uri.Scheme, query = "amqps", append(query, "cacertfile="+caFile)
	}
	if protocol == "amqp10" {
		query = append(query, "hostname=vhost:"+vhost)
	} else {
		uri.Path = "/" + vhost
	}
	uri.RawQuery = strings.Join(query, "&")
	return uri.String()
}

// localURI returns the URI of a virtual host of the broker that runs the bridge.
func localURI(vhost string) string { return "amqp:///" + url.PathEscape(vhost) }

// shovelEnd is the source or destination of a shovel. The queue must exist.
type shovelEnd struct{ protocol, uri, queue string }

// shovelBetween returns the parameter of a shovel that reconnects quickly.
func shovelBetween(source, destination shovelEnd) jsonObject {
	value := jsonObject{"reconnect-delay": 1}
	for side, end := range map[string]shovelEnd{"src-": source, "dest-": destination} {
		value[side+"protocol"], value[side+"uri"] = end.protocol, end.uri
		if end.protocol == "amqp10" {
			value[side+"address"] = "/queues/" + end.queue
		} else {
			value[side+"queue"], value[side+"predeclared"] = end.queue, true
		}
	}
	return value
}

// federateFrom makes a site federate the exchanges or queues of one name from an upstream.
func federateFrom(t *testing.T, s *brokertest.Site, vhost, kind, name string, upstream jsonObject) {
	t.Helper()
	upstream["reconnect-delay"] = 1
	s.SetParameter(t, "federation-upstream", vhost, name, upstream)
	s.Put(t, "/api/policies/"+url.PathEscape(vhost)+"/"+name, jsonObject{
		"pattern": "^" + name + "$", "apply-to": kind, "definition": jsonObject{"federation-upstream": name},
	})
}

// bindToTopic declares a durable topic exchange and a queue of the same name, and binds them.
func bindToTopic(c *brokertest.Client, name, key string) {
	c.T.Helper()
	c.Must(c.ExchangeDeclare(name, "topic", true, false, false, false, nil))
	c.Bind(c.Declare(name, classicQueue), key, name, nil)
}
