package mqttlink

import (
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/server/internal/rules/topicfilter"
)

// The reason codes that only other brokers send.
const (
	packetIDInUse        mqtt.ReasonCode = 0x91
	payloadFormatInvalid mqtt.ReasonCode = 0x99
	retainNotSupported   mqtt.ReasonCode = 0x9a
	qosNotSupported      mqtt.ReasonCode = 0x9b
)

// blamesMessage reports whether a broker that sends a code would refuse the same message again.
func blamesMessage(code mqtt.ReasonCode) bool {
	switch code {
	case mqtt.MalformedPacket, mqtt.ProtocolError, mqtt.ImplementationError, mqtt.NotAuthorized, mqtt.TopicNameInvalid, mqtt.PacketTooLarge,
		payloadFormatInvalid, retainNotSupported, qosNotSupported:
		return true
	}
	return false
}

// isPartial reports whether an ack is for a message that a full queue has missed.
func isPartial(a mqtt.Ack) bool {
	name, _ := a.Properties.Text(mqtt.UserProperty)
	return string(name) == topicfilter.BridgeProperty
}

// limits say what a broker accepts (MQTT 5.0, 3.2.2.3).
type limits struct {
	// Window limits the unacked messages to the broker.
	Window uint32

	maxPacket int
	maxQoS    uint8
	keepAlive time.Duration

	retains, hasWildcards, hasShared, hasSubscriptionIDs bool
}

func limitsOf(o *Options, v mqtt.Version, announced mqtt.Properties) limits {
	number := func(id mqtt.PropertyID, missing uint32) uint32 {
		if n, ok := announced.Number(id); ok {
			return n
		}
		return missing
	}
	l := limits{
		Window:             min(number(mqtt.ReceiveMaximum, maxWindow), maxWindow),
		maxPacket:          int(min(number(mqtt.MaximumPacketSize, mqtt.MaxPacket), mqtt.MaxPacket)),
		maxQoS:             uint8(number(mqtt.MaximumQoS, 2)),
		keepAlive:          o.URI.Heartbeat,
		retains:            number(mqtt.RetainAvailable, 1) == 1 && !o.NoRetain,
		hasWildcards:       number(mqtt.WildcardSubscriptions, 1) == 1,
		hasShared:          number(mqtt.SharedSubscriptions, 1) == 1,
		hasSubscriptionIDs: number(mqtt.SubscriptionIDs, 1) == 1 && v == mqtt.V5,
	}
	if o.MaxPacket > 0 {
		l.maxPacket = min(l.maxPacket, o.MaxPacket)
	}
	if asked := time.Duration(number(mqtt.ServerKeepAlive, 0)) * time.Second; asked > 0 && (l.keepAlive == 0 || asked < l.keepAlive) {
		l.keepAlive = asked
	}
	return l
}

// check refuses a message that the broker can never take.
func (e *End) check(m *mqtt.Publish) error {
	maxTopic := math.MaxUint16
	if e.uri.IsLocal() {
		maxTopic = topicfilter.MaxLength
	}
	if len(m.Topic) == 0 || len(m.Topic) > maxTopic {
		return fmt.Errorf("%s takes only topics of 1 to %d bytes", e.uri, maxTopic)
	}
	if mqtt.PublishSize(e.version, m, len(m.Payload)) > e.maxPacket { // MQTT-3.2.2-15
		return fmt.Errorf("the message is too large: %s takes packets of up to %d bytes", e.uri, e.maxPacket)
	}
	return nil
}

// checkFilter refuses a filter for which the broker would close the connection.
func (e *End) checkFilter(filter string) error {
	const overhead = 14 // the most that a SUBSCRIBE adds
	switch {
	case !e.hasWildcards && strings.ContainsAny(filter, "+#"):
		return fmt.Errorf("%s has no wildcard subscriptions, which the topic %q needs", e.uri, filter)
	case !e.hasShared && strings.HasPrefix(filter, topicfilter.SharedPrefix):
		return fmt.Errorf("%s has no shared subscriptions, which the topic %q needs", e.uri, filter)
	case len(filter)+overhead > e.maxPacket:
		return fmt.Errorf("%s takes packets of up to %d bytes, too few for the topic %q", e.uri, e.maxPacket, filter)
	}
	return nil
}
