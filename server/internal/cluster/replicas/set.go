package replicas

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/server/internal/cluster"
)

// Config describes a node's part in all groups.
type Config struct {
	// Node configures group 0, and is the template for the other groups. Its Lead is not used.
	Node cluster.Config
	// Groups is how many groups this node asks for; 0 means 1.
	Groups int
	// RebalanceAfter is how long a group must be healthy before its leadership returns to the preferred node. Zero means a minute, and
	// a negative value never. balance.go says when the wait is longer.
	RebalanceAfter time.Duration
	// Addresses say where clients reach this node, by protocol. The other nodes learn them. Immutable.
	Addresses map[string]string
	// Lead is [cluster.Config.Lead] for a group.
	Lead func(group int, takeover cluster.Takeover) (cluster.Leader, error)
}

// maxJoins is how many first copies a node receives at once.
const maxJoins = 4

// Set is a node's replicas. It is safe for concurrent use.
type Set struct {
	// Immutable after Start.
	cfg     Config
	first   *cluster.Node
	holds   int // one more than the highest group whose files the node had at its start
	started time.Time
	joins   chan struct{}

	wake, wakeSteward chan struct{}
	failed            chan struct{}

	hosting     context.Context // ends when Stop begins
	stopHosting context.CancelFunc
	hosts       sync.WaitGroup
	ctx         context.Context // ends when all replicas have stopped
	cancel      context.CancelFunc
	workers     sync.WaitGroup

	// mu ranks above the locks of the nodes.
	mu struct {
		sync.Mutex
		layout    *cluster.Layout // as last passed to the replicas
		grown     time.Time       // when layout last got more groups, or the start
		groups    [groupdir.Max]groupState
		stability stability
		asked     bool // a peer has asked for bulletins
		own       *bulletin
		revised   chan struct{} // closed when own is replaced
		heard     map[string]*bulletin
		redial    map[string]chan struct{} // by peer, for those whose bulletins a goroutine receives
		refreshed chan struct{}            // closed by each refresh
		err       error
	}
}

// groupState is what a node knows of a group.
type groupState struct {
	hosted bool          // a goroutine owns the folder
	node   *cluster.Node // nil without a replica, and while it is started or deleted

	leader  string
	term    uint64
	changed chan struct{}
	known   bool      // it has had a leader since the start
	lostAt  time.Time // zero while a leader is known

	healthySince time.Time // of the preferred leader, while this node leads
	backoff      backoff
}

// Start checks the data folder and returns. The replicas then run until Stop.
func Start(cfg Config) (*Set, error) {
	cfg.RebalanceAfter, cfg.Groups = cmp.Or(cfg.RebalanceAfter, time.Minute), max(cfg.Groups, 1)
	cfg.Node.Logger = cmp.Or(cfg.Node.Logger, slog.New(slog.DiscardHandler))
	cfg.Node.Hub = cmp.Or(cfg.Node.Hub, new(cluster.Hub))
	s := &Set{
		cfg: cfg, started: time.Now(), joins: make(chan struct{}, maxJoins),
		wake: make(chan struct{}, 1), wakeSteward: make(chan struct{}, 1), failed: make(chan struct{}),
	}
	s.mu.own, s.mu.heard, s.mu.revised, s.mu.refreshed = new(bulletin), make(map[string]*bulletin), make(chan struct{}), make(chan struct{})
	for g := range s.mu.groups {
		s.mu.groups[g].changed = make(chan struct{})
	}
	s.mu.redial = make(map[string]chan struct{})
	var err error
	if s.first, err = cluster.Start(s.nodeConfig(0, nil)); err != nil {
		return nil, err
	}
	found, err := groupdir.List(cfg.Node.Follower.Data)
	if err != nil {
		return nil, errors.Join(err, s.first.Stop())
	}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.hosting, s.stopHosting = context.WithCancel(s.ctx)
	found = slices.DeleteFunc(found, func(g int) bool { return g > 0 && cluster.IsEmpty(s.path(g)) })
	s.holds = slices.Max(found) + 1
	if count := max(s.Count(), s.holds); cfg.Groups < count {
		cfg.Node.Logger.Warn("the number of groups never shrinks; raise --cluster-groups", "groups", count, "flag", cfg.Groups)
	}
	s.mu.Lock()
	s.mu.layout, s.mu.grown, s.mu.groups[0].node = s.first.Layout(), s.started, s.first
	for _, g := range found[1:] {
		s.hostLocked(g)
	}
	s.mu.Unlock()
	s.hosts.Go(func() { s.fail(s.await(s.first)) })
	s.workers.Go(s.run)
	return s, nil
}

func (s *Set) path(group int) string { return groupdir.Path(s.cfg.Node.Follower.Data, group) }

func (s *Set) nodeConfig(group int, layout *cluster.Layout) cluster.Config {
	cfg := s.cfg.Node
	cfg.Lead = func(takeover cluster.Takeover) (cluster.Leader, error) { return s.cfg.Lead(group, takeover) }
	cfg.Changed = func() { chans.Signal(s.wake) }
	if group > 0 {
		cfg.Group, cfg.Layout, cfg.Joins, cfg.Follower.Data = group, layout, s.joins, s.path(group)
		cfg.Logger = cfg.Logger.With("group", group)
		cfg.Follower.Logger = cfg.Logger
	}
	return cfg
}

// await stops a replica once it has failed or the set stops.
func (s *Set) await(node *cluster.Node) error {
	select {
	case <-node.Failed():
	case <-s.hosting.Done():
	}
	return node.Stop()
}

// hostLocked runs a replica of a group above 0, and deletes its folder if it leaves the group.
func (s *Set) hostLocked(group int) {
	g, layout := &s.mu.groups[group], s.mu.layout
	if g.hosted || s.hosting.Err() != nil {
		return
	}
	g.hosted = true
	set := func(node *cluster.Node, hosted bool) {
		s.mu.Lock()
		defer s.mu.Unlock()
		g.node, g.hosted = node, hosted
		chans.Signal(s.wake)
	}
	s.hosts.Go(func() {
		node, err := cluster.Start(s.nodeConfig(group, layout))
		if err == nil {
			set(node, true)
			err = s.await(node)
			set(nil, true)
		}
		if cluster.HasLeft(err) {
			s.cfg.Node.Logger.Info("this node no longer keeps the group, and deletes its folder", "group", group)
			if err = cluster.Discard(s.path(group)); err == nil {
				set(nil, false)
			}
		}
		if err != nil {
			s.fail(fmt.Errorf("group %d: %w", group, err))
		}
	})
}

// fail notes the first failure. It ignores nil.
func (s *Set) fail(err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err != nil && s.mu.err == nil {
		s.mu.err = err
		close(s.failed)
	}
}

// Stop ends all replicas, which hand over in parallel. It returns the failure that has ended one, if any.
func (s *Set) Stop() error {
	s.mu.Lock()
	s.stopHosting()
	s.mu.Unlock()
	s.hosts.Wait()
	s.cancel()
	s.workers.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.err
}

// AnnounceStop calls [cluster.Node.AnnounceStop] for each replica.
func (s *Set) AnnounceStop() {
	for group := range s.Count() {
		if n := s.Node(group); n != nil {
			n.AnnounceStop()
		}
	}
}

// Failed is closed when a replica has ended by itself.
func (s *Set) Failed() <-chan struct{} { return s.failed }

// Serve handles a connection from another node, and closes it.
func (s *Set) Serve(peer string, conn net.Conn) {
	in, err := cluster.Accept(s.ctx, peer, conn)
	if err != nil {
		return
	}
	if news := in.News(s.ctx); news != nil {
		s.sendBulletins(peer, news)
		return
	}
	if in.Group() < 0 || in.Group() >= groupdir.Max {
		conn.Close()
		return
	}
	s.mu.Lock()
	g, layout := s.mu.groups[in.Group()], s.mu.layout
	s.mu.Unlock()
	switch {
	case g.node != nil:
		g.node.ServeIncoming(in)
	case g.hosted: // the folder's contents are not known yet
		conn.Close()
	default:
		in.Decline(s.ctx, layout)
	}
}

// Count returns the number of groups.
func (s *Set) Count() int { return s.first.Layout().Count() }

// Node returns this node's replica of a group, or nil. There is always one of group 0.
func (s *Set) Node(group int) *cluster.Node {
	if group == 0 {
		return s.first
	}
	if group < 0 || group >= groupdir.Max {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.mu.groups[group].node
}

// Leader returns the name of a group's leader, or "". changed is closed when the leader or its term changes.
func (s *Set) Leader(group int) (name string, changed <-chan struct{}) {
	if group == 0 {
		return s.first.Leader()
	}
	if group < 0 || group >= groupdir.Max {
		return "", nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.findLeaderLocked(group) // a term that has just begun to serve must not see its own change later
	return s.mu.groups[group].leader, s.mu.groups[group].changed
}

// Transfer hands the leadership of a group over. It must be called on that group's leader.
func (s *Set) Transfer(ctx context.Context, group int, to string) error {
	node := s.Node(group)
	if node == nil {
		return refuse("%s is not the leader of group %d", s.cfg.Node.Name, group)
	}
	return node.Transfer(ctx, to)
}

func refuse(format string, args ...any) error {
	return fmt.Errorf("%w: %s", cluster.ErrRefused, fmt.Sprintf(format, args...))
}
