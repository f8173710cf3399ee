package api

import (
	"fmt"
	"maps"
	"math"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// LogQuery is a 'millrace log' command that the broker runs in a child process, which keeps an expensive scan away from its clients.
// Together with [LogLine], [PlanLine] and [LogFrame], it is all that the two processes know of each other.
type LogQuery struct {
	Command string
	Flags   url.Values // by name, without dashes
	Args    []string
	Scope   LogScope
}

// Argv returns the arguments that follow 'millrace log'. No value can be mistaken for a flag.
func (q LogQuery) Argv() []string {
	argv := []string{q.Command}
	for _, name := range slices.Sorted(maps.Keys(q.Flags)) {
		for _, value := range q.Flags[name] {
			argv = append(argv, "--"+name+"="+value)
		}
	}
	for _, list := range q.Scope.lists() {
		argv = append(argv, "--"+LogScopeFlag+"="+list)
	}
	if q.Scope.Viewer != 0 {
		argv = append(argv, fmt.Sprintf("--%s=%d", LogViewerFlag, q.Scope.Viewer))
	}
	if len(q.Args) == 0 {
		return argv
	}
	return slices.Concat(argv, []string{"--"}, q.Args)
}

// LogScope says whose records a command may read. The zero value reads none, so a query that omits it reveals nothing. A command that
// cannot be limited to some queues fails unless All is set.
type LogScope struct {
	All    bool
	Queues []uint64 // ids, in any order
	// Since has a time in ms for those of Queues whose older messages are hidden.
	Since map[uint64]int64
	// Viewer says whose connections are named as publishers, unless All is set: AnyLogin, or the hash of one login.
	Viewer uint64
}

// AnyLogin is the [LogScope.Viewer] of a user who may see all connections.
const AnyLogin = math.MaxUint64

// LogViewerFlag passes [LogScope.Viewer] to a command.
const LogViewerFlag = "viewer"

// LogScopeFlag passes a [LogScope] to a command. A command without this flag reads all queues.
const LogScopeFlag = "queue-ids"

// idsPerFlag keeps a flag well below the kernel's limit for one argument.
const idsPerFlag = 4096

// lists returns the values of LogScopeFlag. "5,2,1" means 5, 7 and 8: each number is the difference to the previous id, so that 100,000
// ids stay short. "2@1000" adds the queue's Since.
func (s LogScope) lists() []string {
	if s.All {
		return nil
	}
	lists := []string{"0"} // no queue has this id, and an empty scope needs the flag too
	for ids := range slices.Chunk(slices.Sorted(slices.Values(s.Queues)), idsPerFlag) {
		steps, previous := make([]string, len(ids)), uint64(0)
		for i, id := range ids {
			steps[i], previous = strconv.FormatUint(id-previous, 10), id
			if since := s.Since[id]; since != 0 {
				steps[i] += "@" + strconv.FormatInt(since, 10)
			}
		}
		lists = append(lists, strings.Join(steps, ","))
	}
	return lists
}

// ParseLogScope reads the values of [LogScopeFlag].
func ParseLogScope(lists []string) (LogScope, error) {
	s := LogScope{All: len(lists) == 0}
	for _, list := range lists {
		var id uint64
		for field := range strings.SplitSeq(list, ",") {
			field, since, limited := strings.Cut(field, "@")
			step, err := strconv.ParseUint(field, 10, 64)
			if err != nil {
				return LogScope{}, fmt.Errorf("--%s: %w", LogScopeFlag, err)
			}
			if id += step; id != 0 {
				s.Queues = append(s.Queues, id)
			}
			if limited {
				if s.Since == nil {
					s.Since = make(map[uint64]int64)
				}
				if s.Since[id], err = strconv.ParseInt(since, 10, 64); err != nil {
					return LogScope{}, fmt.Errorf("--%s: %w", LogScopeFlag, err)
				}
			}
		}
	}
	return s, nil
}

// These phrases are in the errors for a time that the log does not reach. Only text passes from a command to the API, so the console
// looks for them; a test of the console checks that it has both.
const (
	LogBeginsLater = "before the log's first record"
	LogWasTrimmed  = "no longer goes back"
)

// LogLine has the fields that the broker reads from the JSON lines of search and cat.
type LogLine struct {
	Kind string `json:"kind"` // publish, progress, end, or another kind of record
	LSN  uint64 `json:"lsn"`
	Time string `json:"time"` // for kind progress, how far back the search is complete

	// Kind publish:
	Queues   []string `json:"queues"`
	QueueIDs []uint64 `json:"queue_ids"` // only from search
	More     bool     `json:"more"`      // only from search: the record has further matches

	// Kinds progress and end:
	Percent  int64 `json:"percent"`
	Searched int64 `json:"searched"` // messages
	Next     int64 `json:"next"`     // the record at which the search would continue; 0 if it is complete

	// Kind end:
	Gap       *HistoryGap `json:"history_gap"`
	Undecoded Undecoded   `json:"undecoded"`
}

// PlanLine is a JSON line of the command plan. Each message of a replay has a line of the kind send, in order, and the last line has the
// kind end. Lines of the kind publish show the oldest messages as cat does.
type PlanLine struct {
	Kind string `json:"kind"`
	PlannedMessage

	// Kind fragment: the name of an object with the next messages, which are in the cold part of a stream.
	Fragment string `json:"fragment,omitzero"`

	// Kind end:
	Time    string      `json:"time,omitzero"` // as of which the queue held the messages
	Letters uint64      `json:"dead_letters_left_out,omitzero"`
	Moved   uint64      `json:"moved_copies_left_out,omitzero"`
	Gap     *HistoryGap `json:"history_gap,omitzero"`

	Undecoded Undecoded `json:"undecoded,omitzero"`
}

// PlannedMessage is a message that a replay sends.
type PlannedMessage struct {
	LSN    uint64 `json:"lsn,omitzero"`
	Offset uint64 `json:"offset,omitzero"` // tells the messages of a bundle apart
	Size   int64  `json:"size,omitzero"`   // of the body, in bytes
	Due    int64  `json:"due_ms,omitzero"` // 0 unless it is scheduled and not released
}

// LogView is a command whose JSON lines the API passes on unchanged.
type LogView struct {
	Flags    []string // that the caller may set as parameters
	Argument string   // the parameter for the positional argument, if the command has one
}

// LogViews are the commands below /api/log. All are read-only and end by themselves. They show the messages of all virtual hosts, so they
// need the administrator tag.
var LogViews = map[string]LogView{
	"cat":      {Flags: append([]string{"limit"}, LogFilters...)},
	"tail":     {Flags: append([]string{"lines"}, LogFilters...)},
	"stat":     {Flags: append([]string{"by", "bucket", "words"}, LogFilters...)},
	"explain":  {Flags: []string{"message-id", "correlation-id", "trace-id", "since", "from", "to", "offset", "follow"}, Argument: "record"},
	"queue":    {Flags: []string{"vhost", "at", "limit", "counts", "depth", DecodeAsFlag}, Argument: "name"},
	"ls":       {Flags: []string{"quick"}},
	"bindings": {Flags: []string{"vhost", "exchange", "queue", "key", "at", "limit"}},
}
