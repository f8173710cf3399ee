package broker

import (
	"errors"
	"maps"
	"slices"
	"sync"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/rules/xa"
	"github.com/millrace-mq/millrace/wal"
)

const (
	// maxUnprepared bounds the XA branches of a virtual host that are not in the log, including those that have timed out.
	maxUnprepared = 10_000
	// xaBranchBytes estimates the memory of such a branch, without its ID and its work.
	xaBranchBytes = 512
	// xaScanDelay is the least time between two scans for timeouts, in ms.
	xaScanDelay = 100
)

// xaTable has a virtual host's unprepared XA branches. Any other xid has an entry only while a command uses it, so that commands for one
// xid take turns. The table's lock is a leaf.
type xaTable struct {
	sync.Mutex
	byID map[BranchID]*xaBranch
	next int64 // no branch has an earlier deadline; 0 if none has one
}

// xaBranch is an entry of the table. Its lock ranks above all others, and is released while the branch is written to the log.
type xaBranch struct {
	vhost *VHost   // immutable
	id    BranchID // immutable

	sync.Mutex
	state   xa.Branch
	owner   access.Identity // the user who started it
	work    *Work
	charged int  // to the virtual host's client memory
	writing bool // a command waits for the log, and owns state and work
	removed bool // from the table
}

// lockXA returns the locked entry of an xid, in its current state. The caller must call unlock unless there is an error.
func (vh *VHost) lockXA(id BranchID) (*xaBranch, error) {
	for {
		br := vh.xa.entry(vh, id)
		br.Lock()
		switch {
		case br.removed:
			br.Unlock()
			continue
		case br.writing:
			br.Unlock()
			return nil, xa.ErrBusy
		case br.state.Unprepared():
			br.apply(br.state.Tick(vh.broker.Now()))
		default:
			if info, ok := vh.Branches.Find(id); ok {
				br.state, br.owner = xaStateOf(&info), info.User
			}
		}
		return br, nil
	}
}

func (t *xaTable) entry(vh *VHost, id BranchID) *xaBranch {
	t.Lock()
	defer t.Unlock()
	br := t.byID[id]
	if br == nil {
		if t.byID == nil {
			t.byID = make(map[BranchID]*xaBranch)
		}
		br = &xaBranch{vhost: vh, id: id, work: vh.NewWork()}
		t.byID[id] = br
	}
	return br
}

// xaStateOf returns the state of a branch that is in the log. The log remembers only an operator's outcome.
func xaStateOf(info *BranchInfo) xa.Branch {
	switch info.Outcome {
	case Committed:
		return xa.Branch{State: xa.CommittedByOperator}
	case RolledBack:
		return xa.Branch{State: xa.RolledBackByOperator}
	}
	return xa.Branch{State: xa.Prepared}
}

// admit refuses to begin a branch for which the virtual host has no room. Errors are *refusal.Error.
func (br *xaBranch) admit() error {
	vh := br.vhost
	vh.xa.Lock()
	entries := len(vh.xa.byID) // with this one
	vh.xa.Unlock()
	if entries > maxUnprepared {
		return refusal.AtLimit(refusal.Precondition, "vhost '%s' has reached its limit of %d unprepared XA branches; commit or roll back some",
			vh.Name, maxUnprepared)
	}
	return br.reserve()
}

func (br *xaBranch) memory() int { return xaBranchBytes + br.id.Len() + br.work.Memory() }

// reserve charges the memory that the branch has taken since the last call. Errors are *refusal.Error.
func (br *xaBranch) reserve() error {
	bytes := br.memory()
	if err := br.vhost.Memory.Clients.Reserve(int64(bytes - br.charged)); err != nil {
		return err
	}
	br.charged = bytes
	return nil
}

// apply takes a step that needs no write, or whose write is done.
func (br *xaBranch) apply(step xa.Step) {
	if step.Action == xa.Undo {
		br.work.Rollback()
	}
	br.state = step.Next
}

// write does the step's part in the log, and waits until that is safe. It returns the step that is then to be applied.
func (br *xaBranch) write(step xa.Step) (xa.Step, error) {
	vh := br.vhost
	br.writing = true
	br.Unlock()
	defer func() {
		br.Lock()
		br.writing = false
	}()
	var err error
	switch step.Action {
	case xa.WriteForget:
		return step, vh.Forget(br.id)
	case xa.WriteCommit, xa.WriteRollback:
		info, err := vh.Decide(br.id, step.Action == xa.WriteCommit, Decider{})
		if info.Operator != "" { // an operator was quicker
			return xaStateOf(&info).Rollback()
		}
		return step, err
	case xa.WritePrepare:
		err = br.work.Prepare(br.id, br.owner)
	case xa.WriteOnePhase:
		err = br.work.Commit()
	}
	// An exception would leave the coordinator in doubt, so it gets a status. That has no room for the reason.
	if why, ok := errors.AsType[*refusal.Error](err); ok {
		vh.broker.logger.Warn("an XA branch was rolled back", "vhost", vh.Name, "user", br.owner.Name, "transaction", br.id, "error", why.Text)
		return br.state.Refused(step.Action), nil
	}
	if err != nil && !errors.Is(err, wal.ErrFull) {
		br.state = xa.Branch{} // the work is gone, and only the log knows whether it has the branch
	}
	return step, err
}

// unlock removes the entry unless its branch is unprepared, and otherwise schedules its timeout.
func (br *xaBranch) unlock() {
	defer br.Unlock()
	vh, bytes := br.vhost, 0
	if br.removed = !br.state.Unprepared(); br.removed {
		vh.xa.Lock()
		delete(vh.xa.byID, br.id)
		vh.xa.Unlock()
	} else {
		bytes = br.memory()
		vh.expireXAAt(br.state.Deadline())
	}
	if bytes != br.charged {
		vh.Memory.Clients.Add(int64(bytes - br.charged))
		br.charged = bytes
	}
}

// expireXAAt has the clock scan the branches no later than a time in ms. It does nothing for 0.
func (vh *VHost) expireXAAt(at int64) {
	t := &vh.xa
	t.Lock()
	earlier := at != 0 && (t.next == 0 || at < t.next)
	if earlier {
		t.next = at
	}
	t.Unlock()
	if earlier {
		vh.broker.clock.wakeAt(at)
	}
}

// expireXA undoes the branches that have timed out. The clock calls it whenever it wakes, and holds no lock.
func (vh *VHost) expireXA(now int64) {
	t := &vh.xa
	var branches []*xaBranch
	t.Lock()
	if t.next != 0 && t.next <= now {
		if t.next, branches = 0, slices.Collect(maps.Values(t.byID)); len(branches) == 0 {
			t.byID = nil // a map never shrinks
		}
	}
	t.Unlock()
	for _, br := range branches {
		if !br.TryLock() { // its session may be waiting for a login service, and the clock must not
			vh.expireXAAt(now + xaScanDelay)
		} else if br.writing || !br.state.Unprepared() { // a command has it, and will call unlock
			br.Unlock()
		} else {
			br.apply(br.state.Tick(now))
			br.unlock()
		}
	}
	t.Lock()
	if len(branches) > 0 && t.next != 0 {
		t.next = max(t.next, now+xaScanDelay)
	}
	next := t.next
	t.Unlock()
	if next != 0 {
		vh.broker.clock.wakeAt(next)
	}
}
