package monitor

import "github.com/millrace-mq/millrace/internal/api"

// WatchBackup sets the source of [Monitor.Backup], which must not wait for the target. Call it before the monitor is shared, and only
// if there is a continuous backup.
func (m *Monitor) WatchBackup(status func() api.BackupStatus) { m.backup = status }

// Backup returns the state of this group's continuous backup. ok is false if there is none.
func (m *Monitor) Backup() (s api.BackupStatus, ok bool) {
	if m.backup == nil {
		return s, false
	}
	return m.backup(), true
}
