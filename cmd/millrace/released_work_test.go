package main_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/url"
	"strings"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/amqp010test"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/mqtttest"
	"github.com/millrace-mq/millrace/internal/wire/amqp010"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
)

// workSections have unfinished work. Unlike the other sections, they can be created in any virtual host.
var workSections = []releasedSection{
	{"waiting messages, groups and duplicates", createWaiting, changeWaiting, describeWaiting},
	{"open transactions", createTransactions, changeTransactions, describeTransactions},
	{"bridges", createBridges, changeBridges, describeBridges},
}

// workQueues are the arguments of the queues of createWaiting. The long durations must outlast the recorded folders.
var workQueues = map[string]amqp.Table{
	"reminders": nil,
	"retrying":  {"x-retry-delays": "3600d", "x-message-groups": true},
	"parking":   {"x-retry-delays": "1ms", "x-queue-type": "quorum"},
	"prices":    {"x-last-value-key": "symbol"},
	"unique":    {"x-message-deduplication": true},
}

// inHost sends requests that must succeed, with HOST replaced by the virtual host. It returns the last response.
func (b *releasedBroker) inHost(requests ...string) (body string) {
	b.t.Helper()
	for _, request := range requests {
		body = b.api().must(strings.ReplaceAll(request, "HOST", b.escapedHost()))
	}
	return body
}

func (b *releasedBroker) escapedHost() string { return url.PathEscape(cmp.Or(b.vhost, "/")) }

// send publishes a persistent message whose id is its body.
func (c releasedAMQP) send(queue, id string, headers amqp.Table) {
	c.t.Helper()
	c.publish("", queue, amqp.Publishing{DeliveryMode: amqp.Persistent, MessageId: id, Body: []byte(id), Headers: headers})
}

// awaitLogged waits until the log has n records of waits in a queue. Rejections are not confirmed, so a kill could undo them.
func awaitLogged(b *releasedBroker, queue string, n int) {
	brokertest.Eventually(b.t, "the waits of "+queue, func() bool {
		return strings.Count(b.run("log cat --json --queue "+queue+" --vhost "+cmp.Or(b.vhost, "/")), `"reason":"wait"`) >= n
	})
}

func createWaiting(b *releasedBroker) {
	c := b.dialAdmin()
	for queue, args := range workQueues {
		c.declare(queue, args)
	}
	for _, id := range []string{"kept", "released", "cancelled"} {
		c.send("reminders", id, amqp.Table{"x-opt-delivery-delay": (3600 * 24 * time.Hour).Milliseconds()})
	}
	for _, id := range []string{"ann-1", "ann-2", "bob-1"} {
		c.send("retrying", id, amqp.Table{"x-group-id": id[:3]})
	}
	check(b.t, c.get("retrying").Reject(false))
	c.send("parking", "poison", nil)
	check(b.t, c.get("parking").Reject(false))
	awaitLogged(b, "parking", 1)
	check(b.t, c.get("parking").Reject(false))
	awaitLogged(b, "parking", 2)
	c.send("prices", "old", amqp.Table{"symbol": "A"})
	c.send("unique", "original", amqp.Table{"x-deduplication-header": "key"})
}

func changeWaiting(b *releasedBroker) {
	b.dialAdmin().send("prices", "new", amqp.Table{"symbol": "A"})
	b.inHost(
		`POST /api/queues/HOST/reminders/waiting/release {"message_ids":["released"]}`,
		`POST /api/queues/HOST/reminders/waiting/cancel {"message_ids":["cancelled"]}`,
	)
}

func describeWaiting(b *releasedBroker, printf printLine) {
	c := b.dialAdmin()
	m := c.get("retrying")
	printf("the group that no retry blocks: %s", m.Body)
	check(b.t, m.Ack(false))
	c.send("unique", "duplicate", amqp.Table{"x-deduplication-header": "key"})
	c.awaitReady("prices", 1)
	for _, queue := range []string{"reminders", "retrying", "parking", "prices", "unique"} {
		var waiting []struct {
			Record, Retries int
			State, Due      string
		}
		check(b.t, json.Unmarshal([]byte(b.inHost("GET /api/queues/HOST/"+queue+"/waiting")), &waiting))
		printf("waiting in %s: %+v", queue, waiting)
		if queue == "reminders" {
			describeQueue(c, queue, nil, printf)
		}
		b.inHost("POST /api/queues/HOST/" + queue + `/waiting/release {"all":true}`)
		describeQueue(c, queue, workQueues[queue], printf)
	}
}

var releasedXid = amqp010.Xid{Format: 1, GlobalID: "transfer", BranchID: "b"}

func (b *releasedBroker) dialXA() *amqp010test.Session {
	c, err := amqp010test.Dial(b.Address(b.t), amqp010test.Options{User: "ann", Password: "secret", VHost: b.vhost})
	check(b.t, err)
	b.t.Cleanup(c.Abort)
	s, err := c.Attach("xa")
	check(b.t, err)
	check(b.t, s.Run(&amqp010.DtxSelect{}))
	return s
}

func (c releasedAMQP) decide(outcome, id string) {
	c.t.Helper()
	c.publish("amq.transaction", outcome, amqp.Publishing{Headers: amqp.Table{"x-transaction-id": id}})
}

func createTransactions(b *releasedBroker) {
	b.inHost(`PUT /api/vhosts/HOST {"ignore_transaction_id":false}`)
	c := b.dialAdmin()
	for _, queue := range []string{"orders", "debits", "checks"} {
		c.declare(queue, nil)
	}
	for _, id := range []string{"open", "committed", "rolled-back"} {
		c.send("orders", id, amqp.Table{"x-transaction-id": id, "x-transaction-check": "checks"})
	}
	c.store("", "debits", "accepted by the branch", "untouched")
	s := b.dialXA()
	check(b.t, s.Run(&amqp010.DtxStart{Xid: releasedXid}))
	fetched, err := s.Fetch("debits", 1)
	if len(fetched) != 1 {
		b.t.Fatalf("fetched %d messages: %v", len(fetched), err)
	}
	check(b.t, s.Accept(fetched[0].ID))
	check(b.t, s.Publish(amqp010test.Persistent("", "orders", "published by the branch")))
	check(b.t, s.Run(&amqp010.DtxEnd{Xid: releasedXid}, &amqp010.DtxPrepare{Xid: releasedXid}))
}

func changeTransactions(b *releasedBroker) {
	c := b.dialAdmin()
	c.decide("commit", "committed")
	c.decide("rollback", "rolled-back")
	c.send("orders", "unchecked", amqp.Table{"x-transaction-id": "unchecked"})
}

type releasedTransaction struct {
	Record         int
	ID, Kind, User string
}

func openTransactions(b *releasedBroker) []releasedTransaction {
	var list struct{ Items []releasedTransaction }
	check(b.t, json.Unmarshal([]byte(b.inHost("GET /api/transactions/HOST")), &list))
	return list.Items
}

func describeTransactions(b *releasedBroker, printf printLine) {
	printf("open: %+v", openTransactions(b))
	c := b.dialAdmin()
	c.send("orders", "new", amqp.Table{"x-transaction-id": "new"}) // the id alone must still hold a message
	describeQueue(c, "orders", nil, printf)
	describeQueue(c, "debits", nil, printf)
	for _, id := range []string{"open", "unchecked", "new"} {
		c.decide("commit", id)
	}
	check(b.t, b.dialXA().Run(&amqp010.DtxCommit{Xid: releasedXid}))
	printf("open after the commits: %+v", openTransactions(b))
	describeQueue(c, "orders", nil, printf)
	describeQueue(c, "debits", nil, printf)
}

// narrowQueue takes one message at a time, so the shovel that fills it has a backlog.
var narrowQueue = amqp.Table{"x-max-length": int32(1), "x-overflow": "reject-publish"}

func createBridges(b *releasedBroker) {
	c := b.dialAdmin()
	c.declare("outbox", nil)
	c.declare("inbox", narrowQueue)
	c.declare("news", nil)
	for _, exchange := range []string{"upstream", "downstream"} {
		check(b.t, c.ExchangeDeclare(exchange, "fanout", true, false, false, false, nil))
	}
	check(b.t, c.QueueBind("news", "", "downstream", false, nil))
	b.inHost(
		`PUT /api/parameters/shovel/HOST/mail {"value":{"src-uri":"amqp:///HOST","src-queue":"outbox","dest-uri":"amqp:///HOST","dest-queue":"inbox"}}`,
		`PUT /api/parameters/federation-upstream/HOST/self {"value":{"uri":"amqp:///HOST","exchange":"upstream"}}`,
		`PUT /api/policies/HOST/federated {"pattern":"^downstream$","apply-to":"exchanges","definition":{"federation-upstream":"self"}}`,
	)
	c.store("", "outbox", "shovelled")
	c.awaitReady("inbox", 1)
	brokertest.Eventually(b.t, "the federation link", func() bool {
		return strings.Contains(b.inHost("GET /api/federation-links/HOST"), `"running"`) &&
			strings.Contains(b.inHost("GET /api/exchanges/HOST/upstream/bindings/source"), "destination")
	})
}

func changeBridges(b *releasedBroker) {
	c := b.dialAdmin()
	c.store("", "outbox", "backlog")
	c.store("upstream", "", "federated")
	c.awaitReady("news", 1)
}

func describeBridges(b *releasedBroker, printf printLine) {
	for _, component := range []string{"shovel", "federation-upstream"} {
		describeList(b, printf, fmt.Sprintf("/api/parameters/%s/%s", component, b.escapedHost()), "name", "value")
	}
	c := b.dialAdmin()
	c.store("", "outbox", "end")
	c.store("upstream", "", "end")
	for _, queue := range []string{"inbox", "news"} {
		for m := (amqp.Delivery{}); string(m.Body) != "end"; {
			m = c.get(queue)
			printf("%s gets %q", queue, m.Body)
			check(b.t, m.Ack(false))
		}
	}
}

var setAsideSection = releasedSection{"set-aside messages", createSetAside, changeSetAside, describeSetAside}

// createSetAside makes a shovel to an exchange that has a binding for only one of two routing keys.
func createSetAside(b *releasedBroker) {
	c := b.dialAdmin()
	for exchange, kind := range map[string]string{"invoices": "fanout", "ledger": "direct"} {
		check(b.t, c.ExchangeDeclare(exchange, kind, true, false, false, false, nil))
		c.declare(exchange, nil)
		check(b.t, c.QueueBind(exchange, "known", exchange, false, nil))
	}
	c.store("invoices", "unknown", "refused")
	c.store("invoices", "known", "accepted")
	b.inHost(`PUT /api/parameters/shovel/HOST/booking {"value":` +
		`{"src-uri":"amqp:///HOST","src-queue":"invoices","dest-uri":"amqp:///HOST","dest-exchange":"ledger"}}`)
	brokertest.Eventually(b.t, "the shovel's acks", func() bool {
		return strings.Contains(b.inHost("GET /api/queues/HOST/invoices?columns=messages"), `"messages":0`)
	})
}

func changeSetAside(b *releasedBroker) {
	c := b.dialAdmin()
	check(b.t, c.get("ledger").Ack(false))
	c.store("invoices", "known", "later")
	c.awaitReady("ledger", 1)
}

func describeSetAside(b *releasedBroker, printf printLine) {
	const queue = "set-aside.booking"
	c := b.dialAdmin()
	state, err := c.QueueDeclarePassive(queue, true, false, false, false, nil)
	check(b.t, err)
	m := c.get(queue)
	printf("queue %s: %d messages\n  %s", queue, state.Messages, describeDelivery(m))
	check(b.t, m.Reject(true))
	c.awaitReady(queue, state.Messages)
	c.declare("corrected", nil)
	check(b.t, c.QueueBind("corrected", "unknown", "ledger", false, nil))
	b.inHost("POST /api/queues/HOST/" + queue + "/messages/retry {}")
	printf("a retry delivers %q", c.get("corrected").Body)
}

func putMQTTBridge(b *releasedBroker, address string) {
	b.inHost(`PUT /api/parameters/shovel/HOST/uplink {"value":{"uri":"mqtt://other%3Aann:secret@` + address +
		`","mqtt-client-id":"uplink","mqtt-topics":["# out 2 site/ cloud/"]}}`)
}

// createMQTTBridge makes a bridge whose messages wait in its local session. The host name is malformed, so it is never looked up or dialled.
func createMQTTBridge(b *releasedBroker) {
	putMQTTBridge(b, "no..host")
	brokertest.Eventually(b.t, "the bridge's subscription", func() bool {
		return strings.Contains(b.inHost("GET /api/mqtt-subscriptions"), "site/#")
	})
	b.dialMQTT("gauge", mqtt.V5).BeginPublish(mqttMessage("site/level", "first", 1, 1))
}

func changeMQTTBridge(b *releasedBroker) {
	c := b.dialMQTT("gauge", mqtt.V5)
	c.BeginPublish(mqttMessage("site/level", "second", 2, 2))
	c.Release(2)
}

// describeMQTTBridge points the bridge at the virtual host other, and prints the messages that have waited. describeBridges prints its settings.
func describeMQTTBridge(b *releasedBroker, printf printLine) {
	cloud := mqtttest.DialClient(b.t, b.mqttAddr, mqtt.V5, brokertest.Timeout)
	cloud.Connect("cloud", mqtttest.Login("other:ann", "secret"))
	cloud.Subscribe(mqtttest.Filter("cloud/#", 1))
	putMQTTBridge(b, b.mqttAddr)
	for range 2 {
		printf("%s", describePublish(cloud.Message()))
	}
}
