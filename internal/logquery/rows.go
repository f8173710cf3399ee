package logquery

import (
	"encoding/json"

	"github.com/millrace-mq/millrace/internal/api"
)

// Hit is a message that a search has found, with the fields of 'log cat --json'. It, [Progress] and [Searched] are the JSON lines of a
// search. Their times are in UTC with milliseconds, so they compare as text.
type Hit struct {
	Kind          string          `json:"kind"` // publish
	LSN           uint64          `json:"lsn"`
	Offset        *uint64         `json:"offset,omitempty"`
	More          bool            `json:"more,omitempty"` // the record has further matches
	Time          string          `json:"time"`
	VHost         string          `json:"vhost"`
	VHostDeleted  bool            `json:"vhost_deleted,omitempty"`
	Exchange      string          `json:"exchange"`
	Key           string          `json:"routing_key"`
	Queues        []string        `json:"queues"`
	QueueIDs      []uint64        `json:"queue_ids,omitzero"`
	ColdStream    string          `json:"cold_stream,omitempty"`
	DeadLettered  bool            `json:"dead_lettered,omitempty"`
	Retained      bool            `json:"retained,omitempty"`
	Unroutable    bool            `json:"unroutable,omitempty"`
	Matches       []Match         `json:"matches"`
	Properties    json.RawMessage `json:"properties"`
	Size          int             `json:"size"`
	Body          *string         `json:"body,omitempty"`
	BodyBase64    []byte          `json:"body_base64,omitempty"`
	BodyTruncated bool            `json:"body_truncated,omitempty"`
	DecodedFrom   string          `json:"decoded_from,omitempty"`
	BodyNote      string          `json:"body_note,omitempty"`
}

// Match is a place where a message contains a word of the search text.
type Match struct {
	// Field is "body", "routing_key", "header", or a property such as "message_id".
	Field string `json:"field"`
	// Name is that of a header, with the path to a nested value: "order.items[2].id".
	Name string `json:"name,omitempty"`
	// Text is the word as the message has it, if need be without JSON's escapes. Before and After surround it, and have an ellipsis where they are cut.
	Before string `json:"before"`
	Text   string `json:"text"`
	After  string `json:"after"`
}

// Progress says how far a search has come.
type Progress struct {
	Kind     string `json:"kind"` // progress
	Percent  int64  `json:"percent"`
	Searched uint64 `json:"searched"` // messages
	Next     uint64 `json:"next"`     // for --to, to resume
	Time     string `json:"time"`     // how far back the search is complete

	Done, Total int64 `json:"-"` // bytes of records; 0 from another process
}

// Searched has the totals of a search.
type Searched struct {
	Kind     string `json:"kind"` // end
	Found    uint64 `json:"found"`
	Searched uint64 `json:"searched"`
	Next     uint64 `json:"next,omitempty"` // for --to, if the limit has ended the search

	Gap       *api.HistoryGap `json:"history_gap,omitempty"`
	Undecoded api.Undecoded   `json:"undecoded,omitzero"`
	Unknown   uint64          `json:"unknown_outcomes,omitempty"` // the messages that a filter has left out for that reason
}

// PlannedMessage is a message that a replay sends.
type PlannedMessage struct {
	LSN    uint64 `json:"lsn"`
	Offset uint64 `json:"offset,omitzero"` // tells the messages of a bundle apart
	Size   int64  `json:"size,omitzero"`   // of the body, in bytes
	Due    int64  `json:"due_ms,omitzero"` // 0 unless it is scheduled and not released
}

// Planned ends a plan.
type Planned struct {
	Time    string          `json:"time,omitzero"` // as of which the queue held the messages
	Letters uint64          `json:"dead_letters_left_out,omitzero"`
	Moved   uint64          `json:"moved_copies_left_out,omitzero"`
	Gap     *api.HistoryGap `json:"history_gap,omitzero"`

	Undecoded api.Undecoded `json:"undecoded,omitzero"`
	// Untold counts the messages that were left out because the log does not have their outcomes or consumers.
	Untold uint64 `json:"unknown_outcomes,omitzero"`
}
