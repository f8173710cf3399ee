package api

import "cmp"

// Restore has the fields that [Undo], [Seek] and [Rescue] share.
type Restore struct {
	DryRun   bool `json:"dry_run"`
	NoDryRun bool `json:"no_dry_run"`        // the broker remembers no dry run of this request
	Replaced int  `json:"messages_replaced"` // by newer last values
	// Of the messages that are queued already, restored last values replace QueuedReplaced, and length limits drop QueuedDropped.
	QueuedReplaced int `json:"queued_replaced,omitzero"`
	QueuedDropped  int `json:"queued_dropped,omitzero"`
	// LetterExchanges get the dead letters of the messages that expire or are dropped at once.
	LetterExchanges []string `json:"dead_letter_exchanges,omitzero"`
}

// Misses counts the messages that queues have missed since bindings were deleted. A rescue from the deletion's record delivers them, except to streams.
type Misses struct {
	Missed         map[string]int `json:"missed,omitzero"`
	MissedByStream map[string]int `json:"missed_by_streams,omitzero"`
	// DroppedBy names the queues whose dead letters reached no queue meanwhile.
	DroppedBy []string    `json:"dead_letters_dropped_by,omitzero"`
	Gap       *HistoryGap `json:"history_gap,omitzero"` // the counts begin there
}

// QueueRestore counts the messages that an undo or a seek returns to a queue, and those that it skips.
type QueueRestore struct {
	Restore
	Queue          string `json:"queue"`
	Messages       int    `json:"messages"`
	Bytes          int64  `json:"bytes"`
	RepeatsLeftOut int    `json:"repeats_left_out"`
	ExpiredLeftOut int    `json:"expired_left_out"`
}

// Loss is a purge, a deletion or another removal of messages that can be undone.
type Loss struct {
	Kind   string `json:"kind"`
	Record uint64 `json:"record"`
	Time   string `json:"time"`
}

// ColdLosses says which cold messages of streams an undo does not bring back.
type ColdLosses struct {
	// ColdMissing are those of the missing messages that the target no longer has, or that the broker has forgotten.
	ColdMissing int `json:"cold_missing,omitzero"`
	// ColdUnchecked says why the broker could not ask the target for them.
	ColdUnchecked string `json:"cold_unchecked,omitzero"`
}

// Add adds the losses of further streams.
func (c *ColdLosses) Add(more ColdLosses) {
	c.ColdMissing, c.ColdUnchecked = c.ColdMissing+more.ColdMissing, cmp.Or(c.ColdUnchecked, more.ColdUnchecked)
}

// Undo is the answer to POST /api/undo/{vhost}.
type Undo struct {
	Loss
	QueueRestore
	*UndoneSeek               // nil for other kinds
	Partial            bool   `json:"partial"`
	Missing            int    `json:"messages_missing"` // no longer in the history
	Expired            int    `json:"messages_expired"`
	Parked             int    `json:"messages_parked"`
	OverLimit          int    `json:"messages_over_limit"`
	DeclaresQueue      bool   `json:"declares_queue"`
	QueueExpires       int64  `json:"queue_expires,omitzero"` // ms
	Bindings           int    `json:"bindings"`
	BindingsLeftOut    int    `json:"bindings_left_out"`
	BindingsWithheld   int    `json:"bindings_withheld"`
	DeadLetters        int    `json:"dead_letters"`
	DeadLettersLeftOut int    `json:"dead_letters_left_out"`
	OtherLosses        []Loss `json:"other_losses"`

	Misses
	ColdLosses
	// Consumers have taken the moved copies of finished messages. Those are left out, unless the request has include_finished.
	Finished        int            `json:"messages_finished,omitzero"`
	FinishedLeftOut int            `json:"finished_left_out,omitzero"`
	CopiesIn        map[string]int `json:"dead_letters_by_queue,omitzero"`
	UpTo            uint64         `json:"up_to,omitzero"`      // the last record of a series
	Partitions      int            `json:"partitions,omitzero"` // of a sharded super stream, whose name is in Queue
}

// IsWhole reports whether the undo brings back all messages and bindings of its loss. Messages that are back already are not missing,
// nor are the finished ones that the request did not include.
func (u *Undo) IsWhole() bool {
	return !u.Partial && u.OverLimit+u.Replaced+u.ExpiredLeftOut+u.BindingsLeftOut+u.BindingsWithheld == 0
}

// UndoneRoutes is the answer to POST /api/undo/{vhost} for the kinds delete-exchange and unbind.
type UndoneRoutes struct {
	Loss
	Misses
	DryRun           bool     `json:"dry_run"`
	Exchange         string   `json:"exchange"`
	Declares         []string `json:"declares_exchanges,omitzero"`
	Bindings         int      `json:"bindings"`
	Shown            []string `json:"first_bindings,omitzero"` // described for people
	BindingsLeftOut  int      `json:"bindings_left_out"`
	BindingsWithheld int      `json:"bindings_withheld"`
}

// IsWhole reports whether the undo brings back all bindings.
func (u *UndoneRoutes) IsWhole() bool { return u.BindingsLeftOut+u.BindingsWithheld == 0 }

// UndoneBulk is the answer to POST /api/vhosts/{name}/undo, and to POST /api/undo/{vhost} for the kinds delete-sessions, delete-retained and
// delete-objects.
type UndoneBulk struct {
	Loss
	DryRun bool   `json:"dry_run"`
	VHost  string `json:"vhost"`

	Queues      int `json:"queues"`
	Exchanges   int `json:"exchanges"`
	Bindings    int `json:"bindings"`
	Policies    int `json:"policies"`
	Permissions int `json:"permissions"`
	Parameters  int `json:"parameters"`
	// PermissionsLeftOut are those of users who have been deleted since. QueuesWithheld have names that other users' queues have taken.
	PermissionsLeftOut int `json:"permissions_left_out"`
	QueuesWithheld     int `json:"queues_withheld"`
	// BindingsLeftOut have lost one end. BindingsWithheld are from exchanges that other users have redeclared.
	BindingsLeftOut  int `json:"bindings_left_out,omitzero"`
	BindingsWithheld int `json:"bindings_withheld,omitzero"`

	Messages int   `json:"messages"`
	Bytes    int64 `json:"bytes"`
	Missing  int   `json:"messages_missing"` // no longer in the history
	Repeats  int   `json:"repeats_left_out"` // back already
	Retained int   `json:"retained"`
	// RetainedLeftOut have expired, or their topics have newer messages.
	RetainedLeftOut int `json:"retained_left_out"`
	// Delayed waited in exchanges. Of those, DelayedLeftOut have reached no queue, and wait for a rescue.
	Delayed        int `json:"delayed"`
	DelayedLeftOut int `json:"delayed_left_out"`

	ColdLosses
	// A virtual host returns without its prepared transactions and its deduplication keys.
	TransactionsLeftOut int  `json:"transactions_left_out,omitzero"`
	KeysLeftOut         bool `json:"deduplication_keys_left_out,omitzero"`

	// OtherLosses are the deletions of other virtual hosts with the name.
	OtherLosses []Loss `json:"other_losses,omitzero"`
}

// Add adds the counts of one group.
func (u *UndoneBulk) Add(part *UndoneBulk) {
	u.Queues += part.Queues
	u.Exchanges += part.Exchanges
	u.Bindings += part.Bindings
	u.Policies += part.Policies
	u.QueuesWithheld += part.QueuesWithheld
	u.BindingsLeftOut += part.BindingsLeftOut
	u.BindingsWithheld += part.BindingsWithheld
	u.Messages += part.Messages
	u.Bytes += part.Bytes
	u.Missing += part.Missing
	u.Repeats += part.Repeats
	u.Retained += part.Retained
	u.RetainedLeftOut += part.RetainedLeftOut
	u.Delayed += part.Delayed
	u.DelayedLeftOut += part.DelayedLeftOut
	u.ColdLosses.Add(part.ColdLosses)
	u.TransactionsLeftOut += part.TransactionsLeftOut
	u.KeysLeftOut = u.KeysLeftOut || part.KeysLeftOut
}

// IsWhole reports whether the undo brings back all that was deleted.
func (u *UndoneBulk) IsWhole() bool {
	messages := u.Missing + u.RetainedLeftOut + u.DelayedLeftOut + u.TransactionsLeftOut
	definitions := u.QueuesWithheld + u.BindingsLeftOut + u.BindingsWithheld + u.PermissionsLeftOut
	return messages+definitions == 0 && u.ColdUnchecked == "" && !u.KeysLeftOut
}

// UndonePolicy is the answer to POST /api/undo/{vhost} for the kind policy.
type UndonePolicy struct {
	Loss
	DryRun   bool   `json:"dry_run"`
	Policy   string `json:"policy"`
	Operator bool   `json:"operator"`
	Reverts  bool   `json:"reverts"` // false if the former policy is back already
	Messages int    `json:"messages"`
	Partial  bool   `json:"partial"`
}

// UndoneSeek counts the messages that a seek had restored, and that its undo removes or leaves.
type UndoneSeek struct {
	To              string `json:"to"`
	Removed         int    `json:"messages_removed"`
	UnackedLeftOut  int    `json:"unacked_left_out"`
	ConsumedLeftOut int    `json:"consumed_left_out"`
}

// Seek is the answer to POST /api/queues/{vhost}/{queue}/seek.
type Seek struct {
	QueueRestore
	To             string `json:"to"`
	Record         uint64 `json:"record,omitzero"` // 0 if nothing was changed
	Removed        int    `json:"messages_removed"`
	UnackedLeftOut int    `json:"unacked_left_out"`
	WaitingLeftOut int    `json:"waiting_left_out"`
	// CopiesIn counts the copies of restored messages that stay in other queues.
	CopiesIn map[string]int `json:"copies_by_queue,omitzero"`
}

// Rescue is the answer to POST /api/rescue/{vhost}. Its numbers count messages.
type Rescue struct {
	Restore
	Queues    map[string]int `json:"queues"`
	Expired   int            `json:"messages_expired"`
	OverLimit int            `json:"messages_over_limit"`
	Left      int            `json:"left"` // still unroutable
	Forbidden int            `json:"forbidden"`
	Withheld  int            `json:"withheld"` // another user has redeclared their queue or exchange
	// BeforeSubscription counts the messages that MQTT clients do not get, because they subscribed later.
	BeforeSubscription int         `json:"before_subscription"`
	Undecoded          Undecoded   `json:"undecoded,omitzero"`
	Gap                *HistoryGap `json:"history_gap,omitzero"`
}
