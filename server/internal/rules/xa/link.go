package xa

// Link is the relation of one session to one branch. XA calls it an association.
type Link uint8

// The links.
const (
	None      Link = iota
	Active         // the session's publishes and accepts belong to the branch
	Suspended      // they do not, but the branch cannot complete
)

// Start begins a branch, joins it or resumes it. The session must not be active in any branch. If the branch can only be rolled back,
// the status says so and the session is no longer in it.
func (b Branch) Start(link Link, join, resume bool, now int64) (Step, error) {
	switch {
	case join && resume:
		return Step{}, errJoinAndResume
	case resume && link != Suspended:
		return Step{}, errNotSuspended
	case resume && b.State == Open:
		return Step{Next: b, Link: Active}, nil
	case resume:
		return b.leave(), nil
	case !join && b.State == Unknown:
		return Step{Next: Branch{State: Open, sessions: 1}.withTimeout(DefaultTimeout, now), Link: Active}, nil
	case !join:
		return Step{}, errDuplicate
	case b.State == Unknown:
		return Step{}, errNotFound
	case !b.Unprepared():
		return Step{}, errPrepared
	case link == Suspended:
		return Step{}, errSuspended
	case b.State != Open:
		return Step{Next: b, Status: b.status()}, nil
	}
	b.sessions++
	return Step{Next: b, Link: Active}, nil
}

// End ends or suspends a session's work in the branch. A session may end a branch that it has suspended without resuming it, as XA allows.
func (b Branch) End(link Link, fail, suspend bool) (Step, error) {
	switch {
	case fail && suspend:
		return Step{}, errSuspendAndFail
	case link == None:
		return Step{}, errNotStarted
	case suspend && link == Suspended:
		return Step{}, errSuspended
	case suspend && b.State == Open:
		return Step{Next: b, Link: Suspended}, nil
	case fail:
		return b.Lose(), nil
	}
	return b.leave(), nil
}

// Lose removes a session that has ended while it was active in the branch or had suspended it. Its work may be incomplete.
func (b Branch) Lose() Step {
	if b.State == Open {
		b.State = RollbackOnly
	}
	return b.leave()
}

func (b Branch) leave() Step {
	b.sessions--
	step := Step{Next: b, Status: b.status()}
	if b.State == TimedOut { // the session may have accepted more messages since the timeout
		step.Action = Undo
	}
	return step
}
