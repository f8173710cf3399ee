package api

import (
	"fmt"
	"time"
)

// HistoryGap says that a range begins before the history does, so the result may lack older records. Answers have it in the field
// history_gap, which is absent if the history covers the range.
type HistoryGap struct {
	From  uint64 `json:"complete_from"`  // the record from which on nothing is missing
	Since string `json:"complete_since"` // its time
	// ColdLeftOut says that the cold part of a stream has older messages in the range, which were not read.
	ColdLeftOut bool `json:"cold_left_out,omitzero"`
	// NoStart says that the selection names no start. It then asks only for what the history has, and the gap says from when.
	NoStart bool `json:"no_start,omitzero"`
}

// HistoryGapWarning is in the text of every [HistoryGap].
const HistoryGapWarning = "the history reaches back only to"

// NewHistoryGap describes a history that is complete from a record on.
func NewHistoryGap[LSN ~uint64](from LSN, since time.Time) *HistoryGap {
	return &HistoryGap{From: uint64(from), Since: since.UTC().Format("2006-01-02T15:04:05.000Z")}
}

// Incomplete reports whether the result may lack records that were asked for. g may be nil.
func (g *HistoryGap) Incomplete() bool { return g != nil && (!g.NoStart || g.ColdLeftOut) }

// String returns the warning for people.
func (g *HistoryGap) String() string {
	text := fmt.Sprintf("%s %s (record %d)", HistoryGapWarning, g.Since, g.From)
	if g.Incomplete() {
		text = "the result may be incomplete: " + text
	}
	if g.ColdLeftOut {
		text += "; the cold part of a stream is left out, which log cat, search, export and replay read with --queue"
	}
	return text
}

// Later returns the gap that ends later, for a result from several logs. Either may be nil.
func (g *HistoryGap) Later(other *HistoryGap) *HistoryGap {
	if g == nil || other != nil && other.Since > g.Since {
		g, other = other, g
	}
	if other == nil {
		return g
	}
	return &HistoryGap{From: g.From, Since: g.Since, ColdLeftOut: g.ColdLeftOut || other.ColdLeftOut, NoStart: g.NoStart && other.NoStart}
}

// HistoryReach is the field millrace_history of the overview: the times since which the log has all messages, the losses for an undo,
// and the audit trail. With several raft groups, each is the latest of all.
type HistoryReach struct {
	Messages string `json:"messages_since"`
	Undo     string `json:"undo_since"`
	Audit    string `json:"audit_since"`
}
