package main_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/mqtttest"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
)

// printLine adds a formatted line to a description or to a list of released names.
type printLine func(format string, args ...any)

// releasedSections are the kinds of content that data folders have besides queues and exchanges. A folder is checked
// for the sections that its description has, so a new kind of content needs a new section. One scene takes a
// checkpoint between create and change.
var releasedSections = slices.Concat([]releasedSection{
	{"streams and stored offsets", createStreams, changeStreams, describeStreams},
	{"undo and rescue", createRestores, changeRestores, describeRestores},
	{"MQTT sessions", createSessions, changeSessions, describeSessions},
	{"retained messages", createRetained, changeRetained, describeRetained},
	{"users, permissions and policies made through the API", createAccess, changeAccess, describeAccess},
}, workSections, []releasedSection{
	{"bundles, with offsets and ids of the stream protocol", createBundles, changeBundles, describeBundles},
	{"file pieces", createFiles, changeFiles, describeFiles},
	{"an MQTT bridge", createMQTTBridge, changeMQTTBridge, describeMQTTBridge},
	setAsideSection, linksSection, transientSection,
})

// wantedSections reports whether a description has the section with a heading.
type wantedSections func(heading string) bool

func allSections(string) bool { return true }

func allButGrouped(heading string) bool {
	return !slices.Contains([]string{groupedHeading, erasedHeading, freshHeading}, heading)
}

func sectionsOf(description []byte) wantedSections {
	return func(heading string) bool { return strings.Contains(string(description), heading) }
}

type releasedSection struct {
	name           string
	create, change func(*releasedBroker)
	describe       func(*releasedBroker, printLine)
}

const releasedDefinitions = `{
	"users": [{"name":"ann","password":"secret","tags":["administrator"]}, {"name":"bob","password":"b","tags":[]}],
	"vhosts": [{"name":"/"}, {"name":"other"}],
	"permissions": [
		{"user":"ann","vhost":"/","configure":".*","write":".*","read":".*"},
		{"user":"ann","vhost":"other","configure":".*","write":".*","read":".*"},
		{"user":"bob","vhost":"/","configure":"","write":"","read":"^classic$"}],
	"policies": [{"vhost":"/","name":"short","pattern":"^short$","apply-to":"queues","definition":{"max-length":2}}]
}`

// releasedQueues are declared in every folder.
var releasedQueues = []struct {
	name string
	args amqp.Table
}{
	{"classic", nil},
	{"quorum", amqp.Table{"x-queue-type": "quorum"}},
	{"priority", amqp.Table{"x-max-priority": int32(5)}},
	{"short", nil},
	{"work", nil},
	{"rejecting", amqp.Table{"x-dead-letter-exchange": "dead"}},
	{"stuck", amqp.Table{
		"x-queue-type": "quorum", "x-dead-letter-exchange": "nowhere", "x-dead-letter-strategy": "at-least-once",
		"x-overflow": "reject-publish",
	}},
	{"dead", nil},
	{"late", nil},
}

// releasedExchanges are bound to the queue classic. A message with the given key and headers matches the binding.
var releasedExchanges = []struct {
	name, kind, binding, key string
	args, match, headers     amqp.Table
}{
	{name: "direct", kind: "direct", binding: "k", key: "k"},
	{name: "fanout", kind: "fanout", key: "any"},
	{name: "topic", kind: "topic", binding: "a.*.#", key: "a.b.c.d"},
	{name: "headers", kind: "headers", match: amqp.Table{"x-match": "all", "colour": "red"}, headers: amqp.Table{"colour": "red"}},
	{name: "hash", kind: "x-consistent-hash", binding: "1", key: "any"},
	{name: "history", kind: "x-recent-history", key: "any", args: amqp.Table{"x-recent-history-length": int32(2)}},
	{name: "delayed", kind: "x-delayed-message", binding: "k", key: "k", args: amqp.Table{"x-delayed-type": "direct"}},
}

// releasedDelay is the delay of a message in the delayed exchange.
const releasedDelay = 30 * time.Second

func createQueues(b *releasedBroker) {
	t, c := b.t, b.dialAdmin()
	for _, q := range releasedQueues {
		c.declare(q.name, q.args)
	}
	for _, e := range releasedExchanges {
		check(t, c.ExchangeDeclare(e.name, e.kind, true, false, false, false, e.args))
		check(t, c.QueueBind("classic", e.binding, e.name, false, e.match))
	}
	check(t, c.ExchangeDeclare("first", "fanout", true, false, false, false, amqp.Table{"alternate-exchange": "fanout"}))
	check(t, c.ExchangeBind("direct", "", "first", false, nil))
	check(t, c.ExchangeDeclare("dead", "fanout", true, false, false, false, nil))
	check(t, c.ExchangeDeclare("nowhere", "fanout", true, false, false, false, nil))
	check(t, c.QueueBind("dead", "", "dead", false, nil))
	check(t, c.QueueBind("late", "late", "delayed", false, nil))

	for i := range 5 {
		for _, queue := range []string{"classic", "quorum", "priority", "rejecting", "stuck"} {
			c.publish("", queue, amqp.Publishing{
				DeliveryMode: amqp.Persistent, Body: fmt.Append(nil, "message ", i), MessageId: fmt.Sprint("id-", i), Priority: uint8(i),
				Headers: amqp.Table{"number": int32(i), "list": []any{"a", true, nil}},
			})
		}
	}
	c.store("history", "", "remembered")
	// This message is still delayed when the folder is packed, and overdue whenever a test opens the folder.
	c.publish("delayed", "late", amqp.Publishing{
		DeliveryMode: amqp.Persistent, Body: []byte("delayed"), Headers: amqp.Table{"x-delay": int32(releasedDelay.Milliseconds())},
	})
	// No queue accepts the dead letter of stuck, so it returns to stuck after a restart.
	for _, queue := range []string{"rejecting", "stuck"} {
		check(t, c.get(queue).Reject(false))
	}
	c.awaitReady("dead", 1)
	check(t, c.conn.Close())
}

func describeQueues(b *releasedBroker, printf printLine) {
	t, c := b.t, b.dialAdmin()
	b.dialAMQP("ann:secret", "other")
	b.background.Go(func() {
		if canLogIn(b, "guest:guest", "") {
			t.Error("guest can log in although the folder has no such user")
		}
	})
	printf("bob publishes: %v", b.dialAMQP("bob:b", "").tryPublish("", "classic", amqp.Publishing{}))

	c.awaitReady("late", 1)
	for _, q := range releasedQueues {
		describeQueue(c, q.name, q.args, printf)
	}
	c.declare("new", nil)
	check(t, c.QueueBind("new", "", "history", false, nil))
	printf("history gives a new queue: %d messages", c.declare("new", nil))
	for _, e := range releasedExchanges {
		check(t, c.ExchangeDeclare(e.name, e.kind, true, false, false, false, e.args))
		c.publish(e.name, e.key, amqp.Publishing{Headers: e.headers})
		c.publish(e.name, "another", amqp.Publishing{})
		printf("exchange %s: %d of 2 messages reach the queue", e.name, c.purge("classic"))
	}
	c.publish("first", "k", amqp.Publishing{})
	printf("exchange first: %d of 1 messages reach the queue by way of direct", c.purge("classic"))
	c.store("", "short", "1", "2", "3")
	printf("queue short: %d of 3 messages are kept", c.purge("short"))
}

// describeQueue consumes and prints all messages of a queue. Declaring the queue fails if its arguments have changed.
func describeQueue(c releasedAMQP, queue string, args amqp.Table, printf printLine) {
	n := c.declare(queue, args)
	printf("queue %s: %d messages", queue, n)
	for range n {
		m := c.get(queue)
		printf("  %s", describeDelivery(m))
		check(c.t, m.Ack(false))
	}
}

// describeDelivery formats a message without the times in its headers.
func describeDelivery(m amqp.Delivery) string {
	body, _, _ := strings.Cut(string(m.Body), " filler")
	text := fmt.Sprintf("%q from %q by %q, mode %d, priority %d, id %q, redelivered %v",
		body, m.Exchange, m.RoutingKey, m.DeliveryMode, m.Priority, m.MessageId, m.Redelivered)
	deaths, _ := m.Headers["x-death"].([]any)
	for _, death := range deaths {
		delete(death.(amqp.Table), "time")
	}
	if len(m.Headers) > 0 {
		text += fmt.Sprintf(", headers %v", m.Headers)
	}
	return text
}

// canLogIn takes a second if the broker refuses the login, so callers run it beside other work.
func canLogIn(b *releasedBroker, login, vhost string) bool {
	conn, err := amqp.Dial(b.amqpURL(login, vhost))
	return err == nil && conn.Close() == nil
}

// describeList prints the given fields of each object in a list of the API, sorted, and returns the number of objects.
func describeList(b *releasedBroker, printf printLine, path string, fields ...string) int {
	var objects []map[string]json.RawMessage
	check(b.t, json.Unmarshal([]byte(b.api().must("GET "+path)), &objects))
	var lines []string
	for _, object := range objects {
		var values []string
		for _, field := range fields {
			var value any // decoded and printed again, so that the order of keys does not matter
			check(b.t, json.Unmarshal(object[field], &value))
			values = append(values, fmt.Sprintf("%s=%v", field, value))
		}
		lines = append(lines, strings.Join(values, " "))
	}
	slices.Sort(lines)
	printf("%s", strings.Join(append([]string{path + ":"}, lines...), "\n  "))
	return len(objects)
}

var releasedStream = amqp.Table{"x-queue-type": "stream"}

// consumeStream starts a consumer on a new connection. Without x-stream-offset it resumes at the offset stored for its tag.
func consumeStream(b *releasedBroker, stream, tag string, args amqp.Table) (releasedAMQP, <-chan amqp.Delivery) {
	c := b.dialAdmin()
	check(b.t, c.Qos(100, 0, false))
	deliveries, err := c.Consume(stream, tag, false, false, false, false, args)
	check(b.t, err)
	return c, deliveries
}

// ackUpTo acks the events before the nth, disconnects, and waits until the log has the consumer's offset. After a restore, the offsets of a
// new stream do not begin at 0.
func ackUpTo(b *releasedBroker, c releasedAMQP, deliveries <-chan amqp.Delivery, n int) {
	var m amqp.Delivery
	for string(m.Body) != fmt.Sprint("event ", n-1) {
		m = <-deliveries
		check(b.t, m.Ack(false))
	}
	check(b.t, c.conn.Close())
	brokertest.Eventually(b.t, "the stored offset", func() bool {
		return strings.Contains(b.run("log cat --kind topology --json"), fmt.Sprintf("%q:%d", m.ConsumerTag, m.Headers["x-stream-offset"].(int64)+1))
	})
}

func createStreams(b *releasedBroker) {
	c := b.dialAdmin()
	c.declare("events", releasedStream)
	slow, toSlow := consumeStream(b, "events", "slow", nil)
	fast, toFast := consumeStream(b, "events", "fast", nil)
	c.store("", "events", "event 0", "event 1", "event 2")
	c.publish("", "events", amqp.Publishing{Body: []byte("event 3"), Headers: amqp.Table{"x-stream-filter-value": "red"}})
	ackUpTo(b, slow, toSlow, 1)
	ackUpTo(b, fast, toFast, 2)
}

func changeStreams(b *releasedBroker) {
	fast, toFast := consumeStream(b, "events", "fast", nil)
	fast.store("", "events", "event 4", "event 5")
	ackUpTo(b, fast, toFast, 5)
}

func describeStreams(b *releasedBroker, printf printLine) {
	describeStream(b, "events", printf)
	for _, tag := range []string{"slow", "fast"} {
		_, deliveries := consumeStream(b, "events", tag, nil)
		b.dialAdmin().store("", "events", "new") // a consumer whose offset was lost gets this message first
		printf("consumer %s resumes at offset %v", tag, (<-deliveries).Headers["x-stream-offset"])
	}
}

// describeStream appends a message to a stream and prints all messages up to that one.
func describeStream(b *releasedBroker, stream string, printf printLine) {
	c, deliveries := consumeStream(b, stream, "", amqp.Table{"x-stream-offset": "first"})
	c.declare(stream, releasedStream)
	c.store("", stream, "end")
	printf("stream %s:", stream)
	for m := range deliveries {
		printf("  %s", describeDelivery(m))
		if string(m.Body) == "end" {
			return
		}
	}
}

var (
	undeletedArgs  = amqp.Table{"x-max-priority": int32(3)}
	unrejectedArgs = amqp.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "unrejected-dead"}
)

func createRestores(b *releasedBroker) {
	c := b.dialAdmin()
	for _, queue := range []string{"unpurged", "purged", "unrejected-dead", "rescued"} {
		c.declare(queue, nil)
	}
	c.declare("undeleted", undeletedArgs)
	c.declare("unrejected", unrejectedArgs)
	c.declare("undeleted-stream", releasedStream)
	check(b.t, c.QueueBind("undeleted", "undeleted", "amq.direct", false, nil))
	for _, queue := range []string{"unpurged", "purged", "undeleted", "unrejected", "undeleted-stream"} {
		c.store("", queue, "one", "two", "three")
	}
	c.store("amq.direct", "lost", "unroutable")
	c.purge("purged")
	c.purge("unpurged")
	c.store("", "unpurged", "after the purge")
	b.run("undo --yes --queue unpurged")
	b.run("queue delete undeleted")
	b.run("queue delete undeleted-stream")
	b.run("undo --yes --queue undeleted-stream")
}

func changeRestores(b *releasedBroker) {
	c := b.dialAdmin()
	check(b.t, c.get("unpurged").Ack(false))
	b.run("undo --yes --queue undeleted")
	check(b.t, c.get("unrejected").Reject(false))
	c.awaitReady("unrejected-dead", 1)
	b.run("undo --yes --queue unrejected")
	check(b.t, c.QueueBind("rescued", "lost", "amq.direct", false, nil))
	b.run("rescue --yes --key lost")
}

func describeRestores(b *releasedBroker, printf printLine) {
	c := b.dialAdmin()
	// Only the purge of the queue purged is left to undo, unless compaction has removed its messages.
	for _, queue := range []string{"unpurged", "undeleted", "unrejected", "purged"} {
		status, _, _ := b.api().do(fmt.Sprintf(`POST /api/undo/%%2F {"queue":%q}`, queue))
		printf("undo in %s: status %d", queue, status)
	}
	b.api().must(`POST /api/rescue/%2F {"routing_key":"lost"}`) // must not deliver the message again
	c.store("amq.direct", "undeleted", "through the restored binding")
	for _, queue := range []string{"unpurged", "purged", "unrejected-dead", "rescued"} {
		describeQueue(c, queue, nil, printf)
	}
	describeQueue(c, "undeleted", undeletedArgs, printf)
	describeQueue(c, "unrejected", unrejectedArgs, printf)
	describeStream(b, "undeleted-stream", printf)
}

func mqttMessage(topic, payload string, qos uint8, id uint16) mqtt.Publish {
	return mqtt.Publish{Topic: []byte(topic), Payload: []byte(payload), QoS: qos, ID: id}
}

// createSessions leaves a QoS 2 exchange unfinished at each of its three stages.
func createSessions(b *releasedBroker) {
	legacy := b.dialMQTT("legacy", mqtt.V311)
	legacy.Subscribe(mqtttest.Filter("plant/+/temperature", 1))
	legacy.Disconnect()
	worker := b.dialMQTT("worker", mqtt.V5)
	worker.Subscribe(mqtttest.Filter("$share/crew/plant/#", 1))
	worker.Disconnect()

	display, sensor := b.dialMQTT("display", mqtt.V5), b.dialMQTT("sensor", mqtt.V5)
	display.SubscribeWith(mqtt.Subscribe{
		Filters:    []mqtt.Filter{{Name: []byte("plant/#"), Options: mqtt.Options{QoS: 2, RetainAsPublished: true}}},
		Properties: mqtt.Properties{}.AppendNumber(mqtt.SubscriptionID, 42),
	})
	display.Subscribe(mqtttest.Filter("dropped", 1))
	sensor.BeginPublish(mqttMessage("plant/1/valve", "display owes PUBCOMP", 2, 1))
	sensor.Release(1)
	display.Ack(mqtt.PUBREC, display.Message().ID)
	display.Expect(mqtt.PUBREL)
	sensor.BeginPublish(mqttMessage("plant/1/valve", "display owes PUBREC", 2, 2))
	sensor.Release(2)
	display.Message()
	display.Disconnect()

	waiting := mqttMessage("plant/1/temperature", "waiting", 1, 3)
	waiting.Properties = mqtt.Properties{}.AppendText(mqtt.ContentType, []byte("text/plain")).AppendPair([]byte("unit"), []byte("K"))
	sensor.BeginPublish(waiting)
	sensor.BeginPublish(mqttMessage("plant/2/temperature", "sensor owes PUBREL", 2, 7))
	sensor.Disconnect()
}

func changeSessions(b *releasedBroker) {
	late := b.dialMQTT("late", mqtt.V311)
	late.Subscribe(mqtttest.Filter("plant/3/#", 2))
	late.Subscribe(mqtttest.Filter("dropped", 1))
	late.Unsubscribe("dropped")
	late.Disconnect()
	// The sensor is still connected when the broker ends.
	b.dialMQTT("sensor", mqtt.V5).BeginPublish(mqttMessage("plant/3/temperature", "sensor owes another PUBREL", 2, 8))
}

func describeSessions(b *releasedBroker, printf printLine) {
	brokertest.Eventually(b.t, "an MQTT bridge to have subscribed and left", func() bool {
		bridges := b.api().must("GET /api/bridges")
		return !strings.Contains(bridges, "uplink") || strings.Contains(bridges, "no such host")
	})
	describeList(b, printf, "/api/mqtt-sessions", "vhost", "client_id", "connected", "queue", "subscriptions")
	describeList(b, printf, "/api/mqtt-subscriptions", "client_id", "filter", "qos")

	sensor := b.dialMQTT("sensor", mqtt.V5)
	printf("sensor: session present %v", sensor.resumed)
	again := mqttMessage("plant/2/temperature", "duplicate that must not be delivered", 2, 7)
	again.Dup = true
	sensor.BeginPublish(again)
	for _, id := range []uint16{2, 7, 8} {
		printf("  PUBREL %d: reason code %#x", id, uint8(sensor.Release(id)))
	}
	end := mqttMessage("plant/3/temperature", "end", 1, 9) // matches a subscription of each session
	end.Retain = true
	sensor.BeginPublish(end)

	for _, session := range []struct {
		id      string
		version mqtt.Version
	}{{"display", mqtt.V5}, {"legacy", mqtt.V311}, {"late", mqtt.V311}, {"worker", mqtt.V5}} {
		c := b.dialMQTT(session.id, session.version)
		printf("%s: session present %v", session.id, c.resumed)
		for done, releases := !c.resumed, 0; !done; {
			p, err := c.Read()
			check(b.t, err)
			if p.Type != mqtt.PUBLISH {
				ack, err := mqtt.ParseAck(p, c.Version)
				check(b.t, err)
				printf("  %v %d", p.Type, ack.ID)
				// The session's one stored PUBREL stays open for the next description. Further ones come from a rewind, and hold up QoS 2.
				if releases++; releases > 1 {
					check(b.t, c.Write(mqtt.AppendAck(nil, c.Version, mqtt.Ack{Type: mqtt.PUBCOMP, ID: ack.ID})))
				}
				continue
			}
			m, err := mqtt.ParsePublish(p, c.Version)
			check(b.t, err)
			if m.QoS == 2 && m.Dup { // the client recognises a repeated message by its packet identifier
				printf("  repeated as packet %d: %s", m.ID, describePublish(m))
			} else {
				printf("  %s", describePublish(m))
			}
			done = string(m.Payload) == "end"
		}
	}
	end.Payload = nil // clears the retained message
	sensor.BeginPublish(end)
}

func describePublish(m mqtt.Publish) string {
	text := fmt.Sprintf("%q on %s, QoS %d, retain %v", m.Payload, m.Topic, m.QoS, m.Retain)
	var properties []string
	for p := range m.Properties.All() {
		properties = append(properties, fmt.Sprintf(", property %x", []byte(mqtt.Properties{}.AppendProperty(p))))
	}
	slices.Sort(properties)
	return text + strings.Join(properties, "")
}

// retain publishes retained messages, each given as "TOPIC PAYLOAD". An empty payload clears the topic.
func retain(b *releasedBroker, messages ...string) {
	c := b.dialMQTT("retainer", mqtt.V5)
	for _, message := range messages {
		topic, payload, _ := strings.Cut(message, " ")
		m := mqttMessage(topic, payload, 1, 1)
		m.Retain, m.Properties = true, mqtt.Properties{}.AppendText(mqtt.ContentType, []byte("text/plain"))
		c.BeginPublish(m)
	}
	c.Disconnect()
}

func createRetained(b *releasedBroker) {
	retain(b, "state/kept on", "state/replaced old", "state/cleared gone", "state/v1.2/dots dotted")
}

func changeRetained(b *releasedBroker) {
	retain(b, "state/replaced new", "state/cleared", "state/added late")
}

func describeRetained(b *releasedBroker, printf printLine) {
	lines := make([]string, describeList(b, printf, "/api/mqtt-retained", "vhost", "topic", "bytes"))
	c := b.dialMQTT("newcomer", mqtt.V5)
	c.Subscribe(mqtttest.Filter("state/#", 1))
	for i := range lines {
		lines[i] = describePublish(c.Message())
	}
	slices.Sort(lines)
	printf("a new subscriber gets:\n  %s", strings.Join(lines, "\n  "))
}

func createAccess(b *releasedBroker) {
	b.api().must(
		`PUT /api/vhosts/shop {"description":"the shop","tags":"eu,test","default_queue_type":"quorum"}`,
		`PUT /api/users/carol {"password":"old","tags":"monitoring"}`,
		`PUT /api/users/dave {"password":"d","tags":""}`,
		`PUT /api/permissions/shop/ann {"configure":".*","write":".*","read":".*"}`,
		`PUT /api/permissions/shop/carol {"configure":"^carol","write":"^amq.topic$","read":".*"}`,
		`PUT /api/permissions/other/carol {"configure":"","write":"","read":".*"}`,
		`PUT /api/permissions/shop/dave {"configure":"","write":"","read":".*"}`,
		`PUT /api/topic-permissions/shop/carol {"exchange":"amq.topic","write":"^allowed","read":".*"}`,
		`PUT /api/policies/shop/capped {"pattern":"^capped$","apply-to":"queues","priority":3,"definition":{"max-length":1}}`,
		`PUT /api/policies/shop/deleted {"pattern":".*","definition":{"max-length":1}}`,
		`PUT /api/operator-policies/shop/ceiling {"pattern":"^ceiling$","apply-to":"queues","definition":{"max-length":2}}`,
		`PUT /api/vhost-limits/shop/max-queues {"value":50}`,
		`PUT /api/user-limits/carol/max-connections {"value":20}`,
		`PUT /api/global-parameters/owner {"value":{"team":"ops"}}`,
		`PUT /api/queues/shop/capped {"durable":true,"arguments":{"x-queue-type":"classic"}}`,
		`PUT /api/queues/shop/ceiling {"durable":true,"arguments":{"x-queue-type":"classic"}}`,
	)
}

func changeAccess(b *releasedBroker) {
	b.api().must(
		`PUT /api/users/carol {"password":"new","tags":"monitoring,policymaker"}`,
		`DELETE /api/users/dave`,
		`DELETE /api/permissions/other/carol`,
		`PUT /api/policies/shop/capped {"pattern":"^capped$","apply-to":"queues","priority":3,"definition":{"max-length":3}}`,
		`DELETE /api/policies/shop/deleted`,
	)
}

func describeAccess(b *releasedBroker, printf printLine) {
	describeList(b, printf, "/api/vhosts", "name", "description", "tags", "default_queue_type")
	describeList(b, printf, "/api/users", "name", "tags")
	describeList(b, printf, "/api/permissions", "vhost", "user", "configure", "write", "read")
	describeList(b, printf, "/api/topic-permissions", "vhost", "user", "exchange", "write", "read")
	describeList(b, printf, "/api/policies", "vhost", "name", "pattern", "apply-to", "priority", "definition")
	describeList(b, printf, "/api/operator-policies", "vhost", "name", "pattern", "apply-to", "priority", "definition")
	describeList(b, printf, "/api/vhost-limits", "vhost", "value")
	describeList(b, printf, "/api/user-limits", "user", "value")
	var owner struct{ Value any }
	check(b.t, json.Unmarshal([]byte(b.api().must("GET /api/global-parameters/owner")), &owner))
	printf("global parameter owner: %v", owner.Value)

	logins := [][2]string{{"carol:new", "shop"}, {"carol:new", "other"}, {"carol:old", "shop"}, {"dave:d", "shop"}}
	admitted := make([]bool, len(logins))
	var tries sync.WaitGroup
	for i, try := range logins {
		tries.Go(func() { admitted[i] = canLogIn(b, try[0], try[1]) })
	}
	tries.Wait()
	for i, try := range logins {
		printf("%s can log in to %s: %v", try[0], try[1], admitted[i])
	}
	for _, try := range [][2]string{{"amq.topic", "allowed"}, {"amq.topic", "forbidden"}, {"amq.direct", "allowed"}} {
		accepted := b.dialAMQP("carol:new", "shop").tryPublish(try[0], try[1], amqp.Publishing{}) == nil
		printf("carol can publish to %s with key %s: %v", try[0], try[1], accepted)
	}
	c := b.dialAMQP("ann:secret", "shop")
	for _, queue := range []string{"capped", "ceiling"} {
		c.store("", queue, "1", "2", "3", "4")
		printf("queue %s: %d of 4 messages are kept", queue, c.purge(queue))
	}
}
