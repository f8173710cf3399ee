package xa

// Branch is the state of one xid. The zero value is an unknown xid.
type Branch struct {
	State State

	sessions int    // that are active in the branch or have suspended it
	timeout  uint32 // seconds
	deadline int64  // when it times out; after that, when its xid is forgotten
}

// State is how far a branch has come.
type State uint8

// The states.
const (
	Unknown      State = iota
	Open               // active, suspended or ended, depending on its sessions
	RollbackOnly       // a session has failed or was lost
	TimedOut           // its work has been undone

	Prepared
	CommittedByOperator
	RolledBackByOperator
)

// Unprepared reports whether the branch exists only in memory.
func (b Branch) Unprepared() bool { return b.State != Unknown && b.State < Prepared }

// Status is the answer to a command.
type Status uint8

// The answers.
const (
	OK Status = iota
	RolledBack
	Expired
	HeuristicCommit
	HeuristicRollback
)

// status is the answer of a branch that can no longer be committed by its coordinator, or else OK.
func (b Branch) status() Status {
	switch b.State {
	case RollbackOnly:
		return RolledBack
	case TimedOut:
		return Expired
	case CommittedByOperator:
		return HeuristicCommit
	case RolledBackByOperator:
		return HeuristicRollback
	}
	return OK
}

// Action is what the caller must do for a step.
type Action uint8

// The actions. Those that write are done when the log has been synced.
const (
	Nothing Action = iota
	Undo           // drop the unprepared publishes, and return the accepted messages to their queues
	WriteOnePhase
	WritePrepare
	WriteCommit
	WriteRollback
	WriteForget
)

// Step is the result of a command.
type Step struct {
	Next   Branch
	Status Status
	Action Action
	Link   Link // of the session after Start, End or Lose
}

// Prepare is the first phase of a commit.
func (b Branch) Prepare() (Step, error) {
	if err := b.checkEnded(); err != nil {
		return Step{}, err
	}
	switch b.State {
	case Open:
		return Step{Next: Branch{State: Prepared}, Action: WritePrepare}, nil
	case RollbackOnly:
		return Step{Next: b, Status: RolledBack}, nil
	case TimedOut:
		return Step{Status: Expired, Action: Undo}, nil
	}
	return Step{}, errPrepared
}

// Commit is the second phase of a commit, or both at once.
func (b Branch) Commit(onePhase bool) (Step, error) {
	if err := b.checkEnded(); err != nil {
		return Step{}, err
	}
	switch {
	case b.State == Open && onePhase:
		return Step{Action: WriteOnePhase}, nil
	case b.State == Open:
		return Step{}, errNotPrepared
	case b.Unprepared():
		return Step{Status: b.status(), Action: Undo}, nil
	case onePhase:
		return Step{}, errPrepared
	case b.State == Prepared:
		return Step{Action: WriteCommit}, nil
	}
	return Step{Next: b, Status: b.status()}, nil
}

// Rollback undoes the branch.
func (b Branch) Rollback() (Step, error) {
	if err := b.checkEnded(); err != nil {
		return Step{}, err
	}
	switch b.State {
	case Open, RollbackOnly:
		return Step{Action: Undo}, nil
	case TimedOut:
		return Step{Status: Expired, Action: Undo}, nil
	case Prepared:
		return Step{Action: WriteRollback}, nil
	}
	return Step{Next: b, Status: b.status()}, nil
}

// Refused replaces a step with [WritePrepare] or [WriteOnePhase] if the broker has refused the work, as it does for a full queue. After
// a prepare the xid stays known, because the coordinator may go on to roll it back.
func (b Branch) Refused(action Action) Step {
	if action == WritePrepare {
		return b.Abort()
	}
	return Step{Status: RolledBack, Action: Undo}
}

// Abort undoes the work of an unprepared branch at once, for a reason of the broker's. Its sessions stay in it.
func (b Branch) Abort() Step {
	if b.State == Open {
		b.State = RollbackOnly
	}
	return Step{Next: b, Status: b.status(), Action: Undo}
}

// Forget drops an operator's outcome, which the coordinator has now seen.
func (b Branch) Forget() (Step, error) {
	switch b.State {
	case Unknown:
		return Step{}, errNotFound
	case CommittedByOperator, RolledBackByOperator:
		return Step{Action: WriteForget}, nil
	}
	return Step{}, errNotHeuristic
}

func (b Branch) checkEnded() error {
	switch {
	case b.State == Unknown:
		return errNotFound
	case b.sessions > 0:
		return errNotEnded
	}
	return nil
}
