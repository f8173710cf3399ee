package api

// MessageGroup counts the messages of a queue that have a cause of death, a source queue and a header's value in common. Each is empty if
// the messages have none.
type MessageGroup struct {
	Cause    string `json:"cause"`
	Source   string `json:"source"`
	Value    string `json:"value"`
	Messages int    `json:"messages"`
	First    string `json:"first"` // when the oldest entered the queue
	Last     string `json:"last"`
	Stays    string `json:"stays,omitzero"` // in the dry run of a retry: why these messages cannot return
}

// TriageLine is a line in the answer of a route below /api/queues/{vhost}/{queue}/messages. An answer without a line of the kind end or
// error is incomplete.
type TriageLine struct {
	Kind    string `json:"kind"` // progress, end or error; a line of the kind message has the fields of a fetched message instead
	Reason  string `json:"reason,omitzero"`
	Scanned int    `json:"scanned"`
	Total   int    `json:"total"` // the queue's length at the start
	Matched int    `json:"matched"`
	UpTo    uint64 `json:"up_to"`         // as a filter, it leaves out the messages that have arrived since
	Next    string `json:"next,omitzero"` // the value of from for the next page

	Groups    []MessageGroup `json:"groups,omitzero"`    // largest first
	Ungrouped int            `json:"ungrouped,omitzero"` // messages beyond the limit on groups

	// Of a retry or a discard.
	DryRun     bool     `json:"dry_run,omitzero"`
	Done       int      `json:"done"`
	Gone       int      `json:"gone,omitzero"` // were consumed, unacked or waiting
	Left       int      `json:"left,omitzero"` // stay, because no queue took them
	Full       []string `json:"full,omitzero"`
	Overflowed []string `json:"overflowed,omitzero"`
	Undo       uint64   `json:"undo,omitzero"` // the record that an undo must name
}
