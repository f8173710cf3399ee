package contract

import (
	"encoding/json"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/mqtttest"
	"github.com/millrace-mq/millrace/internal/dev/streamtest"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
)

// removal is a row: a request that removes, moves or sends the seven messages of a cell, or takes a setting or a right away.
type removal struct {
	name    string
	action  string // "METHOD /api/path body"
	command string // does the same; empty if there is none, or another row has it
	says    string // the documented words of the command's dry run, where those replace the steps
	// given are commands and requests that prepare the cell, which has the empty queues orders and out.
	given []string
	// feed makes the messages, and is called again with 1 to make the effect grow. It is nil for a setting.
	feed func(c *cell, n int)
	// A row without feed may have setup, which makes that many messages and sets $target. change then makes the action's object a different one.
	// Without it the effect cannot grow, because the action names one record or connection.
	setup    func(*cell)
	messages int
	change   []string

	asks    bool     // the command needs --yes
	final   bool     // the result offers no undo
	partial bool     // the undo brings back only the messages
	then    []string // completes the undo
	// ofConnection leaves out the cluster, because a change of the leader closes the connection.
	ofConnection bool
}

const (
	removed    = 7
	emptying   = `"pattern":"^orders$","definition":{"max-length":0}`
	allRights  = `{"configure":".*","write":".*","read":".*"}`
	ofOrders   = " /api/queues/$vhost/orders"
	farFuture  = "2999-01-01T00:00:00Z"
	addUser    = `PUT /api/users/$vhost {"password":"secret","tags":"management"}`
	grantUser  = "PUT /api/permissions/$vhost/$vhost " + allRights
	useIDs     = `PUT /api/vhosts/$vhost {"ignore_transaction_id":false}`
	addStream  = `PUT /api/queues/$vhost/journal {"arguments":{"x-queue-type":"stream"}}`
	addOffset  = `PUT /api/stream-offsets/$vhost/journal {"name":"reader","offset":0,"protocol":"amqp"}`
	addDelayed = `PUT /api/exchanges/$vhost/later {"type":"x-delayed-message","arguments":{"x-delayed-type":"fanout"}}`
	// The shovel's destination refuses everything, so its backlog stays.
	addShovel = `PUT /api/parameters/shovel/$vhost/out {"value":{"src-uri":"amqp:///$vhost","src-exchange":"amq.fanout",` +
		`"dest-uri":"amqp:///$vhost","dest-queue":"full","dest-predeclared":true}}`
	addFull = `PUT /api/queues/$vhost/full {"arguments":{"x-max-length":0,"x-overflow":"reject-publish"}}`
)

func removals() []removal {
	return slices.Concat(messageRemovals(), singleRemovals(), settingRemovals())
}

func messageRemovals() []removal {
	orders, scheduled := (*cell).feedOrders, (*cell).scheduleOrders
	hidden := func(kind string) []string {
		return []string{
			"PUT /api/" + kind + "/$vhost/cap {" + emptying + "}",
			"PUT /api/" + kind + `/$vhost/mild {"pattern":"^orders","priority":1,"definition":{"max-length":100}}`,
		}
	}
	imported := `{"policies":[{"vhost":"$vhost","name":"other","pattern":"^out$","definition":{"max-length":9}},{"vhost":"$vhost","name":"cap",` + emptying + `}]}`
	delayed := []string{addDelayed, "POST /api/bindings/$vhost/e/later/q/orders {}"}
	return []removal{
		{name: "purge", action: "DELETE" + ofOrders + "/contents", command: "queue purge orders", feed: orders},
		{name: "deletion", action: "DELETE" + ofOrders, command: "queue delete orders", feed: orders},
		{name: "deletion by pattern", action: "DELETE /api/queues/$vhost?match=^o", command: "queue delete --match ^o", feed: orders, asks: true},
		{name: "discard", action: "POST" + ofOrders + "/messages/discard {}", command: "queue discard orders", feed: orders, asks: true},
		{name: "move", action: "POST" + ofOrders + `/move {"to_queue":"out"}`, command: "queue move orders out", feed: orders},
		{name: "retry", action: "POST" + ofOrders + `/messages/retry {"to_queue":"out"}`, command: "queue retry orders --to out", feed: orders, asks: true},
		{name: "cancellation", action: "POST" + ofOrders + `/waiting/cancel {"all":true}`, command: "queue cancel orders --all", feed: scheduled},
		{name: "release", action: "POST" + ofOrders + `/waiting/release {"all":true}`, command: "queue release orders --all", feed: scheduled, final: true},
		{name: "seek", action: "POST" + ofOrders + `/seek {"to":"` + farFuture + `"}`, command: "queue seek orders --to " + farFuture, feed: orders, asks: true},
		{name: "replay", action: `POST /api/replay/$vhost {"select":{"queue":"orders"},"to_queue":"out"}`, feed: orders, final: true},
		{name: "rescue", action: "POST /api/rescue/$vhost {}", command: "rescue", feed: (*cell).strandOrders, asks: true, final: true},
		{
			name: "undo", action: `POST /api/undo/$vhost {"queue":"orders","kind":"purge"}`, command: "undo --queue orders --kind purge",
			feed: (*cell).purgeOrders, asks: true, final: true,
		},
		{name: "undo of a discard", action: "POST" + ofOrders + "/messages/undo {}", feed: (*cell).discardOrders, final: true},
		{
			name: "erasure", action: `POST /api/erase {"select":{"vhost":"$vhost","queue":"orders"}}`, command: "erase --queue orders", says: "7 messages to erase",
			feed: orders, asks: true, final: true,
		},

		{name: "policy", action: "PUT /api/policies/$vhost/cap {" + emptying + "}", command: "policy set cap ^orders$ max-length=0", feed: orders, asks: true},
		{
			name: "operator policy", action: "PUT /api/operator-policies/$vhost/cap {" + emptying + "}", feed: orders, asks: true,
			command: "policy set cap ^orders$ max-length=0 --operator --apply-to queues",
		},
		{name: "operator policy as a parameter", action: `PUT /api/parameters/operator_policy/$vhost/cap {"value":{` + emptying + "}}", feed: orders},
		{name: "policy that hides another", action: "DELETE /api/policies/$vhost/mild", command: "policy delete mild", given: hidden("policies"), feed: orders, asks: true},
		{name: "operator policy that hides another", action: "DELETE /api/operator-policies/$vhost/mild", given: hidden("operator-policies"), feed: orders},
		{name: "import", action: "POST /api/definitions " + imported, feed: orders},
		{name: "import by the old path", action: "POST /api/all-configuration " + imported, feed: orders},
		{name: "import into a virtual host", action: "POST /api/definitions/$vhost " + imported, command: "definitions import $file", feed: orders, asks: true},

		{
			name: "exchange with delayed messages", action: "DELETE /api/exchanges/$vhost/later", command: "exchange delete later",
			given: delayed, feed: (*cell).delayOrders, then: []string{"rescue --yes"},
		},
		{
			name: "super stream", action: "DELETE /api/stream/super-streams/$vhost/events", feed: (*cell).feedPartitions,
			given: []string{`PUT /api/stream/super-streams/$vhost/events {"partitions":2}`},
		},
		{
			name: "shovel", action: "DELETE /api/parameters/shovel/$vhost/out", command: "bridge delete out",
			given: []string{addFull, addShovel}, partial: true, feed: (*cell).feedShovel, asks: true,
		},
		{name: "shovel by its own path", action: "DELETE /api/shovels/vhost/$vhost/out", given: []string{addFull, addShovel}, partial: true, feed: (*cell).feedShovel},
		{name: "transactional messages", action: "POST /api/transactions/$vhost/unchecked/release", given: []string{useIDs}, feed: (*cell).holdOrders, final: true},
		{
			name: "connection", action: "DELETE /api/connections/$target", command: "connection close $vhost", given: []string{addUser, grantUser},
			feed: (*cell).feedExclusive, final: true, ofConnection: true,
		},
		{
			name: "connections of a user", action: "DELETE /api/connections/username/$vhost", command: "connection close --user $vhost",
			given: []string{addUser, grantUser}, feed: (*cell).feedExclusive, final: true, ofConnection: true,
		},
		{
			name: "user with an exclusive queue", action: "DELETE /api/users/$vhost", command: "user delete $vhost", given: []string{addUser, grantUser},
			feed: (*cell).feedExclusive, final: true, ofConnection: true,
		},
		{name: "MQTT sessions", action: "DELETE /api/mqtt-sessions/$vhost?prefix=", command: "mqtt delete-session --all", feed: (*cell).feedSession},
		{name: "retained messages", action: "DELETE /api/mqtt-retained/$vhost?prefix=", command: "mqtt delete-retained --all", feed: (*cell).retainOrders},
		{name: "virtual host", action: "DELETE /api/vhosts/$vhost", command: "vhost delete $vhost", feed: orders},
		{name: "virtual host with retained messages", action: "DELETE /api/vhosts/$vhost", feed: (*cell).retainOrders},
		{name: "virtual host with delayed messages", action: "DELETE /api/vhosts/$vhost", given: delayed, feed: (*cell).delayOrders},
	}
}

// singleRemovals name one record or connection.
func singleRemovals() []removal {
	held := func(c *cell) {
		c.holdOrders(1)
		var list api.TransactionList
		c.Must(json.Unmarshal([]byte(c.must("GET /api/transactions/$vhost")), &list))
		c.variables["target"] = fmt.Sprint(list.Items[0].Record)
	}
	decision := func(verb string) removal {
		return removal{
			name: verb, action: "POST /api/transactions/$vhost/$target/" + verb, command: "transaction " + verb + " --record $target",
			given: []string{useIDs}, setup: held, messages: 1, asks: verb == "rollback", final: true,
		}
	}
	return []removal{
		decision("commit"), decision("rollback"),
		{
			name: "republish", action: `POST /api/exchanges/$vhost/amq.default/republish {"record":$target,"routing_key":"out"}`, messages: 1, final: true,
			setup: func(c *cell) {
				c.feedOrders(1)
				c.variables["target"] = fmt.Sprint(c.number(strings.Trim(c.must("POST"+ofOrders+`/get {"count":1,"ackmode":"browse","encoding":"auto"}`), "[]\n"), "record"))
			},
		},
		{
			name: "undo of a virtual host", action: "POST /api/vhosts/$vhost/undo {}", messages: removed, final: true,
			setup: func(c *cell) {
				c.feedOrders(removed)
				c.must("DELETE /api/vhosts/$vhost")
			},
		},
		{
			name: "stream connection", action: "DELETE /api/stream/connections/$vhost/$target", final: true, ofConnection: true,
			setup: func(c *cell) {
				streamtest.Dial(c.owner, c.site.broker.StreamAddress(c.t), c.vhost)
				c.findConnection("stream/connections/$vhost")
			},
		},
		{
			name: "named publishers", action: "DELETE /api/stream-sequences/$vhost/journal?keep=0", command: "offset forget-publishers journal --keep 0",
			given: []string{addStream}, final: true,
			setup: func(c *cell) {
				streamtest.Dial(c.owner, c.site.broker.StreamAddress(c.t), c.vhost).PublishAsDevices("journal", 0, 2, 1)
			},
		},
	}
}

func settingRemovals() []removal {
	user := []string{addUser, grantUser}
	otherUser := []string{"DELETE /api/users/$vhost", user[0], user[1]}
	narrower := []string{`PUT /api/permissions/$vhost/$vhost {"configure":"","write":"a","read":".*"}`}
	topics := func(read string) string {
		return `PUT /api/topic-permissions/$vhost/$vhost {"exchange":"amq.topic","write":".*","read":"` + read + `"}`
	}
	withTopics, otherTopics := append(user[:2:2], topics(".*")), []string{topics("^a")}
	hostLimit := func(n int) []string {
		return []string{fmt.Sprintf(`PUT /api/vhost-limits/$vhost/max-queues {"value":%d}`, n)}
	}
	userLimit := func(n int) []string {
		return []string{addUser, fmt.Sprintf(`PUT /api/user-limits/$vhost/max-connections {"value":%d}`, n)}
	}
	global := func(n int) []string {
		return []string{fmt.Sprintf(`PUT /api/global-parameters/$vhost {"value":%d}`, n)}
	}
	shovelFrom := func(queue string) string {
		return `PUT /api/parameters/shovel/$vhost/out {"value":{"src-uri":"amqp:///$vhost","src-queue":"` + queue + `","dest-uri":"amqp:///$vhost","dest-queue":"full"}}`
	}
	setHost := func(setting string, on bool) string {
		return fmt.Sprintf(`PUT /api/vhosts/$vhost {%q:%t}`, setting, on)
	}
	bind := `POST /api/bindings/$vhost/e/shop/q/orders {"routing_key":"key"}`
	offsets := []string{addStream, addOffset}
	otherStream := append([]string{"DELETE /api/queues/$vhost/journal"}, offsets...)
	all := []removal{
		{
			name: "binding", action: "DELETE /api/bindings/$vhost/e/shop/q/orders/key", command: "binding delete shop orders key",
			given:  []string{`PUT /api/exchanges/$vhost/shop {"type":"direct"}`, bind},
			change: []string{"DELETE /api/exchanges/$vhost/shop", `PUT /api/exchanges/$vhost/shop {"type":"direct","auto_delete":true}`, bind},
		},
		{name: "offsets", action: "DELETE /api/stream-offsets/$vhost/journal?prefix=", command: "offset delete journal --all", given: offsets, change: otherStream},
		{
			name: "offset", action: `PUT /api/stream-offsets/$vhost/journal {"name":"reader","offset":1}`, command: "offset set journal reader 1",
			given:  append(offsets[:2:2], "queue publish journal first"),
			change: append(otherStream[:3:3], "queue publish journal first"),
		},
		{name: "user", action: "DELETE /api/users/$vhost", command: "user delete $vhost", given: user, change: otherUser},
		{name: "users", action: `POST /api/users/bulk-delete {"users":["$vhost"]}`, given: user, change: otherUser},
		{name: "tags", action: `PUT /api/users/$vhost {"tags":"monitoring"}`, command: "user tags $vhost monitoring", given: user, change: []string{`PUT /api/users/$vhost {"tags":"management,policymaker"}`}},
		{name: "permission", action: "DELETE /api/permissions/$vhost/$vhost", command: "permission clear $vhost", given: user, change: narrower},
		{name: "narrower permission", action: `PUT /api/permissions/$vhost/$vhost {"configure":"a","write":"b","read":"c"}`, command: "permission set $vhost a b c", given: user, change: narrower},
		{name: "topic permissions", action: "DELETE /api/topic-permissions/$vhost/$vhost", command: "topic-permission clear $vhost", given: withTopics, change: otherTopics},
		{name: "topic permission", action: "DELETE /api/topic-permissions/$vhost/$vhost/amq.topic", given: withTopics, change: otherTopics},
		{name: "narrower topic permission", action: topics("^b"), command: "topic-permission set $vhost amq.topic .* ^b", given: withTopics, change: otherTopics},
		{name: "limit of a virtual host", action: "DELETE /api/vhost-limits/$vhost/max-queues", command: "limits clear max-queues", given: hostLimit(90), change: hostLimit(80)},
		{name: "lower limit of a virtual host", action: hostLimit(70)[0], command: "limits set max-queues 70", given: hostLimit(90), change: hostLimit(80)},
		{name: "limit of a user", action: "DELETE /api/user-limits/$vhost/max-connections", given: userLimit(9), change: userLimit(8)},
		{name: "lower limit of a user", action: userLimit(7)[1], given: userLimit(9), change: userLimit(8)},
		{name: "global parameter", action: "DELETE /api/global-parameters/$vhost", given: global(1), change: global(2)},
		{name: "replaced global parameter", action: global(3)[0], given: global(1), change: global(2)},
		{
			name: "replaced shovel", action: shovelFrom("orders"), command: "bridge add shovel out --replace --from-queue orders --to-queue full --from amqp:///$vhost --to amqp:///$vhost --url $api",
			given: []string{addFull, "PUT /api/queues/$vhost/third {}", shovelFrom("out")}, change: []string{shovelFrom("third")},
		},
		{name: "tracing", action: setHost("tracing", false), command: "vhost trace $vhost --off", given: []string{setHost("tracing", true)}},
		{name: "header in use", action: setHost("ignore_sequence", false), command: "vhost use-header $vhost x-sequence"},
		{name: "ignored header", action: setHost("ignore_transaction_id", true), command: "vhost ignore-header $vhost x-transaction-id", given: []string{useIDs}},
		{name: "deletion protection", action: "DELETE /api/vhosts/$vhost/deletion/protection", given: []string{"POST /api/vhosts/$vhost/deletion/protection"}},
		{
			name: "description of a virtual host", action: `PUT /api/vhosts/$vhost {"description":"last"}`,
			given: []string{`PUT /api/vhosts/$vhost {"description":"first"}`}, change: []string{`PUT /api/vhosts/$vhost {"description":"second"}`},
		},
	}
	for i := range all {
		all[i].final = all[i].name != "binding"
	}
	return all
}

// prepare fills a new cell for a row.
func (c *cell) prepare(r *removal) {
	c.Declare("orders", brokertest.QueueSpec{Durable: true})
	c.Declare("out", brokertest.QueueSpec{Durable: true})
	if _, body, imports := strings.Cut(r.action, "/definitions/$vhost "); imports {
		c.variables["file"] = filepath.Join(c.t.TempDir(), "definitions.json")
		c.Must(os.WriteFile(c.variables["file"], []byte(c.expand(body)), 0o600))
	}
	for _, line := range r.given {
		c.must(line)
	}
	if r.feed != nil {
		r.feed(c, removed)
	} else if r.setup != nil {
		r.setup(c)
	}
}

func (c *cell) publishOrders(n int, exchange, key string, headers amqp.Table) {
	for range n {
		confirm, err := c.PublishWithDeferredConfirm(exchange, key, false, false, amqp.Publishing{DeliveryMode: amqp.Persistent, Headers: headers})
		c.Must(err)
		c.WantConfirmed(confirm)
	}
}

func (c *cell) feedOrders(n int) { c.publishOrders(n, "", "orders", nil) }

func (c *cell) scheduleOrders(n int) {
	c.publishOrders(n, "", "orders", amqp.Table{"x-opt-delivery-delay": int64(3_600_000)})
}

func (c *cell) delayOrders(n int) {
	c.publishOrders(n, "later", "", amqp.Table{"x-delay": int32(3_600_000)})
}

func (c *cell) strandOrders(n int) {
	key := fmt.Sprint("key", n)
	c.publishOrders(n, "amq.direct", key, nil)
	c.must("binding add amq.direct orders " + key)
}

func (c *cell) purgeOrders(n int) {
	c.feedOrders(n)
	c.must("DELETE" + ofOrders + "/contents")
}

func (c *cell) discardOrders(n int) {
	c.feedOrders(n)
	c.must("POST" + ofOrders + "/messages/discard {}")
}

func (c *cell) holdOrders(n int) {
	for i := range n {
		c.publishOrders(1, "", "orders", amqp.Table{"x-transaction-id": fmt.Sprint(n, "-", i)})
	}
}

// feedExclusive fills a queue that belongs to a connection of the cell's own user.
func (c *cell) feedExclusive(n int) {
	if n == removed {
		named := amqp.Config{Properties: amqp.Table{"connection_name": c.vhost}}
		c.site.broker.As(c.vhost, "secret", c.vhost).ConnectWith(c.owner, named).Declare("replies", brokertest.QueueSpec{Exclusive: true})
		c.findConnection("connections/username/$vhost")
	}
	c.publishOrders(n, "", "replies", nil)
}

// findConnection sets $target to the only connection of a list.
func (c *cell) findConnection(path string) {
	var all [1]struct{ Name string }
	c.Must(json.Unmarshal([]byte(c.must("GET /api/"+path)), &all))
	c.variables["target"] = url.PathEscape(all[0].Name)
}

func (c *cell) feedPartitions(n int) {
	for i := range n {
		c.must(fmt.Sprintf("queue publish events-%d order", i%2))
	}
}

func (c *cell) feedShovel(n int) {
	brokertest.Eventually(c.t, "the shovel's binding", func() bool {
		return strings.Contains(c.must("GET /api/exchanges/$vhost/amq.fanout/bindings/source"), "destination")
	})
	c.publishOrders(n, "amq.fanout", "", nil)
}

func (c *cell) connectMQTT(options ...mqtttest.Option) *mqtttest.Client {
	device := mqtttest.DialClient(c.t, c.site.broker.Announced(c.t, "^MQTT "), mqtt.V5, brokertest.Timeout)
	device.Connect("meter", append(options, mqtttest.Login(c.vhost+":guest", "guest"))...)
	return device
}

func (c *cell) feedSession(n int) {
	if n == removed {
		device := c.connectMQTT(mqtttest.Stored)
		device.Subscribe(mqtttest.Filter("orders", 1))
		device.Disconnect()
	}
	c.publishOrders(n, "amq.topic", "orders", nil)
}

func (c *cell) retainOrders(n int) {
	device := c.connectMQTT()
	for i := range n {
		device.Publish(mqtt.Publish{Topic: fmt.Append(nil, "orders/", n, "/", i), Payload: []byte("state"), QoS: 1, Retain: true})
	}
	device.Disconnect()
}
