package broker

import (
	"path/filepath"

	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/alarm"
)

// What happens when memory or disk is low (FLOW-02): package alarm finds out, connections that publish are
// blocked by their sessions, and what the broker itself has to write waits for room.

func (b *Broker) newAlarms() *alarm.Watch {
	c := b.cfg.Alarms
	c.Folder, c.Logger = filepath.Join(b.cfg.Data, "log"), b.cfg.Logger
	c.Changed = b.emitAlarms
	return alarm.New(c)
}

// Alarms says whether memory or disk is low.
func (b *Broker) Alarms() *alarm.Watch { return b.alarms }

func (b *Broker) watchAlarms() {
	written := int64(0)
	b.alarms.Run(b.stop, func() bool {
		b.alarms.WorkOff()
		b.store.Reread()
		b.clock.look()
		b.handOverIfFull() // at every check, because no other node may have been ready before
		if b.alarms.Active()&alarm.Disk != 0 || b.voterIsFull() {
			b.store.DiskIsLow()
		}
		b.store.Checkpoints.Notice()
		before := written
		written = b.log.Written()
		return written != before
	})
}

// SetLimits changes the limits of the whole broker while it runs. What exceeds a new one already may stay.
func (b *Broker) SetLimits(limits access.NodeLimits, memory alarm.Limit, diskFree uint64) {
	b.limits.Store(&limits)
	b.alarms.SetLimits(memory, diskFree)
	b.log.SetKeepFree(diskFree)
}
