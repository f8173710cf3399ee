package api

import "fmt"

// QueueDetails is the field millrace of GET /api/queues/{vhost}/{queue}.
type QueueDetails struct {
	Growth    float64           `json:"growth"`                      // messages per second
	Removed   map[string]uint64 `json:"removed"`                     // by cause
	OldestAge *float64          `json:"oldest_message_age,omitzero"` // seconds

	HistorySince       string          `json:"history_since,omitzero"` // the log has all its messages from then on
	HeadReturns        int             `json:"head_message_returns,omitzero"`
	EmptyIn            *float64        `json:"empty_in_seconds,omitzero"`
	DeadLetterExchange *string         `json:"dead_letter_exchange,omitzero"`
	DeadLetterKey      *string         `json:"dead_letter_routing_key,omitzero"`
	Warnings           []Warning       `json:"warnings,omitzero"`
	NamedConsumers     []NamedConsumer `json:"named_consumers,omitzero"`
	Parts              *StreamParts    `json:"parts,omitzero"` // of a stream with local-bytes or a cold part
}

// StreamParts divides a stream into the messages that only the backup's target has, and those on the disks.
type StreamParts struct {
	ColdMessages     int    `json:"cold_messages"`
	ColdBytes        int64  `json:"cold_bytes"`
	LocalMessages    int    `json:"local_messages"`
	LocalBytes       int64  `json:"local_bytes"`
	PendingBytes     int64  `json:"pending_bytes"` // local, and not yet uploaded
	FirstOffset      uint64 `json:"first_offset"`
	FirstLocalOffset uint64 `json:"first_local_offset"`
}

// LeftOut is the warning of a view that has only the local messages. It is empty if none are cold. p may be nil.
func (p *StreamParts) LeftOut() string {
	if p == nil || p.ColdMessages == 0 {
		return ""
	}
	return fmt.Sprintf("the cold messages before offset %d are left out; 'millrace log cat --queue' reads them", p.FirstLocalOffset)
}

// NamedConsumer is a position that is stored in a stream.
type NamedConsumer struct {
	Name string  `json:"name"`
	Next uint64  `json:"next_offset"`
	Lag  *uint64 `json:"lag,omitzero"` // the messages from there on, if that is known
}

// Warning is a [Finding] in the details of its queue.
type Warning struct {
	Advice string `json:"advice"`
	Kind   string `json:"kind"`
	Text   string `json:"text"`
}

// WaitingCounts has the fields that Millrace adds to the message counts of a queue or of the overview.
type WaitingCounts struct {
	Delayed       int `json:"messages_delayed"` // scheduled or retrying
	Scheduled     int `json:"messages_scheduled"`
	Retrying      int `json:"messages_retrying"`
	Parked        int `json:"messages_parked"`
	BlockedGroups int `json:"blocked_groups"`
}

// WaitingMessage has the fields that GET /api/queues/{vhost}/{queue}/waiting adds to those of a fetched message.
type WaitingMessage struct {
	Record   uint64 `json:"record"`
	State    string `json:"state"`
	Retries  int    `json:"retries"`
	Due      string `json:"due,omitzero"`
	ParkedAt string `json:"parked_at,omitzero"`
}

// The fields of the answers to POST /api/queues/{vhost}/{queue}/waiting/release and /cancel. They count messages.
const (
	Released  = "released"
	Cancelled = "cancelled"
)

// Move is the answer to POST /api/queues/{vhost}/{queue}/move.
type Move struct {
	Forecast
	Full       []string `json:"full,omitempty"`     // queues that have rejected messages
	HeldBack   int      `json:"held_back,omitzero"` // those of Left that wait for an earlier message of their group
	Left       int      `json:"left"`
	Moved      int      `json:"moved"`
	Overflowed []string `json:"overflowed,omitempty"` // queues that have exceeded their length limit
	Superseded int      `json:"superseded,omitzero"`  // those of Left that would replace a last value in their origin
}

// QueueDeletions is the answer in the plan or the result of a deletion of queues. Unlike the steps, it lists all of them.
type QueueDeletions []QueueDeletion

// QueueDeletion is a queue that is deleted.
type QueueDeletion struct {
	Name     string `json:"name"`
	Messages int    `json:"messages"`
}
