package mosquitto

import "github.com/millrace-mq/millrace/internal/schema"

type policy struct {
	VHost      string           `json:"vhost"`
	Name       string           `json:"name"`
	Pattern    string           `json:"pattern"`
	ApplyTo    string           `json:"apply-to"`
	Definition map[string]int64 `json:"definition"`
}

// queueLimits are the options that limit a client's queue, each with its policy key.
var queueLimits = [][2]string{{"max_queued_messages", "max-length"}, {"max_queued_bytes", "max-length-bytes"}}

// policies converts the limits of the sessions' queues. A full queue drops its oldest message, although Mosquitto drops the newest:
// with reject-publish, one offline subscriber would get MQTT 3 publishers disconnected.
func (c *conversion) policies() []policy {
	definition := make(map[string]int64)
	for _, limit := range queueLimits {
		o, ok := c.Config.global[limit[0]]
		if !ok {
			continue
		}
		if n, err := o.number(); err != nil {
			c.faults = append(c.faults, err)
		} else if n > 0 {
			definition[limit[1]] = n
			c.notef("%s: %s becomes a policy; a full session drops its oldest message, not the newest as in Mosquitto", o.where, limit[0])
		}
	}
	if len(definition) == 0 {
		return nil
	}
	return []policy{{c.VHost, "mosquitto-queue-limits", "^" + schema.MQTTQueuePrefix, "queues", definition}}
}
