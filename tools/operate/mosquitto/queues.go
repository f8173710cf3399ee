package mosquitto

import (
	"maps"

	"github.com/millrace-mq/millrace/internal/schema"
)

type policy struct {
	VHost      string         `json:"vhost"`
	Name       string         `json:"name"`
	Pattern    string         `json:"pattern"`
	ApplyTo    string         `json:"apply-to"`
	Definition map[string]any `json:"definition"`
}

// queueLimits are the options that limit a client's queue, each with its policy key.
var queueLimits = [][2]string{{"max_queued_messages", "max-length"}, {"max_queued_bytes", "max-length-bytes"}}

// readSessionLimits converts the limits of the sessions' queues to the keys of a policy.
func (c *conversion) readSessionLimits() {
	c.sessionLimits = make(map[string]any)
	for _, limit := range queueLimits {
		o, ok := c.Config.global[limit[0]]
		if !ok {
			continue
		}
		switch n, err := o.number(); {
		case err != nil:
			c.faults = append(c.faults, err)
		case n <= 0:
		case c.Config.global.isTrue("queue_qos0_messages"): // Mosquitto counts only QoS 1 and 2, whatever its manual says
			c.notef("%s: %s is not converted: with queue_qos0_messages, QoS 0 messages would fill the session, which then misses the others", o.where, limit[0])
		default:
			c.sessionLimits[limit[1]] = n
		}
	}
}

// policies returns the policy that limits the sessions, if any. A full session keeps its oldest messages, as in Mosquitto. The setting
// mqtt-skip-full-sessions keeps that from its publishers.
func (c *conversion) policies() []policy {
	if len(c.sessionLimits) == 0 {
		return nil
	}
	definition := maps.Clone(c.sessionLimits)
	definition["overflow"] = "reject-publish"
	return []policy{{c.VHost, "mosquitto-queue-limits", "^" + schema.MQTTQueuePrefix, "queues", definition}}
}
