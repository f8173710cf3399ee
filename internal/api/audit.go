package api

// Audit is a page of one raft group's audit trail.
type Audit struct {
	Changes []AuditChange `json:"changes"` // newest first
	More    bool          `json:"more"`    // there are older ones
	Gap     *HistoryGap   `json:"history_gap,omitzero"`
}

// AuditChange is a line of 'millrace audit --json', and says whether the change was undone.
type AuditChange struct {
	LSN       uint64 `json:"lsn"`
	Time      string `json:"time"`
	By        string `json:"by"`
	From      string `json:"from,omitzero"`
	Operation string `json:"did"`
	Object    string `json:"what"`
	VHost     string `json:"vhost,omitzero"`
	Detail    string `json:"detail,omitzero"`
	// Undoes has the first and last record of the loss that this change has undone in full.
	Undoes [2]uint64 `json:"undoes,omitzero"`
	Undone bool      `json:"undone,omitzero"`
}
