package spec

import (
	"math"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/millrace-mq/millrace/server/internal/rules/topicfilter"
)

// MQTTProtocol is that of both ends of an MQTT bridge.
const MQTTProtocol Protocol = "mqtt"

const mqttTopicsKey, maxMQTTTopics = "mqtt-topics", 1000

// MQTT describes a shovel that joins the MQTT topics of its virtual host with those of another broker, its destination.
type MQTT struct {
	ClientID string // at the other broker
	In, Out  []TopicRule
	// LocalStateTopic and RemoteStateTopic, unless empty, have a retained 1 while the bridge is connected, and otherwise 0.
	LocalStateTopic, RemoteStateTopic string
	MQTTPeer
}

// MQTTPeer says what the other broker accepts. Before MQTT 5.0 it cannot announce that.
type MQTTPeer struct {
	Legacy     bool // do not try MQTT 5.0
	TryPrivate bool // offer Mosquitto's bridge flag with MQTT 3.1.1
	NoRetain   bool
	MaxPacket  int // in bytes; 0 is no limit
}

// TopicRule selects the topics that match Filter, and replaces their prefix From with To.
type TopicRule struct {
	Filter, From, To string
	QoS              uint8
}

// newTopicRule returns the rule for a pattern below the prefix from. Either can make it a shared subscription, whose group is part of no topic.
func newTopicRule(from, pattern, to string, qos int) (r TopicRule, valid bool) {
	r = TopicRule{from + pattern, afterGroup(from, pattern), afterGroup(to, pattern), uint8(qos)}
	_, isShared, valid := topicfilter.ParseShared(r.Filter)
	return r, valid || !isShared
}

// afterGroup returns the part of a prefix that follows the group of a shared subscription.
func afterGroup(prefix, pattern string) string {
	group, _ := topicfilter.CutGroup(prefix + pattern)
	return prefix[min(len(group), len(prefix)):]
}

// IsShared reports whether the rule has a shared subscription.
func (r TopicRule) IsShared() bool { return r.Topics() != r.Filter }

// Topics returns the filter without the group of a shared subscription.
func (r TopicRule) Topics() string {
	_, topics := topicfilter.CutGroup(r.Filter)
	return topics
}

// Map returns the name of a topic at the other end.
func (r TopicRule) Map(topic string) (mapped string, matches bool) {
	if topic+"/" == r.From { // a/# also matches a
		return strings.TrimSuffix(r.To, "/"), r.Topics() == r.From+"#" && len(r.To) > 1
	}
	return r.To + strings.TrimPrefix(topic, r.From), topicfilter.Overlap(r.Topics(), topic)
}

// MayEcho reports whether the bridge subscribes at the other broker to a topic that it publishes there.
func (m *MQTT) MayEcho() bool { return echoes(m.Out, m.In) }

// echoes reports whether one of the rules in fetches a topic that one of the rules out publishes.
func echoes(out, in []TopicRule) bool {
	return slices.ContainsFunc(out, func(o TopicRule) bool {
		published := o.To + strings.TrimPrefix(o.Topics(), o.From)
		return slices.ContainsFunc(in, func(i TopicRule) bool { return topicfilter.Overlap(i.Topics(), published) })
	})
}

// Shared returns the rules that have a shared subscription.
func Shared(rules []TopicRule) []TopicRule {
	return slices.DeleteFunc(slices.Clone(rules), func(r TopicRule) bool { return !r.IsShared() })
}

// refuseLoops refuses settings with which a message could circle forever. A shared subscription cannot have No Local (MQTT-3.8.3-4),
// so for a shared outgoing topic only the other broker can keep the bridge's messages from returning.
func (f *fields) refuseLoops(m *MQTT) {
	switch out := Shared(m.Out); {
	case echoes(out, Shared(m.In)):
		f.fault("%s has a topic that is shared in both directions, so its messages would circle forever", mqttTopicsKey)
	case !m.TryPrivate && echoes(out, m.In):
		f.fault("%s has a shared outgoing topic that also comes in, so without mqtt-try-private its messages could circle forever", mqttTopicsKey)
	}
}

func (f *fields) mqttShovel() Shovel {
	m := &MQTT{ClientID: f.name("mqtt-client-id", "")}
	s := Shovel{MQTT: m, ReconnectDelay: f.reconnectDelay(DefaultReconnectDelay)}
	s.Destination.End = End{Protocol: MQTTProtocol, URIs: f.uris("uri", "")}
	if m.ClientID == "" {
		f.fault("mqtt-client-id is required; it names the session at the other broker")
	}
	_, value := f.find(mqttTopicsKey)
	lines, _ := value.([]any)
	if len(lines) == 0 || len(lines) > maxMQTTTopics {
		f.fault("%s must be a list of 1 to %d texts", mqttTopicsKey, maxMQTTTopics)
	}
	for i, line := range lines {
		if text, _ := line.(string); !m.add(text) {
			f.fault("item %d of %s is not PATTERN [in|out|both [QOS [LOCAL-PREFIX REMOTE-PREFIX]]]", i+1, mqttTopicsKey)
			break
		}
	}
	m.Legacy = choice(f, "mqtt-version", "5", "5", "3.1.1") != "5"
	m.TryPrivate = f.flag(!m.Legacy || m.MayEcho(), "mqtt-try-private") // a broker that hangs up on MQTT 5.0 may do so on the flag too
	m.NoRetain, m.MaxPacket = !f.flag(true, "mqtt-retain"), int(f.number(0, 0, math.MaxInt32, "mqtt-max-packet-size"))
	f.refuseLoops(m)
	f.mqttNotifications(m)
	return s
}

func (f *fields) mqttNotifications(m *MQTT) {
	topic := f.text("mqtt-notification-topic", "$SYS/broker/connection/"+m.ClientID+"/state")
	where := choice(f, "mqtt-notifications", "none", "none", "local", "both")
	if where == "none" {
		return
	}
	if !topicfilter.Valid(topic) || strings.ContainsAny(topic, "+#") || strings.ContainsFunc(topic, unicode.IsControl) {
		f.fault("mqtt-notification-topic must be a topic of 1 to %d bytes, without wildcards", topicfilter.MaxLength)
	}
	isState := strings.HasPrefix(topic, "$SYS/broker/connection/") && strings.HasSuffix(topic, "/state")
	if strings.HasPrefix(topic, "$SYS/") && !isState {
		f.fault("below $SYS, mqtt-notification-topic must be $SYS/broker/connection/NAME/state")
	}
	m.LocalStateTopic = topic
	if where == "both" {
		m.RemoteStateTopic = topic
	}
}

// topicWord matches a word of a topic line. Quotes belong to a word, unless they enclose nothing or a text with spaces.
var topicWord = regexp.MustCompile(`"[^"]*[ \p{Z}][^"]*"|[^\s\v\x{85}\p{Z}]+`)

// add reads the value of a topic line of mosquitto.conf.
func (m *MQTT) add(line string) bool {
	words, given := []string{"", "out", "0", "", ""}, topicWord.FindAllString(line, -1)
	for i := range copy(words, given) {
		if words[i] == `""` || strings.ContainsFunc(words[i], unicode.IsSpace) {
			words[i] = strings.Trim(words[i], `"`)
		}
	}
	pattern, direction, qos, local, remote := words[0], strings.ToLower(words[1]), slices.Index([]string{"0", "1", "2"}, words[2]), words[3], words[4]
	out, outValid := newTopicRule(local, pattern, remote, qos)
	in, inValid := newTopicRule(remote, pattern, local, qos)
	if direction != "in" {
		m.Out = append(m.Out, out)
	}
	if direction != "out" {
		m.In = append(m.In, in)
	}
	return len(given) <= len(words) && qos >= 0 && slices.Contains([]string{"in", "out", "both"}, direction) && outValid && inValid &&
		!strings.ContainsAny(local+remote, "+#") && !strings.ContainsRune(line, 0) && topicfilter.Valid(local+pattern) && topicfilter.Valid(remote+pattern)
}

// schemeIn returns the scheme that the URIs of a parameter must have.
func schemeIn(values map[string]any) string {
	if values[mqttTopicsKey] != nil {
		return "mqtt"
	}
	return "amqp"
}
