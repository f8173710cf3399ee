package api

import "github.com/millrace-mq/millrace/internal/claims"

// Disk is the answer of /api/disk: what takes the space of one group's log.
type Disk struct {
	Bytes  int64       `json:"bytes"`       // of all files
	Lacks  int64       `json:"lacks_bytes"` // that history and undo must give up for publishers
	Owners []DiskOwner `json:"owners"`      // the largest, in descending order
	Files  []DiskFile  `json:"files"`       // oldest first
}

// DiskOwner estimates what one owner keeps. A message that several owners keep counts for each.
type DiskOwner struct {
	Owner claims.Owner `json:"owner"`
	VHost string       `json:"vhost,omitempty"`
	Queue string       `json:"queue,omitempty"`
	Bytes int64        `json:"bytes"`
}

// DiskFile says why a log file stays. One without claims waits for a checkpoint or a compaction.
type DiskFile struct {
	Name   string         `json:"name"`
	First  uint64         `json:"first"`
	Bytes  int64          `json:"bytes"`
	Claims []claims.Owner `json:"claims"`
	// Rewrite is the reason for which the file is to be rewritten, if there is one, and WaitsFor what holds that up.
	Rewrite  string `json:"rewrite,omitempty"`
	WaitsFor string `json:"waits_for,omitempty"`
}

// PolicyLoss is an item in the answer to the dry run of a policy. The numbers are estimates.
type PolicyLoss struct {
	Queue    string `json:"queue"`
	Text     string `json:"text"`     // all of it as a sentence
	Stream   bool   `json:"stream"`   // its loss cannot be undone, unless Cold is set
	Cold     bool   `json:"cold"`     // the stream has had a cold part
	Messages int    `json:"messages"` // that it has
	Expired  int    `json:"expired"`
	Dropped  int    `json:"dropped"` // for a length limit
	Expires  bool   `json:"expires"` // the queue is deleted unless a client uses it
}
