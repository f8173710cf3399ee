package broker

import (
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/wal"
)

// maxColdChecks is how many deliveries a connection gets at once while their checks read from the disk under the state lock.
const maxColdChecks = 32

// autoAckCheck reads a message before a cluster's leader delivers it with auto-ack. That delivery removes the message from every node, so
// the connection's writer would find the damage too late. Guarded by the state lock.
type autoAckCheck struct {
	view *wal.View // nil until the first check; released when the deliveries are passed on
}

// awaitsRepair implements queue.Agenda.AwaitsRepair.
func (vh *VHost) awaitsRepair(lsn segment.LSN) bool {
	if lsn > vh.broker.log.Durable() { // it was written just now, and is read from memory
		return false
	}
	c := &vh.serving.autoAck
	if c.view == nil {
		c.view = vh.broker.NewView()
	}
	err := c.view.Read(lsn, func(segment.Record) error { return nil })
	if err == nil {
		return false
	}
	c.release()
	return vh.broker.reportFault(err)
}

// cold reports whether the last check has read from the disk.
func (c *autoAckCheck) cold() bool { return c.view != nil && c.view.Cold() }

func (c *autoAckCheck) release() {
	if c.view != nil {
		c.view.Release()
	}
}
