package mqtt

import (
	"fmt"

	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// mayReceive reports whether the client may be sent a message with this topic now. d is nil for a message that comes from no queue. After
// an error the connection is closing, and the message must be kept. Any goroutine may call it, without a lock.
func (c *conn) mayReceive(d *queue.Delivery, topic []byte) (bool, error) {
	from := ""
	if d != nil {
		from = d.Consumer.QueueName()
	}
	allowed, err := c.Client.Rights.MayReceive(from, topic)
	if err == nil && !allowed && d != nil && c.BridgeHost() != "" { // a bridge loses nothing, and its failure is reported
		err = fmt.Errorf("the bridge's owner may not read the topic %q", topic)
	}
	if err != nil {
		c.Interrupt(&ending{code: mqtt.NotAuthorized, text: err.Error()})
	}
	return allowed, err
}

// withhold disposes of a message that the client may not read. A group's message stays for the other members. Any other is dropped, as in
// Mosquitto, and is not dead-lettered.
func (w *writer) withhold(d *queue.Delivery) {
	if d == nil {
		return
	}
	if d.Consumer.Tag != "" {
		w.conn.Client.Rights.Decline(d)
		return
	}
	w.filtered = appendUnsettled(w.filtered, d)
	w.conn.drop("the subscriber has no read permission for the topic", w.terms.Topic)
}

// halt keeps the writer from sending further messages.
func (o *outbox) halt() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.mu.stuck = true
}

func (c *conn) maySeeSys() bool {
	return c.server.cfg.OpenSubscriptions || c.Client.Rights.MayMonitor()
}

// openFilters applies [Config.OpenSubscriptions] until end is called. It is not for groups, whose forbidden messages would pile up.
func (c *conn) openFilters() (end func()) {
	c.Client.ChecksDeliveries = c.server.cfg.OpenSubscriptions
	return func() { c.Client.ChecksDeliveries = false }
}
