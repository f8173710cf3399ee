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
	Checked      time.Time `json:"checked,omitzero"`       // when the target was last seen to have what it had accepted
	Lost         time.Time `json:"lost,omitzero"`          // when it was last found to have lost objects

	Rival string `json:"rival,omitzero"` // another line that a restore could choose just as well

	// Another line has erased messages from cold objects that this broker reads too.
	ErasedBy string    `json:"erased_by,omitzero"`
	ErasedAt time.Time `json:"erased_at,omitzero"`

	Unverified bool   `json:"unverified,omitzero"` // a check of the target is overdue
	Gap        bool   `json:"gap"`                 // the target lacks records that cannot be sent any more, and no base has followed yet
	Unreadable bool   `json:"unreadable,omitzero"` // a restore needs an object that is archived, or a cold one that is missing
	Problem    string `json:"problem,omitzero"`    // why the latest attempt failed
	Stopped    bool   `json:"stopped"`             // Problem needs an operator, because retries do not help
}

// UpToDate reports whether a restore has every record.
func (s *BackupStatus) UpToDate() bool {
	return !s.NewestBase.IsZero() && s.OldestUnsent.IsZero() && !s.Unverified && !s.Gap && s.Problem == "" && !s.Stopped
}

// Add merges the status of another group, and keeps the worse of each fact. The newest record is that of the group that is furthest
// behind, or the newest of all if none is behind: an idle group's record is old, but nothing in that group is at risk.
func (s *BackupStatus) Add(other *BackupStatus) {
	s.Line, s.Rival = cmp.Or(s.Line, other.Line), cmp.Or(s.Rival, other.Rival)
	switch {
	case !other.OldestUnsent.IsZero() && (s.OldestUnsent.IsZero() || other.OldestUnsent.Before(s.OldestUnsent)):
		s.OldestUnsent, s.NewestRecord = other.OldestUnsent, other.NewestRecord
	case s.OldestUnsent.IsZero() && other.NewestRecord.After(s.NewestRecord):
		s.NewestRecord = other.NewestRecord
	}
	if other.NewestBase.Before(s.NewestBase) {
		s.NewestBase = other.NewestBase
	}
	if other.Checked.Before(s.Checked) {
		s.Checked = other.Checked
	}
	if other.Lost.After(s.Lost) {
		s.Lost = other.Lost
	}
	if other.ErasedAt.After(s.ErasedAt) {
		s.ErasedBy, s.ErasedAt = other.ErasedBy, other.ErasedAt
	}
	if s.Problem == "" || other.Stopped && !s.Stopped {
		s.Problem = other.Problem
	}
	s.Unreadable = s.Unreadable || other.Unreadable
	s.Unverified, s.Gap, s.Stopped = s.Unverified || other.Unverified, s.Gap || other.Gap, s.Stopped || other.Stopped
}

// BackupSummary is the field millrace_backup of GET /api/overview. It has ages too, because a client's clock may differ.
type BackupSummary struct {
	BackupStatus
	NewestRecordAge *int64 `json:"newest_record_age_seconds,omitzero"`
	OldestUnsentAge *int64 `json:"oldest_unsent_age_seconds,omitzero"`
	NewestBaseAge   *int64 `json:"newest_base_age_seconds,omitzero"`
	CheckedAge      *int64 `json:"checked_age_seconds,omitzero"`
	LostAge         *int64 `json:"lost_age_seconds,omitzero"`
}

// At returns the status with its ages at a time.
func (s *BackupStatus) At(now time.Time) *BackupSummary {
	age := func(t time.Time) *int64 {
		if t.IsZero() {
			return nil
		}
		return new(int64(max(0, now.Sub(t)/time.Second)))
	}
	return &BackupSummary{*s, age(s.NewestRecord), age(s.OldestUnsent), age(s.NewestBase), age(s.Checked), age(s.Lost)}
}
