package api

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// MaxTimelineMessages is how many messages a timeline takes from each raft group: the oldest.
const MaxTimelineMessages = 100

// Timeline is the answer of /api/timeline: what happened to the messages that have one correlation id or trace id.
type Timeline struct {
	Entries []TimelineEntry `json:"entries"` // oldest first
	TimelineSummary
}

// TimelineSummary says how complete a timeline is. With the kind end, it is the last JSON line of the command.
type TimelineSummary struct {
	Messages   int         `json:"messages"`
	More       bool        `json:"more,omitempty"`       // a group has more than MaxTimelineMessages
	Incomplete string      `json:"incomplete,omitempty"` // why messages may be missing
	Gap        *HistoryGap `json:"history_gap,omitempty"`
}

// TimelineEntry is an event of one message.
type TimelineEntry struct {
	Kind       string  `json:"kind"` // entry
	Time       string  `json:"time"` // in UTC with milliseconds, so times compare as text
	Group      *int    `json:"group,omitempty"`
	LSN        uint64  `json:"lsn"` // the message's record
	Offset     *uint64 `json:"offset,omitempty"`
	At         uint64  `json:"at"` // the event's record
	VHost      string  `json:"vhost"`
	Exchange   string  `json:"exchange"`
	RoutingKey string  `json:"routing_key"`
	MessageID  string  `json:"message_id,omitempty"`
	Queue      string  `json:"queue,omitempty"`
	Event      string  `json:"event"`
	Text       string  `json:"text"`
	Successor  uint64  `json:"successor,omitempty"`
	Holds      bool    `json:"holds,omitempty"` // it is the last event in a queue, and the log shows no removal
}

// AddGroup merges the timeline of a raft group by time.
func (t *Timeline) AddGroup(group int, other *Timeline) {
	for _, e := range other.Entries {
		e.Group = &group
		t.Entries = append(t.Entries, e)
	}
	slices.SortStableFunc(t.Entries, func(a, b TimelineEntry) int { return cmp.Compare(a.Time, b.Time) })
	t.Messages, t.More, t.Gap = t.Messages+other.Messages, t.More || other.More, t.Gap.Later(other.Gap)
	if other.Incomplete != "" {
		t.Incomplete = strings.TrimPrefix(fmt.Sprintf("%s; group %d: %s", t.Incomplete, group, other.Incomplete), "; ")
	}
}
