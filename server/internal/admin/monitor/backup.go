package monitor

import (
	"fmt"
	"slices"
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

// repairedSeconds is how long a loss is reported after its repair. The operator may not know that the target has changed.
const repairedSeconds = 24 * 3600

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

// MissingBackupFindings reports a leader that has no continuous backup, although another member of its cluster is set up for one.
func (m *Monitor) MissingBackupFindings(members []api.MemberStatus) []Finding {
	i := slices.IndexFunc(members, func(other api.MemberStatus) bool { return slices.Contains(other.Differs, "backup-to") })
	if m.backup != nil || i < 0 {
		return nil
	}
	return []Finding{{
		Kind: BackupStopped, Urgent: true, Text: "nothing is backed up: the leader runs without --backup-to, unlike node " + members[i].Name,
		Advice: "give all nodes the same --backup-to",
	}}
}

func (m *Monitor) backupFindings() []Finding {
	s := m.Backup()
	if s == nil {
		return nil
	}
	all := worstBackupProblem(s)
	if s.Rival != "" {
		all = append(all, Finding{
			Kind:   BackupShared,
			Text:   fmt.Sprintf("another broker has the line %s in %s, so a restore of this one needs --line %s, also with --if-needed", s.Rival, s.Target, s.Line),
			Advice: fmt.Sprintf("when that broker is gone for good, run 'millrace target take-over %s --line %s --original %s'", s.Target, s.Line, s.Rival),
		})
	}
	if s.ErasedBy != "" {
		all = append(all, Finding{
			Kind:   ColdErased,
			Text:   fmt.Sprintf("at %s, the broker of line %s erased messages from cold objects that this broker reads too", s.ErasedAt.Format(time.RFC3339), s.ErasedBy),
			Advice: "those messages are gone from this broker's streams; repeat the erasure here to remove its own copies too",
		})
	}
	return all
}

// worstBackupProblem returns at most one finding. An old newest record is not one: the broker may be idle.
func worstBackupProblem(s *api.BackupSummary) []Finding {
	f := Finding{Advice: "fix the cause if one is named, or check the network to the target; the broker retries by itself"}
	switch {
	case s.Stopped:
		f.Kind, f.Text = BackupStopped, "has stopped"
		f.Advice = "do as the cause says; until then nothing is backed up, and streams keep their new messages on the disks"
	case s.Unreadable:
		f.Kind, f.Text = BackupFault, "cannot be restored whole"
		f.Advice = "bring the objects back; 'millrace restore --verify' checks the result"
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
	case s.LostAge != nil && *s.LostAge < repairedSeconds:
		f.Kind, f.Text = BackupRepaired, fmt.Sprintf("was found incomplete at %s and repaired, so earlier times may be lost", s.Lost.Format(time.RFC3339))
		f.Advice = "check that the right disk is mounted and that nothing else deletes there; 'millrace restore --verify' shows what can be restored"
	default:
		return nil
	}
	overdue := func(age *int64) bool { return age != nil && *age > urgentUnsentSeconds }
	failing := s.Problem != ""
	f.Urgent = s.Stopped || s.Unreadable || overdue(s.OldestUnsentAge) || failing && (s.Gap || s.NewestBaseAge == nil || overdue(s.CheckedAge))
	f.Text = fmt.Sprintf("the backup to %s %s", s.Target, f.Text)
	if s.NewestRecordAge != nil {
		f.Text += fmt.Sprintf("; its newest record is %v old", units.RoundDuration(time.Duration(*s.NewestRecordAge)*time.Second))
	}
	if s.Problem != "" {
		f.Text += "; cause: " + s.Problem
	}
	return []Finding{f}
}
