package e2e_test

import (
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// faultyLink is a bridge that Millrace runs, with a proxy between it and RabbitMQ. Its queues have its name.
type faultyLink struct {
	name     string
	proxy    *brokertest.Proxy
	from, to *brokertest.Site
	isShovel bool
}

const faultyLinkBody = 200 // bytes

// testFaults runs all links at once, so that they share RabbitMQ's restarts. Before each fault, every proxy lets a part of the backlog
// pass and then stalls. So each fault hits every link with messages in flight, whatever the machine's speed.
func (p brokerPair) testFaults(t *testing.T) {
	vhost := addBridgeVHost(t, p.millrace, p.rabbitMQ)
	links := []faultyLink{p.startFaultyFederation(t, vhost)}
	for _, direction := range []string{"push", "pull"} {
		for _, protocol := range []string{"amqp091", "amqp10"} {
			for _, transport := range []string{"plain", "tls"} {
				links = append(links, p.startFaultyShovel(t, vhost, direction, protocol, transport))
			}
		}
	}
	killed := []*brokertest.Site{nil, p.millrace, nil, p.rabbitMQ, p.millrace, nil, p.rabbitMQ, nil} // nil only cuts the connections
	for _, victim := range killed {
		for _, l := range links {
			l.proxy.StallAfter(*bridgeMessages * faultyLinkBody / (len(killed) + 1))
		}
		for _, l := range links {
			brokertest.EventuallyWithin(t, 2*linkTimeout, "progress of "+l.name, l.proxy.Stalled)
		}
		if victim != nil {
			t.Log("kill -9 of", victim.Product)
			victim.Kill()
		} else {
			t.Log("cut of all connections")
		}
		for _, l := range links {
			l.proxy.Cut()
		}
		if victim != nil {
			victim.Start(t)
		}
	}
	for _, l := range links {
		l.proxy.Resume()
	}
	for _, l := range links {
		t.Run(l.name, func(t *testing.T) {
			duplicates, _ := wantFirstArrivals(l.to.Connect(t, vhost), l.name, *bridgeMessages, faultyLinkBody)
			if l.isShovel {
				awaitAllAcked(t, l.from, vhost, l.name)
			}
			t.Logf("%d messages through %d faults: none lost, in order, %d duplicates", *bridgeMessages, len(killed), duplicates)
		})
	}
}

// startFaultyShovel fills a queue, and starts a shovel from it whose proxy is stalled.
func (p brokerPair) startFaultyShovel(t *testing.T, vhost, direction, protocol, transport string) faultyLink {
	address, caFile := p.route(p.rabbitMQ, transport)
	l := faultyLink{name: direction + "-" + protocol + "-" + transport, proxy: brokertest.StartProxy(t, address), isShovel: true}
	l.proxy.StallAfter(0)
	source := shovelEnd{"amqp091", localURI(vhost), l.name}
	destination := shovelEnd{protocol, remoteURI(protocol, l.proxy.Address, vhost, caFile), l.name}
	l.from, l.to = p.millrace, p.rabbitMQ
	if direction == "pull" {
		source, destination, l.from, l.to = destination, source, l.to, l.from
	}
	from := l.from.Connect(t, vhost)
	fillNumbered(from, "", from.Declare(l.name, classicQueue), *bridgeMessages, faultyLinkBody)
	l.to.Connect(t, vhost).Declare(l.name, quorumQueue) // of RabbitMQ's queues, only these confirm after a sync
	p.millrace.SetParameter(t, "shovel", vhost, l.name, shovelBetween(source, destination))
	return l
}

// startFaultyFederation federates an exchange of RabbitMQ over TLS, stalls the link, and leaves a backlog in its queue upstream.
func (p brokerPair) startFaultyFederation(t *testing.T, vhost string) faultyLink {
	l := faultyLink{name: "federation-tls", proxy: brokertest.StartProxy(t, p.rabbitMQ.TLS), from: p.rabbitMQ, to: p.millrace}
	from, to := l.from.Connect(t, vhost), l.to.Connect(t, vhost)
	from.Must(from.ExchangeDeclare(l.name, "topic", true, false, false, false, nil))
	bindToTopic(to, l.name, "#")
	federateFrom(t, l.to, vhost, "exchanges", l.name, jsonObject{"uri": remoteURI("amqp091", l.proxy.Address, vhost, p.caFile)})
	awaitRoute(from, l.name, "key", to, l.name)
	var queues []struct{ Name string }
	from.Must(l.from.Request("GET", "/api/queues/"+vhost, nil, &queues))
	for _, q := range queues {
		awaitAllAcked(t, l.from, vhost, q.Name) // or a probe could return after a cut
	}
	l.proxy.StallAfter(0)
	fillNumbered(from, l.name, "key", *bridgeMessages, faultyLinkBody)
	return l
}

// testDeliveryLimit gives a shovel a quorum queue of RabbitMQ that drops a message at its second return, and a destination that
// accepts nothing for several reconnect delays.
func (p brokerPair) testDeliveryLimit(t *testing.T) {
	const count, size = 50, 16
	vhost := addBridgeVHost(t, p.millrace, p.rabbitMQ)
	from, to := p.rabbitMQ.Connect(t, vhost), p.millrace.Connect(t, vhost)
	var queues []string
	var repairs []func()
	for _, protocol := range []string{"amqp091", "amqp10"} {
		for _, fault := range []string{"down", "full", "unroutable"} {
			name := protocol + "-" + fault
			from.Declare(name, brokertest.QueueSpec{Durable: true, Args: amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": int32(1)}})
			fillNumbered(from, "", name, count, size)
			to.Declare(name, classicQueue)
			shovel := shovelBetween(shovelEnd{protocol, remoteURI(protocol, p.rabbitMQ.AMQP, vhost, ""), name}, shovelEnd{"amqp091", localURI(vhost), name})
			queues, repairs = append(queues, name), append(repairs, p.breakDestination(to, vhost, name, fault, shovel))
			p.millrace.SetParameter(t, "shovel", vhost, name, shovel)
		}
	}
	brokertest.LetRealTimePass(brokertest.Timeout)
	for i, name := range queues {
		if arrived := to.Ready(name); arrived > 0 {
			t.Errorf("%s: %d messages arrived during the fault", name, arrived)
		}
		repairs[i]()
	}
	for _, name := range queues {
		t.Run(name, func(t *testing.T) {
			wantEachOnce(p.millrace.Connect(t, vhost), name, count, size)
			awaitAllAcked(t, p.rabbitMQ, vhost, name)
		})
	}
}

// breakDestination changes a shovel, or Millrace, so that no message reaches the queue until repair is called.
func (p brokerPair) breakDestination(c *brokertest.Client, vhost, queue, fault string, shovel jsonObject) (repair func()) {
	switch fault {
	case "down":
		proxy := brokertest.StartProxy(c.T, p.millrace.AMQP)
		proxy.Refuse()
		shovel["dest-uri"] = remoteURI("amqp091", proxy.Address, vhost, "")
		return func() {
			if attempts := proxy.Accepted(); attempts < 3 {
				c.T.Errorf("%s: only %d attempts to connect", queue, attempts)
			}
			proxy.Resume()
		}
	case "full":
		policy := "/api/policies/" + vhost + "/" + queue
		p.millrace.Put(c.T, policy, jsonObject{"pattern": "^" + queue + "$", "definition": jsonObject{"max-length": 0, "overflow": "reject-publish"}})
		return func() { c.Must(p.millrace.Request("DELETE", policy, nil, nil)) }
	default:
		delete(shovel, "dest-queue")
		shovel["dest-exchange"], shovel["dest-exchange-key"] = "amq.direct", queue
		return func() { c.Bind(queue, queue, "amq.direct", nil) }
	}
}
