package broker

import (
	"cmp"
	"errors"
	"slices"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rules/xa"
)

// XA runs a session's commands for distributed transactions. Package xa has their rules, and xa_table.go the branches. Only the
// connection's reader may use it, after a flush. Errors are *xa.Error, *refusal.Error and those of the log. After wal.ErrFull nothing has
// changed, and the command may be repeated.
type XA struct {
	session *Session
	active  *xaBranch
	links   map[*xaBranch]xa.Link // the active branch and the suspended ones; nil before Select
}

// Select lets the session start branches.
func (x *XA) Select() {
	if x.links == nil {
		x.links = make(map[*xaBranch]xa.Link)
	}
}

// Start begins, joins or resumes a branch. If the status is OK, the session is then [XA.InBranch].
func (x *XA) Start(id BranchID, join, resume bool) (xa.Status, error) {
	switch {
	case x.links == nil:
		return 0, xa.ErrNotSelected
	case x.active != nil:
		return 0, xa.ErrInAnotherBranch
	}
	return x.onBranch(id, func(br *xaBranch) (xa.Step, error) {
		step, err := br.state.Start(x.links[br], join, resume, br.vhost.broker.Now())
		if err == nil && br.state.State == xa.Unknown {
			br.owner, err = x.session.connection.user.Identity(), br.admit()
		}
		if err == nil {
			x.link(br, step.Link)
		}
		return step, err
	})
}

// End ends or suspends the session's work in a branch.
func (x *XA) End(id BranchID, fail, suspend bool) (xa.Status, error) {
	return x.onBranch(id, func(br *xaBranch) (xa.Step, error) {
		if x.links == nil {
			return br.state.End(xa.None, fail, suspend)
		}
		step, err := br.state.End(x.links[br], fail, suspend)
		if err == nil {
			x.link(br, step.Link)
		}
		return step, err
	})
}

func (x *XA) link(br *xaBranch, link xa.Link) {
	if x.links[br] = link; link == xa.None {
		delete(x.links, br)
	}
	if link == xa.Active {
		x.active = br
	} else if x.active == br {
		x.active = nil
	}
}

// leave makes the branches of a session that ends rollback-only.
func (x *XA) leave() {
	for br := range x.links { // a branch with a session is never written or removed
		br.Lock()
		br.apply(br.state.Lose())
		br.unlock()
	}
	x.active, x.links = nil, nil
}

// InBranch reports whether the session's publishes and acknowledgements belong to a branch.
func (x *XA) InBranch() bool { return x.active != nil }

// Publish is [Session.PublishTo] for the session's branch. It drops the message if the branch can only be rolled back.
func (x *XA) Publish(p *message.Message) error {
	return x.addToBranch(func(br *xaBranch) (err error) {
		if br.state.State == xa.Open {
			_, err = x.session.PublishTo(br.work, p)
		}
		return err
	})
}

// Accept is [Session.AcceptInto] for the session's branch. After a timeout the message returns when the session leaves the branch:
// if it returned at once, the consumer would get it over and over.
func (x *XA) Accept(tag queue.Tag) error {
	return x.addToBranch(func(br *xaBranch) error { return x.session.AcceptInto(br.work, tag) })
}

func (x *XA) addToBranch(add func(*xaBranch) error) error {
	br := x.active
	br.Lock()
	defer br.unlock()
	if err := add(br); err != nil {
		return err
	}
	err := br.reserve()
	if err != nil {
		br.apply(br.state.Abort()) // or each branch could exceed the limit by one message until its timeout
	}
	return err
}

// Prepare prepares a branch that all sessions have ended. The status OK is a promise that relies on the sync in [Work.Prepare].
func (x *XA) Prepare(id BranchID) (xa.Status, error) {
	return x.complete(id, xa.Branch.Prepare)
}

// Commit commits a branch. The status OK relies on the sync in [VHost.Decide] or [Work.Commit].
func (x *XA) Commit(id BranchID, onePhase bool) (xa.Status, error) {
	return x.complete(id, func(b xa.Branch) (xa.Step, error) { return b.Commit(onePhase) })
}

// Rollback rolls a branch back. If it was prepared, the status OK relies on the sync in [VHost.Decide].
func (x *XA) Rollback(id BranchID) (xa.Status, error) {
	return x.complete(id, xa.Branch.Rollback)
}

// Forget drops an operator's outcome of a branch.
func (x *XA) Forget(id BranchID) error {
	_, err := x.complete(id, xa.Branch.Forget)
	return err
}

// complete runs a command of the coordinator. The coordinator relies on a heuristic outcome, and takes an unknown xid for a branch that has
// ended. These answers may rest on a record that another caller has appended, so they wait until that is safe.
func (x *XA) complete(id BranchID, rule func(xa.Branch) (xa.Step, error)) (xa.Status, error) {
	status, err := x.onBranch(id, func(br *xaBranch) (xa.Step, error) { return rule(br.state) })
	mistake, _ := errors.AsType[*xa.Error](err)
	if status == xa.HeuristicCommit || status == xa.HeuristicRollback || mistake != nil && mistake.Mistake == xa.NotFound {
		err = cmp.Or(x.session.connection.vhost.broker.AwaitAllSafe(), err)
	}
	return status, err
}

// Timeout returns a branch's timeout in seconds.
func (x *XA) Timeout(id BranchID) (seconds uint32, err error) {
	_, err = x.onBranch(id, func(br *xaBranch) (_ xa.Step, err error) {
		seconds, err = br.state.Timeout()
		return xa.Step{Next: br.state}, err
	})
	return seconds, err
}

// SetTimeout makes an unprepared branch time out that many seconds from now.
func (x *XA) SetTimeout(id BranchID, seconds uint32) error {
	_, err := x.onBranch(id, func(br *xaBranch) (xa.Step, error) { return br.state.SetTimeout(seconds, br.vhost.broker.Now()) })
	return err
}

// InDoubt returns the prepared branches that the user may decide, and those with an operator's outcome, oldest first.
func (x *XA) InDoubt() ([]BranchID, error) {
	type found struct {
		id     BranchID
		record segment.LSN
	}
	c := x.session.connection
	var all []found
	for info := range c.vhost.Branches.List(XABranches) {
		if c.Rights.mayUseBranchOf(info.User) {
			all = append(all, found{info.ID, info.Record})
		}
	}
	slices.SortFunc(all, func(a, b found) int { return cmp.Compare(a.record, b.record) })
	ids := make([]BranchID, len(all))
	for i := range all {
		ids[i] = all[i].id
	}
	// The coordinator forgets a branch that is missing, so the outcomes that have removed branches must be safe.
	return ids, c.vhost.broker.AwaitAllSafe()
}

// onBranch takes the step that rule returns for the locked branch.
func (x *XA) onBranch(id BranchID, rule func(*xaBranch) (xa.Step, error)) (xa.Status, error) {
	c := x.session.connection
	if c.Rights.expired() {
		return 0, LoginExpired
	}
	br, err := c.vhost.lockXA(id)
	if err != nil {
		return 0, err
	}
	defer br.unlock()
	if br.state.State != xa.Unknown && !c.Rights.mayUseBranchOf(br.owner) {
		return 0, refusal.Errorf(refusal.Forbidden, "access to transaction %s in vhost '%s' refused for user '%s': another user has started it",
			id, c.vhost.Name, c.user.Name)
	}
	step, err := rule(br)
	if err == nil && step.Action != xa.Nothing && step.Action != xa.Undo {
		step, err = br.write(step)
	}
	if err != nil {
		return 0, err
	}
	br.apply(step)
	return step.Status, nil
}
