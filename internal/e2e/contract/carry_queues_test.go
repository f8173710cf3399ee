package contract

import (
	"slices"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

type settings = map[string]any

// The topics of parcels.
const (
	usualTopic = "usual"
	oddTopic   = "odd"
)

// addUser gives the cell a user at a broker, whose name and password are the name of the virtual host.
func (c *crossing) addUser(s *brokertest.Site) {
	s.Put(c.t, "/api/users/"+c.vhost, settings{"password": c.vhost, "tags": "policymaker"})
	s.Put(c.t, "/api/permissions/"+c.vhost+"/"+c.vhost, settings{"configure": ".*", "write": ".*", "read": ".*"})
}

// uri logs in as that user.
func (c *crossing) uri(address string) string {
	return "amqp://" + c.vhost + ":" + c.vhost + "@" + address + "/" + c.vhost
}

// betweenQueues returns the parts of a carrier that only need its ends: a queue "from" of a type, and a queue "to". Each is bound to a
// topic exchange of its name.
func (c *crossing) betweenQueues(sourceType string) carrier {
	source, destination := c.from.Connect(c.t, c.vhost), c.to.Connect(c.t, c.vhost)
	declare := func(s *brokertest.Site, at *brokertest.Client, name, kind string) {
		c.addUser(s)
		at.Must(at.ExchangeDeclare(name, "topic", true, false, false, false, nil))
		arguments := amqp.Table{"x-queue-type": kind}
		if kind == "stream" {
			arguments["x-stream-max-segment-size-bytes"] = streamSegment
		}
		at.Declare(name, brokertest.QueueSpec{Durable: true, Args: arguments})
		at.Bind(name, usualTopic, name, nil)
		at.Bind(name, oddTopic, name, nil)
		at.ConfirmMode()
	}
	declare(c.from, source, "from", sourceType)
	declare(c.to, destination, "to", "classic")
	until := func(path string, value settings) (undo func()) {
		c.to.Put(c.t, path, value)
		return func() { destination.Must(c.to.Request("DELETE", path, nil, nil)) }
	}
	return carrier{
		put:     func(parcels ...parcel) { publishParcels(source, "from", parcels) },
		arrived: func() []string { return bodiesIn(destination.Chan, "to", true) },
		fill: func() func() {
			return until("/api/operator-policies/"+c.vhost+"/full", settings{
				"pattern": "^to$", "apply-to": "queues", "definition": settings{"max-length": 5, "overflow": "reject-publish"},
			})
		},
		forbid: func() func() {
			return until("/api/topic-permissions/"+c.vhost+"/"+c.vhost, settings{"exchange": "to", "write": usualTopic, "read": ".*"})
		},
		unbind: func() func() {
			destination.Must(destination.QueueUnbind("to", oddTopic, "to", nil))
			return func() { destination.Bind("to", oddTopic, "to", nil) }
		},
		trouble: c.bridgeTrouble, setAside: c.setAsideAtHome, retry: c.retryAtHome,
	}
}

func publishParcels(source *brokertest.Client, exchange string, parcels []parcel) {
	var confirms []*amqp.DeferredConfirmation
	for _, p := range parcels {
		m, topic := p.properties, usualTopic
		if m.Body, m.DeliveryMode = []byte(p.body()), amqp.Persistent; p.odd {
			topic = oddTopic
		}
		confirm, err := source.PublishWithDeferredConfirm(exchange, topic, false, false, m)
		source.Must(err)
		confirms = append(confirms, confirm)
	}
	for _, confirm := range confirms {
		source.WantConfirmed(confirm)
	}
}

// bodiesIn gets all ready messages of a queue.
func bodiesIn(ch *brokertest.Chan, queue string, ack bool) (bodies []string) {
	for {
		m, found, err := ch.Get(queue, ack)
		ch.Must(err)
		if !found {
			return bodies
		}
		bodies = append(bodies, string(m.Body))
	}
}

// bridgeStatus returns the status of the cell's bridge.
func (c *crossing) bridgeStatus() (status api.Bridge) {
	var all []api.Bridge
	if err := c.home.Request("GET", "/api/bridges/"+c.vhost, nil, &all); err != nil {
		c.t.Error(err)
	}
	return append(all, status)[0]
}

func (c *crossing) bridgeTrouble() string { return c.bridgeStatus().Cause }

func (c *crossing) awaitBridge() {
	c.await("a running bridge", func() bool { return c.bridgeStatus().State == "running" })
}

func (c *crossing) finding(kind string) api.Finding { return c.findingAt(c.home, kind) }

// findingAt returns what 'attention' says of one kind about the cell.
func (c *crossing) findingAt(s *brokertest.Site, kind string) (f api.Finding) {
	var all []api.Finding
	if err := s.Request("GET", "/api/attention", nil, &all); err != nil {
		c.t.Fatal(err)
	}
	if i := slices.IndexFunc(all, func(f api.Finding) bool { return f.Kind == kind && f.VHost == c.vhost }); i >= 0 {
		return all[i]
	}
	return f
}

// setAsideAtHome finds the messages as an operator does.
func (c *crossing) setAsideAtHome() []string {
	queue := c.finding("set-aside").Queue
	if queue == "" {
		return nil
	}
	client := c.home.Connect(c.t, c.vhost)
	defer client.Disconnect()
	defer client.Close() // its answer follows the requeue
	return bodiesIn(client.Chan, queue, false)
}

func (c *crossing) retryAtHome() {
	out := c.home.Millrace.Operate(c.t, "queue", "retry", c.finding("set-aside").Queue, "--vhost", c.vhost, "--yes")
	c.t.Log(strings.TrimSpace(out))
}
