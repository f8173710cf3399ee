package xa

// The timeouts of an unprepared branch, in seconds. A prepared branch has none.
const (
	DefaultTimeout = 60
	MaxTimeout     = 3600
)

// rememberFor is how long the xid of a branch stays known after its timeout, in ms. A coordinator that has crashed never asks for it, and
// one that asks later takes an unknown xid for a rollback too.
const rememberFor = 10 * 60 * 1000

// Timeout returns the branch's timeout in seconds, or 0 if it has been prepared.
func (b Branch) Timeout() (uint32, error) {
	if b.State == Unknown {
		return 0, errNotFound
	}
	return b.timeout, nil
}

// SetTimeout makes the branch time out that many seconds from now. 0 is the default. It has no effect after a prepare or a timeout.
func (b Branch) SetTimeout(seconds uint32, now int64) (Step, error) {
	switch {
	case seconds > MaxTimeout:
		return Step{}, errTimeoutTooLong
	case b.State == Unknown:
		return Step{}, errNotFound
	case b.State != Open && b.State != RollbackOnly:
		return Step{Next: b}, nil
	case seconds == 0:
		seconds = DefaultTimeout
	}
	return Step{Next: b.withTimeout(seconds, now)}, nil
}

func (b Branch) withTimeout(seconds uint32, now int64) Branch {
	b.timeout, b.deadline = seconds, now+1000*int64(seconds)
	return b
}

// Deadline returns the time from which [Branch.Tick] changes the branch, or 0 if time does not change it.
func (b Branch) Deadline() int64 {
	if b.State == TimedOut && b.sessions > 0 {
		return 0
	}
	return b.deadline
}

// Tick applies the time. The caller does that at the deadline, and before each command.
func (b Branch) Tick(now int64) Step {
	switch deadline := b.Deadline(); {
	case deadline == 0 || now < deadline:
		return Step{Next: b}
	case b.State == TimedOut:
		return Step{}
	}
	b.State, b.deadline = TimedOut, now+rememberFor
	return Step{Next: b, Action: Undo}
}
