package cluster

import (
	"context"
	"fmt"
	"time"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/cluster/follower"
	"github.com/millrace-mq/millrace/server/internal/store"
)

var errNotOpen = fmt.Errorf("%w: this node's data folder is not open yet", store.ErrNoBackup)

// open returns the folder as it is open now, or nil. f is nil unless it is open as a follower.
func (n *Node) open() (o *opening, f *follower.Follower) {
	if r := n.replica(); r != nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		if o = r.opening; o != nil {
			f = o.follower
		}
	}
	return o, f
}

// Backup copies this node's data folder. It needs no majority, so the copy may end with records that were never confirmed. A change of role
// makes it fail.
func (n *Node) Backup(ctx context.Context, to string) (store.Backup, error) {
	o, _ := n.open()
	if o == nil {
		return store.Backup{}, errNotOpen
	}
	return o.backup(ctx, to)
}

// Confirmed returns a record after which the group has confirmed none. Only a leader with a lease knows one.
func (n *Node) Confirmed() (last segment.LSN, known bool) {
	r := n.replica()
	if r == nil {
		return 0, false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return segment.LSN(r.safe.Load()), r.leadsMajorityLocked()
}

func (o *opening) backup(ctx context.Context, to string) (store.Backup, error) {
	f, leader := o.use()
	if f == nil && leader == nil {
		return store.Backup{}, errNotOpen
	}
	defer o.users.Done()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(o.ctx, cancel)()
	if f != nil {
		return f.Backup(ctx, to)
	}
	return leader.Backup(ctx, to)
}

// use returns the follower or the leader, unless the folder is being opened or closed. If it returns one, the folder stays open until the
// caller calls o.users.Done.
func (o *opening) use() (*follower.Follower, Leader) {
	o.replica.mu.Lock()
	defer o.replica.mu.Unlock()
	if o.ctx.Err() != nil || o.follower == nil && o.opened == nil {
		return nil, nil
	}
	o.users.Add(1)
	return o.follower, o.opened
}

// awaitUsers waits for the callers of use. o.ctx must have ended.
func (o *opening) awaitUsers() {
	o.replica.mu.Lock()
	users := &o.users // a call of use that began before the end has returned by now
	o.replica.mu.Unlock()
	users.Wait()
}

// CopyIndex calls [store.Backups.CopyIndex] on a follower.
func (n *Node) CopyIndex(name string) error {
	err := errNotOpen
	n.useFollower(func(f *follower.Follower) { err = f.CopyIndex(name) })
	return err
}

// useFollower calls use if the folder is open as a follower, and keeps it open meanwhile.
func (n *Node) useFollower(use func(*follower.Follower)) {
	o, f := n.open()
	if f == nil {
		return
	}
	if f, _ = o.use(); f != nil {
		defer o.users.Done()
		use(f)
	}
}

// Access checks logins against a follower's own copy of the users. It returns nil unless the folder is open as a follower.
func (n *Node) Access() *access.Control {
	if _, f := n.open(); f != nil {
		return f.Access()
	}
	return nil
}

// Filling calls [follower.Follower.Filling]. It returns zero unless the folder is open as a follower.
func (n *Node) Filling(period time.Duration) store.Filling {
	if _, f := n.open(); f != nil {
		return f.Filling(period)
	}
	return store.Filling{}
}
