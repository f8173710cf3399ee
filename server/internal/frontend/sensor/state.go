package sensor

import (
	"encoding/json"

	"github.com/millrace-mq/millrace/internal/wire/mqtt"
)

const (
	// WakeMethod is the Authentication Method of a CONNECT that only continues a sleep. It is refused unless the session is asleep, and by
	// every older broker.
	WakeMethod = "x-millrace-wake"
	// MessagesWait is the code of the broker's AUTH if deliveries may follow it.
	MessagesWait mqtt.ReasonCode = 0x18
	// MaxPacket limits a packet with a state, and MaxWill the payload of its will, in bytes.
	MaxPacket, MaxWill = 160 << 10, 4096
	// TopicProperty names the user properties in [State.Topics].
	TopicProperty = "topic"

	stateProperty = "x-millrace-sensor"
)

// State is what a sensor's session has besides its subscriptions and messages.
type State struct {
	// Clean and KeepAlive are from the sensor's CONNECT.
	Clean     bool   `json:"clean,omitempty"`
	KeepAlive uint16 `json:"keep_alive,omitempty"`
	// Sleep is the duration that the sensor has announced, in seconds. It is 0 if the sensor is active or has disconnected.
	Sleep uint16 `json:"sleep,omitempty"`
	// Paused keeps the sensor's messages in their queues.
	Paused bool `json:"paused,omitempty"`
	// KeepsWill asks for the stored will, if the CONNECT has none.
	KeepsWill bool `json:"keeps_will,omitempty"`
	// Topics has a user property for each topic id. Only the gateway reads their values.
	Topics mqtt.Properties `json:"-"`

	// The broker sets the other fields.

	// Will outlasts a disconnect and its own publication (MQTT-SN 1.2, 6.3).
	Will *mqtt.Will `json:"will,omitempty"`
	// LostAt is when a sleeping sensor counts as lost, in ms.
	LostAt int64 `json:"lost_at,omitempty"`
	// User is the hash of the only user who gets the state back.
	User uint64 `json:"user,omitempty"`
}

// Heard starts the sleep again at now, in ms. The sensor may be late by half of its duration.
func (s *State) Heard(now int64) {
	s.LostAt = 0
	if s.Sleep > 0 {
		s.LostAt = now + int64(s.Sleep)*1500
	}
}

// AppendTo appends the state as user properties.
func (s *State) AppendTo(p mqtt.Properties) mqtt.Properties {
	text, _ := json.Marshal(s) // all its fields encode
	return append(p.AppendPair([]byte(stateProperty), text), s.Topics...)
}

// Parse returns the state among a packet's properties, or nil if there is no valid one. It borrows nothing.
func Parse(all mqtt.Properties) (s *State) {
	if len(all) > MaxPacket {
		return nil
	}
	for p := range all.All() {
		switch {
		case p.ID != mqtt.UserProperty:
		case string(p.Text) == stateProperty:
			s = new(State)
			if json.Unmarshal(p.Value, s) != nil {
				return nil
			}
		case string(p.Text) == TopicProperty && s != nil:
			s.Topics = s.Topics.AppendProperty(p)
		}
	}
	return s
}

// AppendAuth appends an AUTH packet, which has the fields of a DISCONNECT.
func AppendAuth(dst []byte, fields mqtt.Disconnect) []byte {
	packet := mqtt.AppendDisconnect(dst, mqtt.V5, &fields)
	packet[len(dst)] = byte(mqtt.AUTH) << 4
	return packet
}
