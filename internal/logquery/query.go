package logquery

import (
	"math"
	"slices"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/bodies"
)

// View says what a query asks for. Except for the last two, it is the name of a command.
type View string

// The views.
const (
	Search   View = "search"
	Cat      View = "cat"
	Tail     View = "tail"
	Stat     View = "stat"
	Outcomes View = "outcomes"
	Explain  View = "explain"
	Queue    View = "queue"
	Bindings View = "bindings"
	Files    View = "ls"
	Export   View = "export"
	Audit    View = "audit"
	Plan     View = "plan"     // the messages that a replay through the API sends, in order
	Erasable View = "erasable" // the records that an erasure removes
)

// ReadsCold reports whether a view includes the cold parts of the streams that it names.
func (v View) ReadsCold() bool {
	return v == Search || v == Cat || v == Outcomes || v == Export || v == Plan || v == Erasable
}

// TakesScope reports whether a view can be limited to some queues. The others fail unless they may read the whole log.
func (v View) TakesScope() bool {
	return v == Search || v == Cat || v == Tail || v == Stat || v == Outcomes || v == Explain || v == Export
}

// ShowsState reports whether a view shows the files, a queue or the bindings, instead of a selection of records.
func (v View) ShowsState() bool { return v == Files || v == Queue || v == Bindings }

// Query is a question to the log of one raft group. [Query.Flags] describes the fields that a user can set, and their views.
type Query struct {
	View  View
	Scope Scope
	Group Optional[int] // unset if there is only one
	Selection
	Output Output

	At   string // a time or a record number; empty is the end of the log
	Held bool

	Text      string
	Phrases   []string // the texts of an erasure, which a message must all have
	Partial   bool
	Publisher string

	Record                 uint64
	Offset                 Optional[uint64]
	MessageID              string
	CorrelationID, TraceID Optional[string]

	Follow bool
	Lines  uint64
	After  uint64 // the record after which an interrupted tail resumes

	By     []string
	Words  int
	Bucket time.Duration
	Top    int // the most rows or messages to show

	Counts  bool
	Depth   time.Duration
	Quick   bool
	Changes uint // the most changes of the audit trail to show

	// Cold has an erasure search the cold parts of streams too. Only the leader sets it, because all members have the same.
	Cold bool
	// Linked has the messages of an erasure that other groups have found or named, by group, as the payloads of erasure records. With
	// OnlyLinked, the erasure selects nothing else.
	Linked     map[int][]byte
	OnlyLinked bool

	Replay Replay
}

// Replay describes the replay for which a [Plan] is made.
type Replay struct {
	ToQueue  string // empty for an exchange
	ToOrigin bool   // dead letters go to the queue that dead-lettered them
	Missing  bool   // skip the messages that ToQueue has now
	Created  uint64 // skip the messages before this record, which created the virtual host
	Now      int64  // in ms; relative times count from here, unless it is 0
}

// Output says how an answer is rendered.
type Output struct {
	Rows bool // a view that has rows sends them, and renders nothing

	Format    Optional[string]
	JSON      bool
	Progress  bool
	Decode    Optional[bool]
	MaxBody   int
	Separator string

	// These describe a remote caller.
	Width   int // of its terminal; 0 is a pipe
	Colours bool
	URL     string // only printed, in suggested commands
}

// defaultHits is how many messages a search shows unless it has a limit.
const defaultHits = 20

// New returns a query with the defaults of its view. It reads nothing until it has a scope.
func New(view View) *Query {
	q := &Query{View: view, Selection: Selection{Decoding: new(bodies.Options)}, Output: Output{MaxBody: 4096, Separator: `\n`}}
	switch view {
	case Search:
		q.Limit = defaultHits
	case Tail:
		q.Lines = 10
	case Stat:
		q.By, q.Words, q.Top = Groupings(), 1, 10
	case Queue:
		q.Top = 10
	}
	return q
}

// Groupings returns the default of [Query.By].
func Groupings() []string { return []string{"kind", "queue", "exchange", "key", "time"} }

// FollowsLog reports whether the query goes on as the log grows: a [Tail], or the [Export] for a replay.
func (q *Query) FollowsLog() bool { return q.Follow && q.View != Explain }

// MayNeedOutcomes reports whether the answer may depend on what became of the messages, which is in records after the query's range.
func (q *Query) MayNeedOutcomes() bool {
	return q.View == Outcomes || q.NamesConsumers() || strings.Contains(q.Selector, "outcome") ||
		slices.ContainsFunc(q.By, func(by string) bool { return !slices.Contains(Groupings(), by) })
}

// IsTimeline reports whether an [Explain] asks for the related messages of an id.
func (q *Query) IsTimeline() bool { return q.CorrelationID.Given || q.TraceID.Given }

// Scope says whose records a query may read. The zero value reads none, so a query that omits it reveals nothing.
type Scope struct {
	All bool
	// Queues has the ids of the readable queues. Each has the time in ms before which its messages are hidden, or 0.
	Queues map[uint64]int64
	// Listed is the log's last record when Queues was made. Whether a newer queue is readable is not known.
	Listed uint64
	// Viewer says whose connections are named, unless All is set: AnyLogin, or the hash of one login.
	Viewer uint64
	// User is the name under which the viewer consumes. It is empty if others may have that name too.
	User string
}

// WholeLog is the scope of a caller who may read everything.
var WholeLog = Scope{All: true}

// AnyLogin is the [Scope.Viewer] of a user who may see all connections.
const AnyLogin = math.MaxUint64
