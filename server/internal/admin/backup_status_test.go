package admin_test

import (
	"context"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
)

func (f *fixture) setBackup(s api.BackupStatus) {
	f.api.Monitor.WatchBackup(func() api.BackupStatus { return s })
}

func TestBackupNeedsAttentionOnlyIfSomethingIsAtRisk(t *testing.T) {
	f := newFixture(t)
	f.addUser("tenant", []string{"policymaker"}, "/")
	recent, old := time.Now().Add(-5*time.Minute), time.Now().Add(-2*time.Hour)
	for s, want := range map[api.BackupStatus]string{
		{NewestBase: old, NewestRecord: old}:                           "",
		{NewestBase: old, NewestRecord: old, OldestUnsent: time.Now()}: "",
		{NewestBase: old, OldestUnsent: old}:                           "backup-behind, urgent",
		{NewestBase: old, OldestUnsent: recent}:                        "backup-behind",
		{OldestUnsent: old, Problem: "denied"}:                         "backup-no-base, urgent",
		{NewestRecord: old}:                                            "backup-no-base",
		{Problem: "denied"}:                                            "backup-no-base, urgent",
		{NewestBase: old, Gap: true, Problem: "lost"}:                  "backup-gap, urgent",
		{NewestBase: old, Checked: old, Problem: "denied"}:             "backup-fault, urgent",
		{NewestBase: recent, Problem: "archived", Unreadable: true}:    "backup-fault, urgent",
		{NewestBase: recent, ErasedBy: "parent", ErasedAt: recent}:     "cold-erased",
		{NewestBase: recent, Rival: "copy"}:                            "backup-shared",
		{NewestBase: recent, Lost: recent}:                             "backup-repaired",
		{NewestBase: old, Lost: old.AddDate(0, 0, -1)}:                 "",
		{NewestBase: old, Gap: true}:                                   "backup-gap",
		{NewestBase: old, Problem: "denied"}:                           "backup-fault",
		{Problem: "denied", Stopped: true}:                             "backup-stopped, urgent",
	} {
		f.setBackup(s)
		f.user = "guest"
		got := ""
		for _, found := range get[[]api.Finding](f, "/api/attention") {
			if (strings.HasPrefix(found.Kind, "backup") || found.Kind == "cold-erased") && strings.Contains(found.Text, s.Problem) {
				if got += found.Kind; found.Urgent {
					got += ", urgent"
				}
			}
		}
		if got != want {
			t.Errorf("%+v: got %q, want %q", s, got, want)
		}
		f.wantText(http.StatusOK, "/api/overview", "millrace_backup")
		f.user = "tenant"
		for _, path := range []string{"/api/overview", "/api/attention"} {
			if text := f.want(http.StatusOK, "GET", path, ""); strings.Contains(text, "backup") {
				t.Errorf("a tenant sees %s", text)
			}
		}
	}
}

func TestTheWorstGroupsBackupCounts(t *testing.T) {
	g, _ := newGroups(t)
	ago := func(hours time.Duration) time.Time { return time.Now().Add(-hours*time.Hour - time.Minute) }
	g.of[0].setBackup(api.BackupStatus{NewestRecord: ago(9), NewestBase: ago(9)}) // idle
	g.of[1].setBackup(api.BackupStatus{NewestRecord: ago(3), OldestUnsent: ago(2), NewestBase: ago(5), Problem: "denied"})
	g.of[0].wantText(http.StatusOK, "/api/overview", "group 2 runs without --backup-to")
	g.of[2].setBackup(api.BackupStatus{NewestRecord: ago(0), OldestUnsent: ago(0)})
	for _, f := range g.of {
		s := get[map[string]api.BackupSummary](f, "/api/overview?columns=millrace_backup")["millrace_backup"]
		if *s.NewestRecordAge/3600 != 3 || *s.OldestUnsentAge/3600 != 2 || s.NewestBaseAge != nil || s.Problem != "denied" || s.Stopped {
			t.Errorf("got %+v", s)
		}
	}
}

func TestBackupIsNotUpToDateWhileAGroupIsMissing(t *testing.T) {
	g, _ := newGroups(t)
	var checks atomic.Int32
	for _, f := range g.of {
		f.setBackup(api.BackupStatus{NewestBase: time.Now()})
		f.api.CheckBackup = func(context.Context) { checks.Add(1) }
	}
	upToDate := func() bool {
		s := get[map[string]api.BackupSummary](g.of[0], "/api/overview?columns=millrace_backup")["millrace_backup"]
		return s.UpToDate()
	}
	if !upToDate() || checks.Load() != 3 {
		t.Errorf("not up to date, or %d groups have checked their backup", checks.Load())
	}
	g.down[2].Store(true)
	if upToDate() {
		t.Error("up to date without group 2")
	}
}

func TestLeaderWithoutTheBackupOfItsFollowersIsUrgent(t *testing.T) {
	f := newFixture(t)
	members := []api.MemberStatus{{Name: "a"}, {Name: "b", Differs: []string{"backup-to"}}}
	if found := f.api.Monitor.MissingBackupFindings(members); len(found) != 1 || !found[0].Urgent {
		t.Errorf("got %+v", found)
	}
	f.setBackup(api.BackupStatus{})
	if len(f.api.Monitor.MissingBackupFindings(members)) > 0 {
		t.Error("a leader with a backup is reported")
	}
}

func TestBridgesAreResumedInEveryGroup(t *testing.T) {
	g, _ := newGroups(t)
	var calls atomic.Int32
	for _, f := range g.of {
		f.api.ResumeBridges = func() (int, error) { calls.Add(1); return 0, nil }
	}
	g.of[1].want(http.StatusNoContent, "POST", "/api/bridges/resume", "")
	if calls.Load() != 3 {
		t.Errorf("%d groups have resumed", calls.Load())
	}
	g.down[2].Store(true)
	g.of[1].want(http.StatusServiceUnavailable, "POST", "/api/bridges/resume", "")
}
