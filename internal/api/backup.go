package api

import (
	"cmp"
	"time"
)

// BackupStatus is the state of a continuous backup. A zero time means that there is no such thing, or none is known yet.
type BackupStatus struct {
	Target string `json:"target"`        // without credentials
	Line   string `json:"line,omitzero"` // the id of the history that is being written

	NewestRecord time.Time `json:"newest_record,omitzero"` // when the newest backed-up record was logged
	OldestUnsent time.Time `json:"oldest_unsent,omitzero"` // when the oldest record that the target lacks was logged
	NewestBase   time.Time `json:"newest_base,omitzero"`   // nothing can be restored without a base

	Gap     bool   `json:"gap"`              // records were compacted before they were sent, and no base has followed yet
	Problem string `json:"problem,omitzero"` // why the latest attempt failed
	Stopped bool   `json:"stopped"`          // Problem needs an operator, and there are no further attempts
}

// Add merges the status of another group, and keeps the worse of each fact. The newest record is that of the group that is furthest
// behind, or the newest of all if none is behind: an idle group's record is old, but nothing in that group is at risk.
func (s *BackupStatus) Add(other *BackupStatus) {
	s.Line = cmp.Or(s.Line, other.Line)
	switch {
	case !other.OldestUnsent.IsZero() && (s.OldestUnsent.IsZero() || other.OldestUnsent.Before(s.OldestUnsent)):
		s.OldestUnsent, s.NewestRecord = other.OldestUnsent, other.NewestRecord
	case s.OldestUnsent.IsZero() && other.NewestRecord.After(s.NewestRecord):
		s.NewestRecord = other.NewestRecord
	}
	if other.NewestBase.Before(s.NewestBase) {
		s.NewestBase = other.NewestBase
	}
	if s.Problem == "" || other.Stopped && !s.Stopped {
		s.Problem = other.Problem
	}
	s.Gap, s.Stopped = s.Gap || other.Gap, s.Stopped || other.Stopped
}

// BackupSummary is the field millrace_backup of GET /api/overview. It has ages too, because a client's clock may differ.
type BackupSummary struct {
	BackupStatus
	NewestRecordAge *int64 `json:"newest_record_age_seconds,omitzero"`
	OldestUnsentAge *int64 `json:"oldest_unsent_age_seconds,omitzero"`
	NewestBaseAge   *int64 `json:"newest_base_age_seconds,omitzero"`
}

// At returns the status with its ages at a time.
func (s *BackupStatus) At(now time.Time) *BackupSummary {
	age := func(t time.Time) *int64 {
		if t.IsZero() {
			return nil
		}
		return new(int64(max(0, now.Sub(t)/time.Second)))
	}
	return &BackupSummary{*s, age(s.NewestRecord), age(s.OldestUnsent), age(s.NewestBase)}
}
