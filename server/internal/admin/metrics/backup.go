package metrics

import (
	"cmp"

	dto "github.com/prometheus/client_model/go"

	"github.com/millrace-mq/millrace/internal/api"
)

// backupMetrics have series only on a leader with a continuous backup.
var backupMetrics = []metric{
	{
		heading{"", "millrace_backup_newest_record_age_seconds", "Age of the newest backed-up record. It also grows while the broker is idle.", gauge},
		backupAge(func(b *api.BackupSummary) *int64 { return b.NewestRecordAge }),
	},
	{
		heading{"", "millrace_backup_oldest_unsent_age_seconds", "Age of the oldest record that the backup lacks; 0 if it has all.", gauge},
		backupAge(func(b *api.BackupSummary) *int64 { return cmp.Or(b.OldestUnsentAge, new(int64)) }),
	},
	{
		heading{"", "millrace_backup_newest_base_age_seconds", "Age of the newest base backup.", gauge},
		backupAge(func(b *api.BackupSummary) *int64 { return b.NewestBaseAge }),
	},
	{
		heading{"", "millrace_backup_loss_age_seconds", "Time since this leader last found that the target had lost objects.", gauge},
		backupAge(func(b *api.BackupSummary) *int64 { return b.LostAge }),
	},
	{
		heading{"", "millrace_backup_needs_base", "1 while new records cannot be restored: before the first base backup, or after a gap.", gauge},
		backupFlag(func(b *api.BackupSummary) bool { return b.NewestBaseAge == nil || b.Gap }),
	},
	{
		heading{"", "millrace_backup_failing", "1 if the backup's latest attempt has failed.", gauge},
		backupFlag(func(b *api.BackupSummary) bool { return b.Problem != "" }),
	},
	{
		heading{"", "millrace_backup_stopped", "1 if the backup has stopped and needs an operator.", gauge},
		backupFlag(func(b *api.BackupSummary) bool { return b.Stopped }),
	},
}

// backupAge has no series while read returns nil.
func backupAge(read func(*api.BackupSummary) *int64) func(*scrape) []*dto.Metric {
	return func(s *scrape) []*dto.Metric {
		if s.backup == nil || read(s.backup) == nil {
			return nil
		}
		return []*dto.Metric{series(float64(*read(s.backup)))}
	}
}

func backupFlag(read func(*api.BackupSummary) bool) func(*scrape) []*dto.Metric {
	return func(s *scrape) []*dto.Metric {
		if s.backup == nil {
			return nil
		}
		return []*dto.Metric{series(truth(read(s.backup)))}
	}
}
