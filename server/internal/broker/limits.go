package broker

import (
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/alarm"
)

// SetLimits changes the limits of the whole broker while it runs. What exceeds a new one already may stay.
func (b *Broker) SetLimits(limits access.NodeLimits, memory alarm.Limit, diskFree uint64) {
	b.limits.Store(&limits)
	b.alarms.SetLimits(memory, diskFree)
	b.log.SetKeepFree(diskFree)
}
