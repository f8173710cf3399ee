package broker

import (
	"path/filepath"

	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/alarm"
)

// Package alarm detects low memory and disk space (FLOW-02). Front ends then block publishing connections, and the broker's own writes wait
// for disk space.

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
		b.store.IndexFolder.Reread()
		b.clock.checkSystemTime()
		b.reportDiskSpace() // at every check, because no other node may have been ready before
		if b.alarms.Active()&alarm.Disk != 0 {
			b.store.Floor.DiskIsLow()
		}
		b.store.Compactor.CheckPressure()
		b.Tier.CheckDisk()
		b.noticeGrowth()
		before := written
		written = b.log.Written()
		return written != before
	})
}

// SetLimits changes the broker-wide limits at run time. Existing usage above a new limit is not affected.
func (b *Broker) SetLimits(limits access.NodeLimits, memory alarm.Limit, diskFree uint64) {
	b.limits.Store(&limits)
	b.alarms.SetLimits(memory, diskFree)
	b.log.SetKeepFree(diskFree)
}
