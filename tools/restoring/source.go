package restoring

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/millrace-mq/millrace/internal/cold"
)

// ErrNoBackup matches the error for a location that could be read, and has no trace of a continuous backup.
var ErrNoBackup = errors.New("no continuous backup")

// ErrUnseen matches the error for a location that has no backup, and was not initialized as a new target. Its disk may be unmounted.
// It also matches ErrNoBackup.
var ErrUnseen = fmt.Errorf("%w", ErrNoBackup)

// Config says where a continuous backup is, and how to reach the user.
type Config struct {
	Location string // s3://BUCKET/PREFIX or a folder
	KeyFile  string
	Line     string // if set, other lines are ignored
	// Replaces says that the restored broker is meant to replace the line's own. Later restores prefer it, unless that broker returns.
	Replaces bool
	// SSE and SSEKMSKey are the server-side encryption for changes of the target.
	SSE, SSEKMSKey string
	Warn           func(format string, args ...any)
	// Progress begins a step. total is negative if unknown.
	Progress func(step string, total int64, unit string) Progress
}

// Progress shows how far a step is. Several goroutines may call Add.
type Progress interface {
	Add(n int64)
	Close()
}

// Source is a continuous backup. Only Init and TakeOver change it.
type Source interface {
	// List returns the lines, oldest first.
	List(ctx context.Context) ([]Line, error)
	// Verify is like List, but reads every object.
	Verify(ctx context.Context) ([]Line, error)
	// Restore fills an empty folder, which the caller then syncs, or removes after an error. If dir is "", it is a dry run.
	// A zero until means the newest record. Unless since is zero, the log keeps every record from then on.
	Restore(ctx context.Context, dir string, since, until time.Time) (Result, error)
	// History opens the line that Restore would choose for a time. Its downloads end with ctx.
	History(ctx context.Context, at time.Time) (History, error)
	// Fragments reads the cold parts of streams, here or else at other locations with the same keys. It sends no request.
	Fragments(others ...string) (cold.Store, error)

	// Init lets the next broker that finds the location take it as its new target.
	Init(ctx context.Context) error
	// TakeOver gives the line in [Config.Line] the objects of another, or else of its parent, and fences that one. It returns the lines
	// that it has taken. Unless force is set, it waits to see whether that line's broker is running, and then fails.
	TakeOver(ctx context.Context, original string, force bool) ([]string, error)
}

// Line describes one unbroken history of a broker or cluster.
type Line struct {
	Kind   string `json:"kind"` // line
	ID     string `json:"line"`
	Parent string `json:"parent,omitempty"` // the line that it was restored from
	// ReplacedBy is the line that has ended this one, or taken it over.
	ReplacedBy string `json:"replaced_by,omitempty"`
	Groups     int    `json:"groups"`
	Spans      []Span `json:"spans"` // oldest first, with a gap between any two

	Faults []string `json:"-"`
	Bytes  int64    `json:"-"` // read by Verify
}

// Span is a range of times that can be restored. It includes both ends.
type Span struct {
	From time.Time `json:"from"`
	To   time.Time `json:"to"`
}

// Result describes a restored data folder.
type Result struct {
	Kind   string  `json:"kind"` // restore
	DryRun bool    `json:"dry_run,omitempty"`
	Line   string  `json:"line"`
	Groups []Group `json:"groups"`
}

// Group describes a restored raft group. A single node has group 0.
type Group struct {
	Group int       `json:"group"`
	Base  uint64    `json:"base"` // the last record of the base backup
	Last  uint64    `json:"last"`
	Time  time.Time `json:"time"`  // of the last record
	Bytes int64     `json:"bytes"` // of the base and the records after it
	// EndsEarly says that the backup ends before the requested time, or if there is none, before that of another group.
	EndsEarly bool `json:"ends_early"`
	// Complete is the last time up to which the group is known to lack nothing. It is after Time if the group was idle.
	Complete time.Time       `json:"complete,omitzero"`
	Digest   json.RawMessage `json:"digest,omitempty"` // as from GET /api/digest; a dry run has none
	// Erased counts the messages that are left out because they were erased later. The digest still has them.
	Erased int `json:"erased,omitzero"`
	// ColdBytes is the size of the streams' messages that stay in the target. A dry run does not know it.
	ColdBytes int64 `json:"cold_bytes,omitzero"`
}
