package admin_test

import (
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
)

func TestIdleBackupIsOldButNotBehind(t *testing.T) {
	f := newMetricsFixture(t)
	if strings.Contains(f.text("/metrics"), "millrace_backup") {
		t.Error("a broker without a backup has its metrics")
	}
	f.metrics.Monitor.WatchBackup(func() api.BackupStatus { return api.BackupStatus{NewestRecord: time.Now().Add(-time.Hour)} })
	for _, path := range []string{"/metrics", "/metrics/per-object"} {
		all := f.read(path)
		age, behind := f.value(all, "millrace_backup_newest_record_age_seconds"), f.value(all, "millrace_backup_oldest_unsent_age_seconds")
		if needsBase := f.value(all, "millrace_backup_needs_base"); age < 3500 || behind != 0 || needsBase != 1 {
			t.Errorf("%s: age %v, behind %v, needs a base %v", path, age, behind, needsBase)
		}
	}
}
