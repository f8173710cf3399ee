package stomp

import (
	"bytes"
	"math"
	"strconv"

	"github.com/millrace-mq/millrace/server/internal/queue"
)

// A message's id has the connection's id, a mark and the delivery's tag. So an ack from before a reconnect settles no other message.
const (
	individualMark = "@@"
	cumulativeMark = "@@c"
)

func (c *conn) appendID(dst []byte, header string, u *subscription, tag queue.Tag) []byte {
	dst = append(append(append(dst, header...), c.id...), u.mark...)
	return append(strconv.AppendUint(dst, uint64(tag), 10), '\n')
}

// parseID reads the id in an ACK or a NACK.
func (c *conn) parseID() (tag queue.Tag, cumulative bool, err error) {
	name := "message-id"
	if c.version == "1.2" {
		name = "id"
	}
	id := c.frame.Get(name)
	if id == nil {
		return 0, false, mistake("Missing header", "%q must include the %q header\n", c.frame.Command, name)
	}
	id, ours := bytes.CutPrefix(bytes.TrimSpace(id), []byte(c.id))
	id, cumulative = bytes.CutPrefix(id, []byte(cumulativeMark))
	n, err := strconv.ParseUint(string(bytes.TrimPrefix(id, []byte(individualMark))), 10, 63)
	if !ours || err != nil {
		return 0, false, mistake("Invalid header", "The %q header names no message of this connection\n", name)
	}
	return queue.Tag(n), cumulative, nil
}

func (c *conn) ack() error { return c.settle(queue.Acked) }

func (c *conn) nack() error {
	if c.flag("requeue", true) {
		return c.settle(queue.Returned)
	}
	return c.settle(queue.Rejected)
}

// settle ignores a message that is settled already, because a cumulative ack may have covered it.
func (c *conn) settle(o queue.Outcome) error {
	tag, cumulative, err := c.parseID()
	if err != nil {
		return err
	}
	tx, err := c.transaction()
	if err != nil {
		return err
	}
	tags := []queue.Tag{tag}
	if cumulative {
		tags = c.covered(tag, tx)
	}
	if tx != nil {
		return c.settleIn(tx, tags, o)
	}
	for _, tag := range tags {
		c.session.SettleIfPending(tag, o)
	}
	if c.unsynced = true; c.frame.Get("receipt") != nil { // the receipt says that it has taken effect
		return c.flush()
	}
	return nil
}

// covered returns the deliveries that a cumulative ack settles: those of its own subscription only. tx may be nil.
func (c *conn) covered(last queue.Tag, tx *transaction) (tags []queue.Tag) {
	named := c.session.Pending(nil, last, last, 1)
	if len(named) == 0 {
		return nil
	}
	u := named[0].Consumer.Link.(*subscription)
	after := u.settledTo
	if tx == nil {
		u.settledTo = max(after, last)
	} else {
		after = max(after, tx.settledTo[u])
		tx.settledTo[u] = max(after, last)
	}
	for _, p := range c.session.Pending(named[:0], after+1, last, math.MaxInt) {
		if p.Consumer == u.consumer {
			tags = append(tags, p.Tag)
		}
	}
	return tags
}
