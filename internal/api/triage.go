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
	Stays    string `json:"stays,omitzero"` // in the dry run of a retry: why some or all of these messages cannot return
	Left     int    `json:"left,omitzero"`  // how many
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

	Warnings  []string  `json:"warnings,omitzero"` // input that is ignored, or probably misread
	Undecoded Undecoded `json:"undecoded,omitzero"`

	Groups    []MessageGroup `json:"groups,omitzero"`    // largest first
	Ungrouped int            `json:"ungrouped,omitzero"` // messages beyond the limit on groups

	// Of a retry or a discard.
	DryRun     bool     `json:"dry_run,omitzero"`
	Done       int      `json:"done"`
	Gone       int      `json:"gone,omitzero"` // were consumed, unacked or waiting
	Left       int      `json:"left,omitzero"` // stay, because no queue took them
	Full       []string `json:"full,omitzero"`
	Overflowed []string `json:"overflowed,omitzero"`
	Cold       int      `json:"cold,omitzero"`    // messages in a stream's cold part, which were not read
	Undo       uint64   `json:"undo,omitzero"`    // the record that an undo must name
	Edited     string   `json:"edited,omitzero"`  // the parts of the message that an edit changes
	Effects    []Effect `json:"effects,omitzero"` // of a dry run

	Near        int      `json:"near,omitzero"`         // stay, because they have the text only inside a longer word or number
	NearMatches []string `json:"near_matches,omitzero"` // the first of them, each as its record and the text around the match
}

// Effect is what an operation would do to one queue. The counts are of messages.
type Effect struct {
	Queue       string `json:"queue"`
	ID          uint64 `json:"-"`                     // of the queue
	Text        string `json:"text"`                  // all of it as a sentence
	Gets        int    `json:"gets,omitzero"`         // dead letters of other queues too
	Refuses     int    `json:"refuses,omitzero"`      // they stay in their source
	Drops       int    `json:"drops,omitzero"`        // over a length limit
	DeadLetters int    `json:"dead_letters,omitzero"` // those of Drops that go on to another queue
	Replaces    int    `json:"replaces,omitzero"`     // older last values
	Unselected  int    `json:"unselected,omitzero"`   // those of Drops and Replaces that the operation has not selected
	Unblocks    int    `json:"unblocks,omitzero"`     // cancelled messages that hold back their groups

	TTL       *int64 `json:"message_ttl,omitzero"` // in ms
	Consumers int    `json:"consumers,omitzero"`   // they may make room meanwhile
	Partial   bool   `json:"partial,omitzero"`     // the losses were too many to predict, so there may be more
}

// Forecast has the fields that a dry run adds to the answer of a move, a release or a cancel.
type Forecast struct {
	DryRun  bool     `json:"dry_run,omitzero"`
	UpTo    uint64   `json:"up_to,omitzero"` // in a request, it leaves out the messages that have arrived since
	Effects []Effect `json:"effects,omitzero"`
}
