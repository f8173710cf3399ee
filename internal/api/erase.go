package api

import (
	"cmp"
	"slices"
	"time"
)

// The routes of erasures.
const (
	ErasePath    = "/api/erase"
	ErasuresPath = "/api/erasures"
)

const (
	// EraseWithoutCount is the most messages that a request may erase without stating their number.
	EraseWithoutCount = 10_000
	// MaxErased is the most messages that one request erases in a group.
	MaxErased = 1_000_000
	// ErasedShown is how many records an answer describes.
	ErasedShown = 20
)

// Erasable describes the messages that a selection erases.
type Erasable struct {
	Messages int `json:"messages"` // includes the next three
	// Copies are dead letters, moved copies and originals of selected messages, and notes of their duplicates.
	Copies int `json:"copies"`
	// Batched are not selected, but are in a client's compressed batch with a message that is.
	Batched int `json:"batched"`
	// Elsewhere are left only in the log files of other nodes than the leader.
	Elsewhere int `json:"elsewhere"`

	// Originals are not among Messages. Links name them, but only a backup or a cold object may still have them.
	Originals int `json:"originals"`
	// Guessed have no link, but the id and body of a message to erase. They are among Messages only if the request includes guesses.
	Guessed int            `json:"guessed"`
	Guesses []ErasedRecord `json:"guesses"` // the oldest of them
	// Near stay: they have the text only inside longer words, in a similar spelling, or with its words apart from each other.
	Near int `json:"near"`
	// NearMatches shows the oldest of them, each as its record and the text around the match. Only a dry run has it.
	NearMatches []string `json:"near_matches,omitzero"`
	// Waiting counts those of Messages that are still in a queue, and Queued has the fullest of those queues.
	Waiting int           `json:"waiting"`
	Queued  []ErasedPlace `json:"queued"`
	// Streams have the pieces of the erased files, and are deleted: their arguments have the files' names.
	Streams []ErasedPlace `json:"streams,omitzero"`

	Shown  []ErasedRecord `json:"shown"`  // the oldest
	Places []ErasedPlace  `json:"places"` // the queues to which they were routed; the fullest ones

	// Doubts says why there may be further messages that match.
	Doubts []string `json:"doubts"`
	// Unknown has the names of the selection that a group's log has never had. Only nodes tell each other.
	Unknown []UnknownName `json:"unknown,omitzero"`
}

// UnknownName is a selected name that a log has never had.
type UnknownName struct {
	Filter string `json:"filter"` // vhost, queue or exchange
	Name   string `json:"name"`
	Text   string `json:"text"` // such as: no queue "ordres"; it may go on to suggest a name
}

// Add adds the messages of another group.
func (e *Erasable) Add(other *Erasable) {
	e.Messages, e.Copies, e.Batched, e.Elsewhere = e.Messages+other.Messages, e.Copies+other.Copies, e.Batched+other.Batched, e.Elsewhere+other.Elsewhere
	e.Shown, e.Places, e.Doubts = append(e.Shown, other.Shown...), append(e.Places, other.Places...), append(e.Doubts, other.Doubts...)
	e.Originals, e.Guessed, e.Near, e.Waiting = e.Originals+other.Originals, e.Guessed+other.Guessed, e.Near+other.Near, e.Waiting+other.Waiting
	e.Guesses, e.Queued, e.Streams = append(e.Guesses, other.Guesses...), append(e.Queued, other.Queued...), append(e.Streams, other.Streams...)
	e.Shown, e.Guesses = e.Shown[:min(len(e.Shown), ErasedShown)], e.Guesses[:min(len(e.Guesses), ErasedShown)]
	e.NearMatches = append(e.NearMatches, other.NearMatches[:min(len(other.NearMatches), ErasedShown-len(e.NearMatches))]...)
	e.TrimPlaces()
}

// TrimPlaces sorts the places and the queues, and keeps the fullest ones.
func (e *Erasable) TrimPlaces() { e.Places, e.Queued = fullest(e.Places), fullest(e.Queued) }

func fullest(places []ErasedPlace) []ErasedPlace {
	slices.SortFunc(places, func(a, b ErasedPlace) int {
		return cmp.Or(cmp.Compare(a.VHost, b.VHost), cmp.Compare(a.Queue, b.Queue))
	})
	merged := places[:0]
	for _, p := range places {
		if n := len(merged) - 1; n >= 0 && merged[n].VHost == p.VHost && merged[n].Queue == p.Queue {
			merged[n].Messages += p.Messages
		} else {
			merged = append(merged, p)
		}
	}
	slices.SortStableFunc(merged, func(a, b ErasedPlace) int { return cmp.Compare(b.Messages, a.Messages) })
	return merged[:min(len(merged), ErasedShown)]
}

// ErasedRecord describes a record with messages to erase.
type ErasedRecord struct {
	Group     int      `json:"group"`
	LSN       uint64   `json:"lsn"`
	Time      string   `json:"time"`
	VHost     string   `json:"vhost"`
	Queues    []string `json:"queues"`
	MessageID string   `json:"message_id,omitzero"`
	Offsets   []uint64 `json:"offsets,omitzero"` // of the messages of a bundle; the first ones
	Messages  int      `json:"messages"`
	// Why is empty for a selected message. Otherwise it is a phrase such as "copy of 12".
	Why string `json:"why,omitzero"`
	// Matches shows where a selected message has the text, such as "body: dear Ann Lee,". Only a dry run has it, and WaitsIn.
	Matches []string `json:"matches,omitzero"`
	WaitsIn []string `json:"waits_in,omitzero"` // the queues that still have the message
}

// ErasedPlace counts the messages to erase that were routed to a queue. Queue is empty for those that reached none.
type ErasedPlace struct {
	VHost    string `json:"vhost"`
	Queue    string `json:"queue"`
	Messages int    `json:"messages"`
}

// EraseSearch is what one node has found to erase. Each list of bytes is the payload of an erasure record.
type EraseSearch struct {
	EraseList
	Guesses EraseList      `json:"guess_list"`
	Gone    []byte         `json:"gone"`   // the originals that the log no longer has
	Abroad  map[int][]byte `json:"abroad"` // those in other groups
	Last    uint64         `json:"last"`   // the last record that was searched
	// FileStreams has the ids of the streams whose files are erased.
	FileStreams []uint64 `json:"file_streams"`
	// Blind has the doubts about messages whose publishers or outcomes this node's log has lost, and BlindFrom the oldest of those messages.
	Blind     []string `json:"blind"`
	BlindFrom uint64   `json:"blind_from"`
	// CompleteFrom is where the node's complete history begins.
	CompleteFrom uint64 `json:"complete_from"`
}

// EraseList lists and describes messages.
type EraseList struct {
	Erasable
	Listed []byte `json:"listed"`
	// ColdHosts has the id of the virtual host for each record from a cold part, because the log cannot tell.
	ColdHosts map[uint64]uint32 `json:"cold_hosts,omitempty"`
}

// Erase is the answer of [ErasePath].
type Erase struct {
	Erasable
	DryRun   bool      `json:"dry_run"`
	Erasures []Erasure `json:"erasures"` // one for each group; none in a dry run
	// BackupExpires is when a continuous backup has deleted the last object with the messages, if the erasure ends now. It is zero if the
	// bucket keeps versions.
	BackupExpires time.Time `json:"backup_expires,omitzero"`
	// OutOfReach names the parts of continuous backups that keep the messages.
	OutOfReach []string `json:"out_of_reach,omitzero"`

	// Only nodes tell each other these two. Digest is the sum of the hashes of the selected records, for a plan. Linked has those records and
	// the originals that they name, by group, as the payloads of erasure records.
	Digest uint64         `json:"digest,omitzero"`
	Linked map[int][]byte `json:"linked,omitzero"`
}

// Erasure is an erasure in one group. [ErasuresPath] lists those that are not finished.
type Erasure struct {
	Group  int    `json:"group"`
	Record uint64 `json:"record"`
	// Holders is empty once no node has the bytes.
	Holders []Holder `json:"holders,omitzero"`
	// InFlight counts the deliveries that consumers have yet to settle. Those messages do not return to their queues.
	InFlight int `json:"in_flight,omitzero"`
}

// Holder says what may still have erased bytes on a node.
type Holder struct {
	Node string `json:"node"`
	What string `json:"what"`
	// Stuck says that only an operator can change that.
	Stuck bool `json:"stuck,omitzero"`
}
