package schema

import "strings"

// KeyPrefix is a class of client state keys. A key is byte 0, the prefix and a name that its owner chooses. The exception is the key
// of a retained message, which is its bare topic; a topic cannot contain byte 0.
type KeyPrefix byte

// The registered prefixes. A new one takes an unused letter, and a row in owners.
const (
	MQTTRetained KeyPrefix = 0   // a retained message
	MQTTSession  KeyPrefix = 's' // a CONNECT packet with expiry, user and will, and the time when the client left
	MQTTGroups   KeyPrefix = 'g' // SUBSCRIBE packets with the shared subscriptions
	MQTTReceived KeyPrefix = 'i' // a packet identifier that the client chose
	MQTTReleased KeyPrefix = 'o' // a packet identifier that the broker chose
	MQTTClaimed  KeyPrefix = 'm' // a PUBLISH packet of a shared subscription, by its identifier

	ShovelProgress KeyPrefix = 'p' // how many messages a shovel has left to move, and its offset in a stream; the names of links' own queues
	BridgeNumbers  KeyPrefix = 'n' // a page of the sequence numbers that a link has given to messages
	BridgeCleanup  KeyPrefix = 'c' // the settings with which a link removes its queue at a source; tools must not show them
	BridgePause    KeyPrefix = 'h' // exists while the bridges of a restored virtual host are paused
)

// MQTT is the owner of the MQTT front end's prefixes.
const MQTT = "mqtt"

// Bridge is the owner of the prefixes of shovels and federation.
const Bridge = "bridge"

// owners does not compile if a letter is used twice.
var owners = [256]string{
	MQTTRetained: MQTT, MQTTSession: MQTT, MQTTGroups: MQTT, MQTTReceived: MQTT, MQTTReleased: MQTT, MQTTClaimed: MQTT,
	ShovelProgress: Bridge, BridgeNumbers: Bridge, BridgeCleanup: Bridge, BridgePause: Bridge,
}

// PrefixOf returns the prefix of a key.
func PrefixOf(key string) KeyPrefix {
	if len(key) < 2 || key[0] != 0 {
		return MQTTRetained
	}
	return KeyPrefix(key[1])
}

// Owner returns the front end that registered the prefix, or "" if none has.
func (p KeyPrefix) Owner() string { return owners[p] }

// Key returns the key for a name under the prefix, which must not be MQTTRetained.
func (p KeyPrefix) Key(name string) string { return string([]byte{0, byte(p)}) + name }

// MQTTQueuePrefix begins the name of an MQTT session's queue.
const MQTTQueuePrefix = "mqtt-subscription-"

// MQTTStoredSuffix ends the name of the queue of an MQTT session that may get messages with QoS 1 or 2.
const MQTTStoredSuffix = "qos1"

// MQTTQueue returns the name of an MQTT session's queue.
func MQTTQueue(clientID, suffix string) string { return MQTTQueuePrefix + clientID + suffix }

// MQTTSharedPrefix begins the name of the queue of a shared MQTT subscription.
const MQTTSharedPrefix = "mqtt-shared-"

// MQTTSharedQueue returns the name of the queue of a shared MQTT subscription.
func MQTTSharedQueue(group, filter string) string { return MQTTSharedPrefix + group + "/" + filter }

// IsMQTTQueue reports whether a name is that of the queue of an MQTT session or of a shared subscription.
func IsMQTTQueue(name string) bool {
	return strings.HasPrefix(name, MQTTQueuePrefix) || strings.HasPrefix(name, MQTTSharedPrefix)
}

// DefaultExchange is the name of the default exchange in permissions, refusals and the API.
const DefaultExchange = "amq.default"

// RefusesDefaultExchange reports whether the text of an access refusal is about the default exchange. AMQP has no field for that, and
// RabbitMQ uses the same words.
func RefusesDefaultExchange(text string) bool {
	return strings.Contains(text, "exchange '"+DefaultExchange+"'")
}
