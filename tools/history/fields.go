package history

import (
	"fmt"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/amqp"
)

// fieldError returns the reader's error, if any, marked as corruption.
func fieldError(f *schema.Fields) error {
	if f.Err == nil {
		return nil
	}
	return fmt.Errorf("topology record: %w: %w", f.Err, segment.ErrCorrupt)
}

// readQueueID returns a queue's id. The record that declares a queue omits it, because it is that record's LSN. lsn is 0 in a snapshot.
func readQueueID(f *schema.Fields, lsn segment.LSN) segment.QueueID {
	if lsn == 0 || f.Has("id") {
		return segment.QueueID(f.Int("id"))
	}
	return segment.QueueID(lsn)
}

// readConsumer tolerates missing fields, because the record is only history.
func readConsumer(f *schema.Fields, at Moment) *Consumer {
	c := &Consumer{Started: at, Fields: f.Table}
	id, _ := amqp.Int(f.Table["queue"])
	channel, _ := amqp.Int(f.Table["channel"])
	c.Queue, c.Channel = segment.QueueID(id), uint16(channel)
	c.Tag, _ = f.Table["tag"].(string)
	c.User, _ = f.Table["user"].(string)
	c.Connection, _ = f.Table["connection"].(string)
	c.NoAck, _ = f.Table["no_ack"].(bool)
	c.Exclusive, _ = f.Table["exclusive"].(bool)
	return c
}
