package mqtt

import (
	"bytes"
	"fmt"

	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/internal/rules/topicfilter"
)

const maxTopic = topicfilter.MaxLength

// maxGroup limits the combined length of group and filter, so that they fit in a queue name.
const maxGroup = 242

// isBridgeState reports whether a topic is where a Mosquitto bridge publishes its connection state: $SYS/broker/connection/ID/state. The
// client identifier may contain slashes. Any client may be a bridge, because only some versions and settings say so in CONNECT.
func isBridgeState(topic []byte) bool {
	rest, ok := bytes.CutPrefix(topic, []byte("$SYS/broker/connection/"))
	return ok && bytes.HasSuffix(rest, []byte("/state"))
}

// reserved reports whether only the broker may publish to a topic.
func reserved(topic []byte) bool {
	if len(topic) == 0 || topic[0] != '$' || isBridgeState(topic) {
		return false
	}
	return bytes.HasPrefix(topic, []byte("$SYS/")) || bytes.HasPrefix(topic, []byte(topicfilter.SharedPrefix)) || bytes.HasPrefix(topic, []byte("$queue/"))
}

// subscription is one subscription of a client. It is immutable.
type subscription struct {
	filter string // without $share
	group  string // empty unless the subscription is shared
	mqtt.Options
	id uint32 // subscription identifier, or 0

	others *[]router.Binding // further bindings with its filter, which end with it; usually nil
}

// name returns the filter as the client sent it.
func (s *subscription) name() string {
	if s.group != "" {
		return topicfilter.SharedPrefix + s.group + "/" + s.filter
	}
	return s.filter
}

// String names the subscription for the log.
func (s *subscription) String() string { return fmt.Sprintf("%s with QoS %d", s.name(), s.QoS) }
