package permtest

import (
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
)

// The secrets that are planted in a tenant.
const (
	secretBody       = "secret-body"       // in its messages
	secretID         = "secret-id"         // the id of its first message
	secretName       = "secret-name"       // in the names, keys and arguments of its objects
	secretConnection = "secret-connection" // the name that the owner gives its connection
	secretUser       = "secret-user"       // begins the name of a user who never logs in
	secretBridge     = "secret-bridge"     // the password in its upstream, which the operator has set
	// laterSecret is sent by a row after the user has lost its rights.
	laterSecret = "secret-later"
)

// secretHash is the password hash of the tenant's users.
var secretHash = func() string {
	const salt = "salt"
	sum := sha256.Sum256([]byte(salt + password))
	return base64.StdEncoding.EncodeToString(append([]byte(salt), sum[:]...))
}()

// secrets maps each secret to the rights that a user needs to see it, in any answer to any row.
var secrets = map[string]rights{
	secretBody: seeBodies, secretName: seeNames, secretConnection: seeConnections, secretUser: administer, secretHash: administer,
	secretBridge: administer, secretID: seeBodies,
	`"os_pid"`: monitor, `"millrace_groups"`: monitor, // the figures and replicas of nodes
}

// The tenant's MQTT client is away, and a message waits in its session. The same message is retained.
const (
	deviceID    = secretName
	deviceQueue = "mqtt-subscription-" + deviceID + "qos1"
	deviceTopic = "plant/" + secretName
)

// tenantDefinitions declares a tenant. The objects named mine are for the user who plays the rows.
const tenantDefinitions = `{
	"vhosts": [{"name": "{vhost}", "description": "secret-name", "ignore_transaction_id": false}],
	"users": [
		{"name": "{owner}", "password_hash": "{hash}", "tags": ["policymaker"]},
		{"name": "{user}", "password_hash": "{hash}", "tags": [], "limits": {"max-channels": 100}},
		{"name": "{user}-idle", "password_hash": "{hash}", "tags": []}],
	"permissions": [
		{"vhost": "{vhost}", "user": "root", "configure": ".*", "write": ".*", "read": ".*"},
		{"vhost": "{vhost}", "user": "{owner}", "configure": ".*", "write": ".*", "read": ".*"},
		{"vhost": "{vhost}", "user": "{user}", "configure": "secret-name", "write": "", "read": ""}],
	"topic_permissions": [{"vhost": "{vhost}", "user": "{user}", "exchange": "events", "write": "secret-name", "read": ""}],
	"global_parameters": [{"name": "note", "value": "a note"}],
	"parameters": [
		{"vhost": "{vhost}", "component": "vhost-limits", "name": "limits", "value": {"max-queues": 987}},
		{"vhost": "{vhost}", "component": "federation-upstream", "name": "unused", "value": {"uri": "amqp://secret-name:secret-bridge@"}},
		{"vhost": "{vhost}", "component": "operator_policy", "name": "rule",
			"value": {"pattern": "secret-name", "definition": {"max-length": 99}, "apply-to": "queues"}}],
	"policies": [{"vhost": "{vhost}", "name": "rule", "pattern": "secret-name", "definition": {"max-length": 99}, "apply-to": "queues"}],
	"exchanges": [
		{"vhost": "{vhost}", "name": "events", "type": "topic", "durable": true, "arguments": {"note": "secret-name"}},
		{"vhost": "{vhost}", "name": "archive", "type": "fanout", "durable": true},
		{"vhost": "{vhost}", "name": "mine", "type": "fanout", "durable": true}],
	"queues": [
		{"vhost": "{vhost}", "name": "orders", "durable": true, "arguments": {"note": "secret-name"}},
		{"vhost": "{vhost}", "name": "journal", "durable": true, "arguments": {"x-queue-type": "stream"}},
		{"vhost": "{vhost}", "name": "secret-name", "durable": true},
		{"vhost": "{vhost}", "name": "empty", "durable": true},
		{"vhost": "{vhost}", "name": "scheduled", "durable": true},
		{"vhost": "{vhost}", "name": "watched", "durable": true},
		{"vhost": "{vhost}", "name": "mine", "durable": true}],
	"bindings": [
		{"vhost": "{vhost}", "source": "events", "destination": "orders", "destination_type": "queue", "routing_key": "plant.orders"},
		{"vhost": "{vhost}", "source": "events", "destination": "orders", "destination_type": "queue", "routing_key": "plant.secret-name"},
		{"vhost": "{vhost}", "source": "events", "destination": "journal", "destination_type": "queue", "routing_key": "plant.orders"},
		{"vhost": "{vhost}", "source": "events", "destination": "secret-name", "destination_type": "queue", "routing_key": "plant.orders"},
		{"vhost": "{vhost}", "source": "events", "destination": "archive", "destination_type": "exchange", "routing_key": "plant.secret-name"},
		{"vhost": "{vhost}", "source": "mine", "destination": "mine", "destination_type": "queue", "routing_key": ""}]
}`

// tenant is a virtual host with its users, objects, messages and connections. Cells share it until one changes it.
type tenant struct {
	*broker
	t *testing.T // of the cell that is using it

	vhost, ownerName, userName string
	owner                      *amqpClient // stays connected, with a consumer
	known                      *snapshot   // nil if the state has to be read again
	spent                      bool        // it has changed, so the next cell needs a new one
}

// newTenant creates a tenant. An empty vhost chooses a new name.
func (b *broker) newTenant(t *testing.T, vhost string) *tenant {
	t.Helper()
	n := b.serial.Add(1)
	v := &tenant{broker: b, t: t, vhost: cmp.Or(vhost, fmt.Sprint("tenant-", n)), ownerName: fmt.Sprint("owner-", n), userName: fmt.Sprint(secretUser, n)}
	switch b.setup {
	case severalGroups:
		v.place()
	case sharded:
		v.admin("PUT /api/vhosts/{vhost}", object{"shards": 2})
	}
	v.admin("POST /api/definitions", tenantDefinitions)
	if b.setup == sharded {
		v.addPartitions()
	}

	v.owner = v.dialAMQP(&transcript{}, "amqp", v.ownerName, password, amqp.Table{"connection_name": secretConnection})
	v.owner.call(&amqp.BasicConsume{Queue: "watched", ConsumerTag: secretName})
	v.owner.call(&amqp.ConfirmSelect{})
	v.owner.publish("events", "plant.orders", secretBody, &amqp.Properties{MessageID: secretID, CorrelationID: v.vhost})
	v.owner.publish("events", "plant.orders", secretBody, nil)
	v.owner.publish("", "scheduled", secretBody, &amqp.Properties{Headers: amqp.Table{"x-opt-delivery-delay": (24 * time.Hour).Milliseconds()}})
	v.owner.publish("mine", "plant.orders", "nothing secret", nil)
	v.owner.mustWork()

	device := v.ownersMQTT(mqtt.Connect{ClientID: []byte(deviceID)})
	device.subscribe(deviceTopic)
	device.disconnect()
	v.awaitNoConsumer(deviceQueue)
	sensor := v.ownersMQTT(mqtt.Connect{Clean: true})
	sensor.publish(mqtt.Publish{Topic: []byte(deviceTopic), Payload: []byte(secretBody), QoS: 1, Retain: true})
	sensor.disconnect()
	return v
}

// awaitNoConsumer waits until a client that has left can no longer take a message from its queue.
func (v *tenant) awaitNoConsumer(queue string) {
	brokertest.Eventually(v.t, "the end of the consumer of "+queue, func() bool {
		v.owner.send(&amqp.QueueDeclare{Queue: queue, Passive: true})
		found, ok := v.owner.answer().(*amqp.QueueDeclareOk)
		return ok && found.ConsumerCount == 0
	})
}

// remove deletes the tenant, which keeps the broker's lists short.
func (v *tenant) remove() {
	var users []struct{ Name string }
	check(v.t, json.Unmarshal(v.admin("GET /api/users?columns=name", nil), &users))
	var names []string
	for _, u := range users {
		if u.Name != root {
			names = append(names, u.Name)
		}
	}
	v.admin("POST /api/users/bulk-delete", object{"users": names})
	v.rootAPI().Do(v.t, "DELETE", v.expand("/api/vhosts/{vhost}"), nil) // a row may have deleted or protected it
}

// expand fills the tenant's names into a path, a scope or a JSON body.
func (v *tenant) expand(text string) string {
	text = strings.ReplaceAll(text, `"{vhost}"`, `"`+v.vhost+`"`)
	for _, p := range [...][2]string{{"{vhost}", url.PathEscape(v.vhost)}, {"{owner}", v.ownerName}, {"{user}", v.userName}, {"{hash}", secretHash}} {
		text = strings.ReplaceAll(text, p[0], p[1])
	}
	return text
}

// admin sends a request as root. The body is nil, JSON text or a value to encode.
func (v *tenant) admin(line string, body any) []byte {
	v.t.Helper()
	text, isText := body.(string)
	if !isText && body != nil {
		encoded, err := json.Marshal(body)
		check(v.t, err)
		text = string(encoded)
	}
	return v.asRoot(v.t, v.expand(line), v.expand(text))
}

// changed records that a row has changed the tenant on purpose.
func (v *tenant) changed() { v.known, v.spent = nil, true }

// send publishes a message as the owner, and waits for its confirm.
func (v *tenant) send(exchange, key, body string) {
	v.t.Helper()
	v.owner.publish(exchange, key, body, nil)
	v.owner.mustWork()
}

// ownersMQTT connects as the owner.
func (v *tenant) ownersMQTT(p mqtt.Connect) *mqttClient {
	p.Version = mqtt.V311
	return v.dialMQTT(&transcript{}, "mqtt", v.ownerName, password, p)
}

func (v *tenant) token(user string, scopes []string, expiry time.Time) string {
	scope := v.expand("mq." + strings.Join(scopes, " mq."))
	return v.sign(fmt.Appendf(nil, `{"sub":%q,"aud":"mq","exp":%d,"scope":%q}`, user, expiry.Unix(), scope))
}

// snapshot is the state that a refused request must not change, with one line for each object.
type snapshot struct {
	global bool // it includes what belongs to no virtual host, such as users
	lines  []string
}

func (v *tenant) snapshot(global bool) *snapshot {
	v.t.Helper()
	s := &snapshot{global: global}
	add := func(section string, list []byte) {
		var entries []json.RawMessage
		if json.Unmarshal(list, &entries) != nil { // a version number, or the virtual host is gone
			return
		}
		for _, e := range entries {
			if line := section + " " + string(e); section == "parameters" || !belongsToActor(line) { // a parameter names its owner
				s.lines = append(s.lines, line)
			}
		}
	}
	get := func(path string) []byte { return []byte(v.rootAPI().Do(v.t, "GET", v.expand(path), nil).Text) }
	path := "/api/definitions/{vhost}"
	if global {
		path = "/api/definitions"
		add("protection", get("/api/vhosts?columns=name,protected_from_deletion"))
	}
	var definitions map[string]json.RawMessage
	check(v.t, json.Unmarshal(get(path), &definitions))
	for section, list := range definitions {
		add(section, list)
	}
	add("contents", get("/api/queues/{vhost}?columns=name,messages,messages_scheduled,state"))
	add("transactions", openTransactions(get("/api/transactions/{vhost}")))
	add("retained", get("/api/mqtt-retained/{vhost}?columns=topic,record"))
	add("subscriptions", get("/api/mqtt-subscriptions/{vhost}"))
	v.owner.roundTrip()
	if !v.owner.ended {
		s.lines = append(s.lines, "the owner is connected")
	}
	slices.Sort(s.lines)
	return s
}

// belongsToActor reports whether a line of a snapshot is about the user who plays the rows, or about its own MQTT sessions.
func belongsToActor(line string) bool {
	return strings.Contains(line, `"`+actorPrefix) || strings.Contains(line, ownClientPrefix)
}

// diff returns the lines that only one of two snapshots has.
func (s *snapshot) diff(after *snapshot) (lines []string) {
	for _, line := range s.lines {
		if _, kept := slices.BinarySearch(after.lines, line); !kept {
			lines = append(lines, "- "+line)
		}
	}
	for _, line := range after.lines {
		if _, old := slices.BinarySearch(s.lines, line); !old {
			lines = append(lines, "+ "+line)
		}
	}
	return lines
}
