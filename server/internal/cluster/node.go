package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/wal"
)

// Node is this process's part of a cluster. It is safe for concurrent use.
type Node struct {
	steps, entryWrites atomic.Uint64 // see Status
	stopping           atomic.Bool   // see AnnounceStop

	// Immutable after Start.
	cfg    Config
	logger *slog.Logger
	folder folder
	heads  *wal.Heads
	ctx    context.Context // its cause is why the node ends
	cancel context.CancelCauseFunc
	done   chan struct{} // closed when the folder is closed
	failed chan struct{}
	err    error         // set before done is closed
	guided chan struct{} // signalled by Guide

	hasTurn    bool      // the node's goroutine holds a place in cfg.Joins
	repairDue  time.Time // when the next replica may first try to repair its log; owned by the node's goroutine
	repairedAt time.Time // when a file was last repaired; owned by the node's goroutine

	// mu is a leaf lock.
	mu struct {
		sync.Mutex
		replica *replica // nil while the node forms a cluster, recovers or waits for a repair
		cluster string   // set while the folder is a member's
		hasData bool
		founded bool
		joined  bool

		layout    *Layout
		announced string // see Guide

		leader  string
		term    uint64
		changed chan struct{}
		leaders uint64 // how many were seen

		waiting   string
		waitingAt time.Time // when waiting was logged
	}
}

var (
	errStopped = errors.New("the node is stopping")
	errRemoved = errors.New("this node was removed from its cluster; to add it again, start it with an empty data folder")
)

// Start checks the data folder and returns. The node then forms or joins its cluster, recovers and follows or leads, until Stop.
func Start(cfg Config) (*Node, error) {
	n := &Node{cfg: cfg.withDefaults(), done: make(chan struct{}), failed: make(chan struct{})}
	n.logger, n.folder = n.cfg.Logger, folder{cfg.Follower.Data, cfg.Follower.Disk}
	n.mu.changed, n.mu.waiting = make(chan struct{}), "the data folder is being opened"
	n.guided, n.mu.layout = make(chan struct{}, 1), cfg.Layout
	lock, err := n.folder.lock()
	if err != nil {
		return nil, err
	}
	n.heads = wal.LoadHeads(n.folder.join(headsName))
	s, err := n.load()
	if parent := filepath.Dir(n.folder.path); err == nil && cfg.Group > 0 { // lock may have made both
		err = n.folder.syncFolders(parent, filepath.Dir(parent))
	}
	if err != nil && !errors.Is(err, ErrMemberFile) {
		return nil, errors.Join(err, lock.Close())
	}
	n.ctx, n.cancel = context.WithCancelCause(context.Background())
	go func() {
		defer close(n.done)
		defer lock.Close()
		defer n.endTurn()
		if err := n.run(s, err); !errors.Is(err, errStopped) {
			n.err = err
			n.cancel(err)
			close(n.failed)
		}
	}()
	return n, nil
}

func (c Config) withDefaults() Config {
	c.ElectionTimeout = cmp.Or(c.ElectionTimeout, DefaultElectionTimeout)
	c.Hub = cmp.Or(c.Hub, new(Hub))
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	c.level = cmp.Or(c.level, featureLevel)
	c.Follower.SegmentSize = cmp.Or(c.Follower.SegmentSize, 64<<20)
	c.Follower.CheckpointBytes = cmp.Or(c.Follower.CheckpointBytes, 32<<20) // a new leader replays this much before it serves
	if c.Follower.Disk.Free == nil {
		c.Follower.Disk.Free = wal.Free
	}
	if c.DiskFree == nil {
		c.DiskFree = func() uint64 { return 0 }
	}
	if c.Settings == nil {
		c.Settings = func() map[string]string { return nil }
	}
	if c.Changed == nil {
		c.Changed = func() {}
	}
	if c.Wall == nil {
		c.Wall = time.Now
	}
	return c
}

// load reads the member file, and finishes what a crash has interrupted. It returns nil if the folder is not a member's.
func (n *Node) load() (*memberState, error) {
	s, err := n.folder.load()
	switch {
	case err != nil:
		return nil, err
	case s == nil:
		hasData, err := n.folder.hasData()
		err = errors.Join(err, n.heads.Clear()) // files that were set aside are not trusted
		n.mu.Lock()
		defer n.mu.Unlock()
		n.mu.cluster, n.mu.hasData, n.mu.joined = "", hasData, true
		return nil, errors.Join(err, os.RemoveAll(n.folder.join(incomingIndex)))
	case s.Removed:
		return nil, errRemoved
	case s.Name != n.cfg.Name:
		return nil, fmt.Errorf("data folder %s belongs to node %s, and this node is %s; check --data and --node-name", n.folder.path, s.Name, n.cfg.Name)
	case s.Membership.Level > n.cfg.level:
		return nil, errLevel(s.Membership.Level, n.cfg.level)
	case s.Installing:
		if err := n.folder.install(s); err != nil {
			return nil, err
		}
	}
	n.setCluster(s.Cluster)
	n.noteMembership(&s.Membership)
	_ = groupdir.RemoveOutgoing(n.folder.path) // a killed backup of root's must not prevent the start
	return s, os.RemoveAll(n.folder.join(incomingIndex))
}

// run is the node's goroutine. s and err are the results of load.
func (n *Node) run(s *memberState, err error) error {
	for ; ; s, err = n.load() {
		if s == nil && err == nil {
			s, err = n.form()
		}
		if err == nil {
			r := newReplica(n, s)
			err, s = r.run(), &r.state
			n.endTurn()
			err = r.repairEnded(err)
		}
		var damage *damageError
		if errors.As(err, &damage) && damage.lost {
			s.Lost = true
			if err := n.folder.save(s); err != nil {
				return err
			}
		}
		switch {
		case errors.Is(err, errStartOver), errors.Is(err, errRemoved) && s != nil && s.Origin == 0:
			err = context.Cause(n.ctx)
		case errors.Is(err, errRemoved) && s != nil:
			s.Removed = true
			if failed := n.folder.save(s); failed != nil { // without the mark the folder must not be discarded
				err = fmt.Errorf("%v: %w", err, failed)
			}
		case errors.Is(err, ErrMemberFile):
			n.setCluster(unknownCluster)
			err = n.awaitRepair("", &damageError{error: err})
		case damage != nil && s.Membership.spare(func(m member) bool { return m.ID != s.ID }) >= 0:
			err = n.awaitRepair(s.Cluster, damage)
		case damage != nil:
			err = fmt.Errorf("%w; the other members are no majority, so this node cannot be repaired from them: see %s", err, n.recoverCommand())
		}
		if err != nil {
			return err
		}
	}
}

// Stop ends the node and closes its data folder. A leader hands over first, for at most five seconds. Stop returns the failure that has
// ended the node, if any.
func (n *Node) Stop() error {
	if r := n.replica(); r != nil {
		r.leave()
	}
	n.cancel(errStopped)
	<-n.done
	return n.err
}

// AnnounceStop tells the other members that Stop will follow, so that they neither count on this node nor make it their leader.
func (n *Node) AnnounceStop() {
	n.stopping.Store(true)
	if r := n.replica(); r != nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.nextReport = 0
	}
}

// Failed is closed when the node has ended by itself. Stop then returns the cause.
func (n *Node) Failed() <-chan struct{} { return n.failed }

// Leader returns the leader's name, or "" if none is known. changed is closed when the leader or its term changes.
func (n *Node) Leader() (name string, changed <-chan struct{}) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.mu.leader, n.mu.changed
}

func (n *Node) setLeader(name string, term uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if name == n.mu.leader && (name == "" || term == n.mu.term) {
		return
	}
	if name != "" && term != n.mu.term {
		n.mu.leaders++
		n.mu.term = term
	}
	if n.mu.leader == n.cfg.Name && term != 0 {
		n.logger.Info("this node no longer leads the cluster", "term", term)
	}
	switch {
	case name == "" && term != 0 && n.mu.leader != n.cfg.Name:
		n.logger.Info("this node has lost its leader", "leader", n.mu.leader, "term", n.mu.term)
	case name != "" && name != n.cfg.Name:
		n.logger.Info("this node follows a leader", "leader", name, "term", term)
	}
	if name != "" {
		n.mu.waiting = ""
	}
	n.mu.leader = name
	n.cfg.Changed()
	close(n.mu.changed)
	n.mu.changed = make(chan struct{})
}

// unknownCluster stands for the id in a damaged member file.
const unknownCluster = "unknown"

func (n *Node) setCluster(id string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.mu.cluster = id
}

// setWaiting notes why the node is not ready. It logs a new reason at once, and the same one every half minute.
func (n *Node) setWaiting(why string) {
	n.mu.Lock()
	due := why != n.mu.waiting && time.Since(n.mu.waitingAt) > time.Second || time.Since(n.mu.waitingAt) > 30*time.Second
	if due {
		n.mu.waiting, n.mu.waitingAt = why, time.Now()
	}
	n.mu.Unlock()
	if due && n.ctx.Err() == nil {
		n.logger.Warn("waiting: " + why)
	}
}

func (n *Node) replica() *replica {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.mu.replica
}

func (n *Node) setReplica(r *replica) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.mu.replica = r; r != nil {
		n.mu.waiting = ""
	}
}

// greeting returns what this node says of itself.
func (n *Node) greeting(purpose string) greeting {
	n.mu.Lock()
	g := greeting{
		For: purpose, Group: n.cfg.Group, Peers: n.cfg.Peers.Listed(), Cluster: n.mu.cluster, Member: n.mu.cluster != "", HasData: n.mu.hasData,
		Level: n.cfg.level, Layout: n.mu.layout.Version(),
	}
	r := n.mu.replica
	n.mu.Unlock()
	g.Addresses = n.cfg.Peers.addresses()
	if r != nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		g.Cluster, g.ID, g.Leads, g.Removed = r.cluster, r.id, r.leadsMajorityLocked(), r.state.Membership.removed()
		if g.Member {
			g.Level = r.state.Membership.level()
		}
		if m := &r.state.Membership; g.Layout != 0 { // changes are frequent enough for Removed to forget
			g.Changed = m.index()
			for _, x := range m.Members {
				g.IDs = append(g.IDs, x.ID)
			}
		}
	}
	return g
}

// dial connects to a peer and exchanges greetings. The connection is closed when ctx ends.
func (n *Node) dial(ctx context.Context, peer, purpose string) (c *conn, theirs greeting, err error) {
	raw, err := n.cfg.Dial(ctx, peer)
	if err != nil {
		return nil, theirs, err
	}
	c = newConn(ctx, raw)
	if theirs, err = c.greet(n.greeting(purpose)); err == nil && theirs.Group != n.cfg.Group {
		err = fmt.Errorf("group %d has answered for group %d", theirs.Group, n.cfg.Group)
	}
	if err != nil {
		c.close()
		return nil, theirs, fmt.Errorf("no greeting: %w", err)
	}
	if err := n.checkVersion(peer, &theirs); err != nil {
		c.close()
		return nil, greeting{}, err
	}
	n.cfg.Peers.learn(peer, &theirs, n.ClusterID())
	return c, theirs, nil
}
