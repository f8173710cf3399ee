package xa

// Error is a command that does not fit the state of its branch or session. The branch stays as it was.
type Error struct {
	Mistake Mistake
	Text    string
}

// Error implements error.
func (e *Error) Error() string { return e.Text }

// Mistake is the kind of an [Error]. A front end has a code for each.
type Mistake uint8

// The mistakes.
const (
	Invalid        Mistake = iota + 1 // the command's flags contradict each other, or the session cannot use them
	Duplicate                         // a new branch has the xid of a known one
	WrongState                        // the command comes too early or too late
	NotFound                          // the xid is unknown
	TimeoutTooLong                    // the timeout is above MaxTimeout
)

// The errors for the state of a session, which the caller keeps. They must not be modified.
var (
	ErrNotSelected     = &Error{Invalid, "the session has not been selected for distributed transactions"}
	ErrInAnotherBranch = &Error{WrongState, "the session must first end or suspend its current branch"}
	ErrLocal           = &Error{WrongState, "the session uses local transactions"}
	ErrBusy            = &Error{WrongState, "another session is preparing or completing the branch"}
)

var (
	errJoinAndResume  = &Error{Invalid, "join and resume cannot both be set"}
	errSuspendAndFail = &Error{Invalid, "suspend and fail cannot both be set"}
	errNotSuspended   = &Error{Invalid, "the session has not suspended the branch"}
	errDuplicate      = &Error{Duplicate, "the xid is already in use"}
	errNotFound       = &Error{NotFound, "the xid is unknown"}
	errNotStarted     = &Error{WrongState, "the session has not started the branch"}
	errSuspended      = &Error{WrongState, "the session has suspended the branch"}
	errNotEnded       = &Error{WrongState, "a session has not ended its work in the branch"}
	errPrepared       = &Error{WrongState, "the branch has been prepared"}
	errNotPrepared    = &Error{WrongState, "the branch has not been prepared, so its commit must be one-phase"}
	errNotHeuristic   = &Error{WrongState, "the branch has no heuristic outcome to forget"}
	errTimeoutTooLong = &Error{TimeoutTooLong, "the timeout is above the maximum of 3600 seconds"}
)
