package api

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
)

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
	// Undo is the request that undoes the change, if there is one.
	Undo *Action `json:"undo,omitzero"`

	// An applied plan has its title and its result.
	Title  string `json:"title,omitzero"`
	Result string `json:"result,omitzero"`
	// Parts are the further changes of an applied plan. In 'millrace audit --json' each has its own line, with the entry's record in PartOf.
	Parts  []AuditChange `json:"parts,omitzero"`
	PartOf uint64        `json:"part_of,omitzero"`
}

// UndoOf returns the request that undoes a record in a virtual host or one of its shards.
func UndoOf(vhost string, record uint64) *Action {
	return &Action{Method: http.MethodPost, Path: "/api/undo/" + url.PathEscape(vhost), Body: fmt.Appendf(nil, `{"record":%d}`, record)}
}

// UndoOfHost returns the request that undoes the deletion of a virtual host in a record.
func UndoOfHost(vhost string, record uint64) *Action {
	undo := UndoOf(vhost, record)
	undo.Path = "/api/vhosts/" + url.PathEscape(vhost) + "/undo"
	return undo
}

// Record returns the record that the body of an undo names, or 0. a may be nil.
func (a *Action) Record() uint64 {
	var body struct{ Record uint64 }
	if a != nil {
		_ = json.Unmarshal(a.Body, &body) // another body names none
	}
	return body.Record
}
