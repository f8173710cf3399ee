package directory

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/server/internal/access"
)

// Config connects a View to its node.
type Config struct {
	// Peers has the names of the other nodes, until [View.SetPeers] changes them.
	Peers []string
	// Cluster returns the id of group 0, or "" while the node is not a member.
	Cluster func() string
	// Ask passes a message to another node's [View.Answer], and returns the result.
	Ask func(ctx context.Context, node string, message []byte) ([]byte, error)
	// Up returns the nodes that the cluster considers running. It is called without the view's lock.
	Up func() []string
	// Access configures the logins of [View.Control].
	Access access.Config
	Logger *slog.Logger
}

// View is a node's copy of the directory. It is safe for concurrent use.
type View struct {
	// Immutable.
	cfg     Config
	control *access.Control

	mu struct {
		sync.Mutex
		recent  []*access.State // the last is the newest; the others are bases for differences
		peers   map[string]*peer
		leaders map[*leader]struct{}
		changed chan struct{} // closed and replaced after each change of these
	}
}

// maxRecent is how many revisions a node may be behind, and still get only the difference.
const maxRecent = 16

// New returns an empty view.
func New(cfg Config) *View {
	v := &View{cfg: cfg, control: access.New(cfg.Access)}
	v.mu.peers, v.mu.leaders, v.mu.changed = make(map[string]*peer), make(map[*leader]struct{}), make(chan struct{})
	v.SetPeers(cfg.Peers)
	return v
}

// SetPeers replaces the names of the other nodes.
func (v *View) SetPeers(names []string) {
	v.mu.Lock()
	defer v.mu.Unlock()
	maps.DeleteFunc(v.mu.peers, func(name string, _ *peer) bool { return !slices.Contains(names, name) })
	for _, name := range names {
		if v.mu.peers[name] == nil {
			v.mu.peers[name] = &peer{name: name, wanted: 1}
		}
	}
	v.notifyLocked()
}

// Control checks logins against the view. It returns nil until the directory is known.
func (v *View) Control() *access.Control {
	if v.control.Generation() == 0 {
		return nil
	}
	return v.control
}

// Await waits until the view has a revision, or any if r is zero. It returns false if ctx ends first.
func (v *View) Await(ctx context.Context, r access.Revision) bool {
	return v.await(ctx, func() bool { return v.Control() != nil && (r == access.Revision{} || v.revision().Covers(r)) })
}

// GroupOf returns the group of a virtual host or shard.
func (v *View) GroupOf(vhost string) (group int, ok bool) {
	place, ok := v.control.State().Locate(vhost)
	return place.Group(), ok
}

// Offer takes the state of a group, if it is a newer revision of this cluster's directory.
func (v *View) Offer(s *access.State) {
	if s.Revision().Record == 0 || s.Revision().Cluster != v.cfg.Cluster() {
		return
	}
	s = s.In(0)
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.revision().Covers(s.Revision()) {
		return
	}
	if len(v.mu.recent) == maxRecent {
		v.mu.recent = slices.Delete(v.mu.recent, 0, 1)
	}
	v.mu.recent = append(v.mu.recent, s)
	v.control.Publish(s)
	v.notifyLocked()
}

func (v *View) revision() access.Revision { return v.control.State().Revision() }

func (v *View) notifyLocked() {
	close(v.mu.changed)
	v.mu.changed = make(chan struct{})
}

// await waits until done, which is called with the lock held, returns true. It returns false if ctx ends first.
func (v *View) await(ctx context.Context, done func() bool) bool {
	for {
		v.mu.Lock()
		ok, changed := done(), v.mu.changed
		v.mu.Unlock()
		if ok {
			return true
		}
		if !chans.Await(ctx, changed) {
			return false
		}
	}
}

// leader is a group that this node leads.
type leader struct {
	holds access.Revision // guarded by the view's lock
}

// retryPause follows a failure to copy the directory or to reach a node.
const retryPause = 250 * time.Millisecond

// Follow calls store with the directory, and again with each newer revision, until ctx ends. It returns when the first call has
// succeeded, or with the error of ctx. store must return only when its copy is committed. wait returns after the last call.
func (v *View) Follow(ctx context.Context, store func(*access.State) error) (wait func(), err error) {
	l := new(leader)
	v.mu.Lock()
	v.mu.leaders[l] = struct{}{}
	v.mu.Unlock()
	var following sync.WaitGroup
	following.Go(func() { v.follow(ctx, l, store) })
	if !v.await(ctx, func() bool { return l.holds.Record != 0 }) {
		return following.Wait, ctx.Err()
	}
	return following.Wait, nil
}

func (v *View) follow(ctx context.Context, l *leader, store func(*access.State) error) {
	defer func() {
		v.mu.Lock()
		defer v.mu.Unlock()
		delete(v.mu.leaders, l)
		v.notifyLocked()
	}()
	for failures := 0; ctx.Err() == nil && v.await(ctx, func() bool { return l.holds != v.revision() }); {
		s := v.control.State()
		if err := store(s); err != nil {
			if failures++; chans.Sleep(ctx, retryPause) && failures%240 == 1 { // once a minute
				v.cfg.Logger.Error("a group cannot store the latest users, permissions and virtual hosts; trying again", "error", err)
			}
			continue
		}
		v.mu.Lock()
		l.holds, failures = s.Revision(), 0
		v.notifyLocked()
		v.mu.Unlock()
	}
}

// heldLocked reports whether all groups that this node leads hold a revision.
func (v *View) heldLocked(r access.Revision) bool {
	for l := range v.mu.leaders {
		if !l.holds.Covers(r) {
			return false
		}
	}
	return true
}

var (
	// ErrNotHeld is matched by the error of [View.Spread].
	ErrNotHeld = errors.New("the change is stored, but is not yet in force in all groups")
	// ErrMissingGroup is matched by the error of a change that needs another group, whose leader did not answer.
	ErrMissingGroup = errors.New("no leader answers")
)

// upCheckEvery is how often a waiting Spread reads the cluster's view of its nodes.
const upCheckEvery = 250 * time.Millisecond

// Spread offers a committed revision, and waits until it is held by all groups on this node, on the nodes that are reachable, and on the
// nodes for which leads is true. leads is called with a lock held, and must not call the view.
func (v *View) Spread(ctx context.Context, s *access.State, leads func(node string) bool) error {
	v.Offer(s)
	var late []string
	held := func() bool {
		late = late[:0]
		for _, name := range slices.Sorted(maps.Keys(v.mu.peers)) {
			if p := v.mu.peers[name]; !p.held.Covers(s.Revision()) && (!p.unreachable || leads(name)) {
				late = append(late, "node "+name)
			}
		}
		if !v.heldLocked(s.Revision()) {
			late = append(late, "this node")
		}
		return len(late) == 0
	}
	for {
		round, cancel := context.WithTimeout(ctx, upCheckEvery)
		done := v.await(round, held)
		cancel()
		if done {
			return nil
		}
		if ctx.Err() != nil {
			return fmt.Errorf("%w: %s did not confirm it in time", ErrNotHeld, strings.Join(late, " and "))
		}
		v.markDown()
	}
}

// markDown marks the nodes that the cluster considers down as unreachable. A request to a frozen node neither fails nor ends, so the
// exchanges cannot tell. Spread calls it only after a wait: a node that has just asked may be about to lead, although the cluster has yet
// to notice that it is back.
func (v *View) markDown() {
	up := v.cfg.Up()
	v.mu.Lock()
	defer v.mu.Unlock()
	for name, p := range v.mu.peers {
		p.unreachable = p.unreachable || !slices.Contains(up, name)
	}
}
