package segment

// Wait says why and until when a queue's entry is not delivered, and how often it has been retried. The zero value is no wait. A settle
// with the reason [SettleWait] replaces an entry's Wait, which then stays with the entry after its time has passed.
type Wait int64

// WaitKind is the cause of a [Wait].
type WaitKind uint8

// The kinds of waits.
const (
	// WaitNone makes no entry wait. Its time, if it has one, is when the message arrived; the log has no such value.
	WaitNone WaitKind = iota
	WaitScheduled
	WaitRetry
	WaitRetryInGroup // a retry that holds back the later messages of its group
	WaitParked       // it never ends by itself, and its time is when it began
)

// Layout of a Wait, from the lowest bit: time, kind, attempts, revision.
const (
	waitKindShift     = 43
	waitAttemptsShift = waitKindShift + 3
	waitRevisionShift = waitAttemptsShift + 8
	maxWaitRevision   = 1<<8 - 1
	// waitReleased is the highest bit of the revision, so a wait that has it replaces all that lack it.
	waitReleased = 1 << (waitRevisionShift + 8)

	// MaxWaitTime is the latest time that a Wait can hold, in the year 2248.
	MaxWaitTime = 1<<waitKindShift - 1
)

// NewWait returns an entry's first Wait. until is in ms since 1970.
func NewWait(kind WaitKind, until int64) Wait {
	return Wait(min(max(until, 0), MaxWaitTime)) | Wait(kind)<<waitKindShift
}

// Next returns the Wait that replaces w.
func (w Wait) Next(kind WaitKind, until int64, attempts uint8) Wait {
	revision := min(w.revision()&maxWaitRevision+1, maxWaitRevision)
	return NewWait(kind, until) | Wait(attempts)<<waitAttemptsShift | revision<<waitRevisionShift | w&waitReleased
}

// Release returns w with the mark that [Wait.Released] reports.
func (w Wait) Release() Wait { return w | waitReleased }

// Released reports whether an operator has ever released the entry after it had failed. Such an entry has no TTL.
func (w Wait) Released() bool { return w&waitReleased != 0 }

// Retried reports whether the entry has waited for a retry, or has been parked.
func (w Wait) Retried() bool { return w.Kind() >= WaitRetry }

// Kind returns the cause of the wait.
func (w Wait) Kind() WaitKind { return WaitKind(w >> waitKindShift & 7) }

// Until returns when the wait ends, in ms since 1970.
func (w Wait) Until() int64 { return int64(w & MaxWaitTime) }

// Attempts returns how many retry steps the entry has used, including this wait.
func (w Wait) Attempts() uint8 { return uint8(w >> waitAttemptsShift) }

// Replaces reports whether w is not older than another Wait of the same entry. The log can have them in either order, because a transaction
// overtakes settlements that are logged in the background.
func (w Wait) Replaces(old Wait) bool { return w.revision() >= old.revision() }

func (w Wait) revision() Wait { return w >> waitRevisionShift }

// valid reports whether a settle record may hold w.
func (w Wait) valid() bool { return w > 0 && w.Kind() != WaitNone && w.Kind() <= WaitParked }
