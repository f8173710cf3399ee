package mqtt

import (
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/amqp"
)

// A will that is published late reports an old event, so it must not replace a retained message from after its client left. The order
// is that of the log, because the clocks of two leaders may differ.
//
// A keep-alive timeout or a lost relay is noticed late, and the device may have returned by then. Such a client counts as gone since its
// last input.
//
// An outdated will is published without being retained: the standard demands it (MQTT-3.1.2-8), and many devices may share a topic. It is
// dropped only if the broker has held it and a connected client has the same will. That is the device under another client identifier,
// and subscribers would take it for offline.

// leftAfterField holds will.leftAfter in a session's record. Older versions ignore it.
const leftAfterField = "left_after"

// noteHeard must follow each flush, so that a client's own messages never outdate its will.
func (c *conn) noteHeard() {
	if s := c.session; s != nil && s.will != nil && s.will.Retain {
		s.will.heardAfter = c.server.broker.Log().Last()
	}
}

// dateWill notes that the client was gone when the log ended with a record. Only the first call for a will counts.
func (s *session) dateWill(last segment.LSN) {
	if w := s.will; w != nil && w.Retain && w.leftAfter == 0 {
		w.leftAfter = last
	}
}

// appendDate appends leftAfter to table fields, if it is set.
func (w *will) appendDate(fields []byte) []byte {
	if w.leftAfter == 0 {
		return fields
	}
	return append(fields, amqp.Table{leftAfterField: int64(w.leftAfter)}.Raw()...)
}

// readDate is the inverse of appendDate.
func (w *will) readDate(fields []byte) error {
	table, err := amqp.RawTable(fields).Decode()
	record, _ := amqp.Int(table[leftAfterField])
	w.leftAfter = segment.LSN(record)
	return err
}

// outdated reports whether the will's topic has a newer retained message, and whether the will may be dropped if its device is back.
func (w *will) outdated(retained *topics) (outdated, droppable bool) {
	if w.leftAfter == 0 {
		return false, false
	}
	date, isWill := retained.date(string(w.Topic))
	outdated = date > w.leftAfter
	return outdated, outdated && !isWill && (w.heldUntil != 0 || w.graces > 0)
}
