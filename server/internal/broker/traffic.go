package broker

import "github.com/millrace-mq/millrace/server/internal/queue"

// TrafficCounts is the sum of the [Traffic] of several connections.
type TrafficCounts struct{ Received, Reads, Sent, Writes uint64 }

func (t *TrafficCounts) add(o TrafficCounts) {
	t.Received += o.Received
	t.Reads += o.Reads
	t.Sent += o.Sent
	t.Writes += o.Writes
}

// traffic is zero for an internal connection.
func (c *Connection) traffic() TrafficCounts {
	f := c.Facts()
	if f == nil {
		return TrafficCounts{}
	}
	return TrafficCounts{f.Received.Load(), f.Reads.Load(), f.Sent.Load(), f.Writes.Load()}
}

// Traffic returns the traffic of the virtual host's open and closed connections, now and span ms ago. span is 0 without an earlier sample.
func (vh *VHost) Traffic() (now, before TrafficCounts, span int64) {
	at := vh.broker.Now()
	vh.connections.Lock()
	defer vh.connections.Unlock()
	now = vh.connections.past.traffic
	for c := range vh.connections.open {
		now.add(c.traffic())
	}
	before, span = vh.connections.trafficSamples.Look(at, now)
	return now, before, span
}

// protocolOf returns the protocol under which a connection is counted. Internal connections count as AMQP.
func protocolOf(f *Facts) queue.Protocol {
	if f != nil {
		switch f.Protocol {
		case "AMQP 1-0":
			return queue.AMQP10
		case "stream":
			return queue.StreamProtocol
		case "STOMP 1.0", "STOMP 1.1", "STOMP 1.2":
			return queue.STOMP
		case "AMQP 0-10":
			return queue.AMQP010
		case "MQTT 3-1", "MQTT 3-1-0":
			return queue.MQTT310
		case "MQTT 3-1-1":
			return queue.MQTT311
		case "MQTT 5-0":
			return queue.MQTT50
		}
	}
	return queue.AMQP091
}

// CountAs sets the protocol under which an internal connection is counted. Call it before opening a session.
func (c *Connection) CountAs(p queue.Protocol) {
	c.vhost.connections.Lock()
	defer c.vhost.connections.Unlock()
	c.protocol = p
}

// CountedAs returns the protocol under which a client's connection is counted.
func (c *Connection) CountedAs() queue.Protocol { return protocolOf(c.Facts()) }
