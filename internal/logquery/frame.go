package logquery

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
)

// Runner answers a query. It returns nil only if emit has had the whole answer. Once emit has failed, it stops.
type Runner func(ctx context.Context, q *Query, emit Emit) error

// Emit takes the next frame of an answer. Calls never overlap, and a frame's bytes are valid only during the call.
type Emit func(Frame) error

// HeartbeatEvery is how often a broker's reader sends an empty frame. The broker checks the user's permissions at each frame, and the
// write ends a worker whose broker has died.
const HeartbeatEvery = time.Second

// Frame is a piece of an answer. One field is set, or none in a frame that shows that the query is still running.
type Frame struct {
	Out     []byte   `json:"out,omitempty"` // rendered output
	Warning *Warning `json:"warning,omitempty"`
	After   uint64   `json:"after,omitempty"` // the output of a tail is complete up to this record

	Hit      *Hit             `json:"hit,omitempty"`
	Progress *Progress        `json:"progress,omitempty"`
	Searched *Searched        `json:"searched,omitempty"`
	Timeline *api.Timeline    `json:"timeline,omitempty"`
	Change   *api.AuditChange `json:"change,omitempty"` // without By, the end of a user or virtual host that another group has logged
	Erasable *api.EraseSearch `json:"erasable,omitempty"`
	Send     []PlannedMessage `json:"send,omitempty"`
	Fragment string           `json:"fragment,omitempty"` // the cold object that has the next planned messages
	Planned  *Planned         `json:"planned,omitempty"`
	Exported json.RawMessage  `json:"exported,omitempty"` // what a replay needs besides the archive

	// End and Reason are set in the last frame between two processes, and never in one for [Emit]: see [EndOf].
	End    End    `json:"end,omitempty"`
	Reason string `json:"reason,omitempty"`
}

// Warning says that an answer may be incomplete or misleading.
type Warning struct {
	Kind WarningKind     `json:"kind"`
	Text string          `json:"text"` // for people
	Gap  *api.HistoryGap `json:"history_gap,omitempty"`
}

// WarningKind is the cause of a warning.
type WarningKind string

// The kinds of warnings.
const (
	HistoryGap   WarningKind = "history-gap"   // the range begins before the history; Gap is set
	Undecoded    WarningKind = "undecoded"     // a filter could not read some bodies
	Damaged      WarningKind = "damaged"       // part of the log could not be read
	Skipped      WarningKind = "skipped"       // records were left out for another reason
	AcksUnlogged WarningKind = "acks-unlogged" // messages may have left their queues without a record
	Advice       WarningKind = "advice"        // nothing that was asked for is missing
)

// End says how a query has ended. As an error it stands for every [Error] of its kind.
type End string

// The ends of a query.
const (
	Done          End = "done"
	Failed        End = "failed"
	Usage         End = "usage"          // the query is invalid; the reason reveals nothing of the log
	Faults        End = "faults"         // it has finished, and warned of damage
	NotFound      End = "not-found"      // this group has no such message
	BeforeHistory End = "before-history" // the log does not reach back to the position
	CutOff        End = "cut-off"        // the reader has stopped without an end; it is never sent
	Again         End = "again"          // the caller must resume the tail
)

func (e End) Error() string { return string(e) }

// Error is the failure of a query.
type Error struct {
	End    End
	Reason string
}

func (e *Error) Error() string { return e.Reason }

// Unwrap returns the kind of the error.
func (e *Error) Unwrap() error { return e.End }

// Errorf returns an error of this kind.
func (e End) Errorf(format string, args ...any) error { return &Error{e, fmt.Sprintf(format, args...)} }

// Usagef returns the error of an invalid query.
func Usagef(format string, args ...any) error { return Usage.Errorf(format, args...) }

// EndOf returns the last frame of an answer, for the result of a [Runner]. An answer without one is incomplete.
func EndOf(err error) Frame {
	if err == nil {
		return Frame{End: Done}
	}
	end := Failed
	errors.As(err, &end)
	return Frame{End: end, Reason: err.Error()}
}

// Err reverses [EndOf].
func (f Frame) Err() error {
	if f.End == Done {
		return nil
	}
	return &Error{f.End, f.Reason}
}
