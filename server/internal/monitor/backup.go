package monitor

import (
	"fmt"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/units"
)

// A record may wait this long for the backup before that is reported, and before it is urgent. Retries never fix some causes, such as
// revoked credentials.
const (
	maxUnsentSeconds    = 60
	urgentUnsentSeconds = 3600
)

// WatchBackup sets the source of [Monitor.Backup], which must not wait for the target. Call it before the monitor is shared, and only
// if there is a continuous backup.
func (m *Monitor) WatchBackup(status func() api.BackupStatus) { m.backup = status }

// Backup returns the state of this group's continuous backup, or nil if there is none.
func (m *Monitor) Backup() *api.BackupSummary {
	if m.backup == nil {
		return nil
	}
	s := m.backup()
	return s.At(time.UnixMilli(m.broker.Now()))
}

// backupFindings returns the worst problem of the continuous backup. An old newest record is not one: the broker may be idle.
func (m *Monitor) backupFindings() []Finding {
	s := m.Backup()
	f := Finding{Advice: "fix the cause if one is named, or check the network to the target; the broker retries by itself"}
	switch {
	case s == nil:
		return nil
	case s.Stopped:
		f.Kind, f.Text = BackupStopped, "has stopped"
		f.Advice = "fix the cause or choose another --backup-to, then restart the broker"
	case s.Gap:
		f.Kind, f.Text = BackupGap, "has a gap: newer records cannot be restored until a new base backup is complete"
	case s.NewestBaseAge == nil && s.Problem == "":
		f.Kind, f.Text = BackupNoBase, "has no base backup yet, so nothing can be restored"
		f.Advice = "wait for the first upload, which holds all stored messages"
	case s.NewestBaseAge == nil: // the target may have one that could not be listed
		f.Kind, f.Text = BackupNoBase, "has no known base backup, which a restore needs"
	case s.OldestUnsentAge != nil && *s.OldestUnsentAge > maxUnsentSeconds:
		f.Kind, f.Text = BackupBehind, fmt.Sprintf("is %v behind", units.RoundDuration(time.Duration(*s.OldestUnsentAge)*time.Second))
	case s.Problem != "":
		f.Kind, f.Text = BackupFault, "is failing"
	default:
		return nil
	}
	f.Urgent = s.Stopped || s.OldestUnsentAge != nil && *s.OldestUnsentAge > urgentUnsentSeconds
	f.Text = fmt.Sprintf("the backup to %s %s", s.Target, f.Text)
	if s.NewestRecordAge != nil {
		f.Text += fmt.Sprintf("; its newest record is %v old", units.RoundDuration(time.Duration(*s.NewestRecordAge)*time.Second))
	}
	if s.Problem != "" {
		f.Text += "; cause: " + s.Problem
	}
	return []Finding{f}
}
