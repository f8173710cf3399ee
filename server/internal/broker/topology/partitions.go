package topology

import (
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// A client may assemble a super stream from its parts, or add a partition to one. It declares a stream, which begins in the first shard, and
// binds it with x-stream-partition-order. That binding puts the partition into the directory.
//
// No message moves between shards. So a stream that has been used stays in the first shard. An unused one is deleted there, and its own
// shard declares it when it follows the directory. The deletion comes first, so that no publisher can reach a stream that is about to be
// hidden. A crash in between loses only the declaration of an empty stream, whose binding was not answered.

// maxPartitionArguments limits the arguments of an added partition and its binding, in bytes, because every group stores them.
const maxPartitionArguments = 4 << 10

// partitioning orders the changes to a group's sharded super streams. Its lock is held while the directory decides, and comes before all others.
type partitioning struct {
	sync.Mutex
	moving atomic.Pointer[movingStreams] // set with the topology lock held
}

// movingStreams have left the first shard, and may not be in the directory yet. Immutable.
type movingStreams struct {
	host    *state.Host
	streams []*queue.Queue
	done    chan struct{}
}

// moveOf returns a channel that is closed when a stream has moved, or nil if it is not moving.
func (h *Host) moveOf(name string) <-chan struct{} {
	m := h.of.partitioning.moving.Load()
	if m == nil || m.host != h.Host || !slices.ContainsFunc(m.streams, func(q *queue.Queue) bool { return q.Name == name }) {
		return nil
	}
	return m.done
}

// lockUnlessMoving takes the topology lock at a time when the queue with a name is not between two shards.
func (h *Host) lockUnlessMoving(name string) {
	h.Topology.Lock()
	for done := h.moveOf(name); done != nil; done = h.moveOf(name) {
		h.Topology.Unlock()
		<-done
		h.Topology.Lock()
	}
}

// mayBePartition reports whether a binding must pass bindPartitions.
func (h *Host) mayBePartition(b *router.Binding) bool {
	return h.Sharded() && b.DestinationKind == router.ToQueue && (b.Arguments[argPartitionOrder] != nil || h.sharedSuperStream(b.Source) != nil)
}

// bindPartitions takes bindings from one exchange. It adds those of new partitions to the sharded super stream, which it creates if necessary,
// and skips those of present partitions. It returns the others, which are ordinary bindings. No lock may be held.
func (h *Host) bindPartitions(by access.Author, bindings ...router.Binding) (added int, others []router.Binding, err error) {
	h.of.partitioning.Lock()
	defer h.of.partitioning.Unlock()
	g := growth{host: h}
	h.Topology.Lock()
	others, err = g.planLocked(bindings)
	if err != nil || g.added == 0 {
		h.Topology.Unlock()
		return 0, others, err
	}
	moving := &movingStreams{h.Host, g.left, make(chan struct{})}
	h.of.partitioning.moving.Store(moving)
	h.Topology.Unlock()
	defer close(moving.done)
	defer h.of.partitioning.moving.Store(nil)
	// The deletions must be safe first, or the next leader could have the streams as well.
	err = h.of.settle(true, 0)
	if err == nil {
		err = h.share(by, access.PutShared{Shared: g.next})
	}
	if err != nil {
		g.declareAgain()
	}
	return g.added, others, err
}

// growth is a change that adds partitions to a super stream.
type growth struct {
	host  *Host
	next  *access.Shared
	added int
	left  []*queue.Queue // were deleted in the first shard
}

// planLocked builds g.next, and deletes the streams that move. It returns the bindings that are not those of partitions.
func (g *growth) planLocked(bindings []router.Binding) (others []router.Binding, err error) {
	h, name := g.host, bindings[0].Source
	s := h.sharedSuperStream(name)
	isNew := s == nil
	if isNew {
		s = h.newShared(access.SuperStream, name, ofStream(nil))
	}
	wanted, others, err := g.classifyLocked(s, bindings)
	if isNew && (err != nil || len(wanted) > 0 && !h.maySpreadLocked(s)) {
		if slices.ContainsFunc(bindings, func(b router.Binding) bool { return !h.Topology.Router.HasBinding(b) }) {
			h.of.cfg.Logger.Warn("a super stream stays in the first shard; it needs a durable direct exchange without earlier streams, "+
				"to which nothing is forwarded, and one key for each partition", "name", name, "vhost", h.Name, "error", err)
		}
		return bindings, nil
	}
	if err != nil || len(wanted) == 0 {
		return others, err
	}
	g.next = h.withLayout(s)
	for _, b := range wanted {
		g.addLocked(b)
	}
	return others, nil
}

// classifyLocked finds the bindings that would add a partition to s, and the ordinary ones.
func (g *growth) classifyLocked(s *access.Shared, bindings []router.Binding) (wanted, others []router.Binding, err error) {
	h := g.host
	own, _ := h.Shard()
	all := slices.Clone(s.Partitions)
	for _, b := range bindings {
		p, ordered := Partition{Stream: b.Destination, Key: b.Key}, b.Arguments[argPartitionOrder] != nil
		q, exists := h.Topology.Router.Queue(p.Stream)
		_, taken := h.of.Access().ShardOf(h.Name, p.Stream)
		taken = taken || slices.ContainsFunc(all, func(other Partition) bool { return other.Stream == p.Stream })
		switch {
		case slices.Contains(all, p):
		case (taken || !ordered) && h.Topology.Router.HasBinding(b): // a repeat is never refused
		case taken:
			return nil, nil, refusal.Errorf(refusal.Precondition, "stream '%s' is already a partition of a sharded super stream, and can have only one key", p.Stream)
		case !exists || !q.Stream || own > 0, !ordered && slices.ContainsFunc(all, func(other Partition) bool { return other.Key == p.Key }):
			others = append(others, b)
		case !ordered:
			return nil, nil, refusal.Errorf(refusal.Precondition, "a new partition of the sharded super stream '%s' needs the binding argument %s", s.Name, argPartitionOrder)
		default:
			if err := h.checkPartitionLocked(q, &b, len(all)); err != nil {
				return nil, nil, err
			}
			wanted, all = append(wanted, b), append(all, p)
		}
	}
	return wanted, others, nil
}

func (h *Host) checkPartitionLocked(q *queue.Queue, b *router.Binding, present int) error {
	if present >= MaxPartitions || len(amqp.Table(q.Arguments).Raw())+len(amqp.Table(b.Arguments).Raw()) > maxPartitionArguments {
		return refusal.AtLimit(refusal.Precondition, "a sharded super stream can have %d partitions, each with %d bytes of arguments", MaxPartitions, maxPartitionArguments)
	}
	if _, err := h.Topology.Router.CheckBind(*b); err != nil {
		return h.bindingError(err, b)
	}
	source, _ := h.Topology.Router.Exchange(b.Source)
	if err := checkSelectorApplies(&source, b); err != nil || h.unlimited {
		return err
	}
	return h.CheckGrowth(&state.Change{Op: schema.Bind, Binding: *b})
}

// maySpreadLocked reports whether an ordinary exchange can become that of the new super stream s.
func (h *Host) maySpreadLocked(s *access.Shared) bool {
	x, _ := h.Topology.Router.Exchange(s.Name)
	for argument := range x.Arguments {
		if argument != argSuperStream {
			return false
		}
	}
	for _, b := range h.Topology.Router.SomeBindings(router.ToExchange, s.Name, allBindings) {
		if q, _ := h.Topology.Router.Queue(b.Destination); b.DestinationKind == router.ToExchange && b.Destination == s.Name || q != nil && q.Stream {
			return false
		}
	}
	return x.Type == router.Direct && x.Durable && !x.AutoDelete && !x.Internal && checkStreamName(s.Name) == nil && checkForwarders(h.settingsLocked, s) == nil
}

const allBindings = 1<<31 - 1

// withLayout returns a copy of s that states each partition's placement, and may be changed.
func (h *Host) withLayout(s *access.Shared) *access.Shared {
	_, shards := h.Shard()
	next := *s
	next.Partitions, next.Layout = slices.Clone(s.Partitions), make([]access.Placement, len(s.Partitions))
	for i := range next.Layout {
		next.Layout[i] = s.Placement(i, shards)
	}
	return &next
}

// addLocked adds a binding's stream to g.next, at the place that it would have in a host without shards.
func (g *growth) addLocked(b router.Binding) {
	h, s := g.host, g.next
	_, shards := h.Shard()
	q, _ := h.Topology.Router.Queue(b.Destination)
	order, _ := amqp.Int(b.Arguments[argPartitionOrder])
	place := access.Placement{
		Shard: int(uint64(order) % uint64(shards)), Binding: b.Arguments, Settings: q.Arguments,
		Declarer: access.Identity{Name: q.User, Backend: q.UserBackend, ID: q.UserID},
	}
	switch {
	case place.Shard == 0:
	case g.mayLeaveLocked(q, &b, place.Shard) && h.deleteUnusedLocked(q) == nil:
		g.left = append(g.left, q)
	default:
		place.Shard = 0
		h.of.cfg.Logger.Warn("a partition stays in the first shard, because it is in use or its own shard is full", "queue", q.Name, "vhost", h.Name)
	}
	at := len(s.Partitions)
	for at > 0 && byPartitionOrder(partitionBinding(s, at-1), b) > 0 {
		at--
	}
	s.Partitions, s.Layout = slices.Insert(s.Partitions, at, Partition{Stream: q.Name, Key: b.Key}), slices.Insert(s.Layout, at, place)
	g.added++
}

// mayLeaveLocked reports whether nothing in the first shard depends on a stream or on its key, and whether the limits allow it in another.
func (g *growth) mayLeaveLocked(q *queue.Queue, b *router.Binding, shard int) bool {
	h, routes := g.host, g.host.Topology.Router
	_, shards := h.Shard()
	var there access.Queues
	rest := slices.DeleteFunc(h.of.Access().AllShared(h.Name), func(s *access.Shared) bool { return s.SharedID == g.next.SharedID })
	for _, s := range append(rest, g.next) {
		for i := range s.In(shard, shards) {
			there.InVHost++
			if s.Placement(i, shards).Declarer.Name == q.User {
				there.OfUser++
			}
		}
	}
	return h.of.Access().CheckQueue(access.Subject{User: q.User, VHost: h.Name}, q.Name, there) == nil &&
		len(routes.SomeBindings(router.ToQueue, q.Name, 1)) == 0 &&
		!slices.ContainsFunc(routes.SomeBindings(router.ToExchange, b.Source, allBindings), func(other router.Binding) bool { return other.Key == b.Key }) &&
		checkForwarders(h.settingsLocked, &access.Shared{SharedID: g.next.SharedID, Partitions: []Partition{{Stream: q.Name}}}) == nil
}

var errUsed = errors.New("the stream has been used")

// deleteUnusedLocked deletes a stream that has never been used. Nothing is lost, so the record offers no undo.
func (h *Host) deleteUnusedLocked(q *queue.Queue) error {
	_, err := h.commitIf(func() error {
		h.LockQueues()
		defer h.UnlockQuiet()
		if !q.AsStream().NeverUsed() {
			return errUsed
		}
		return nil
	}, &state.Change{Op: schema.DeleteQueue, Queue: q.Declaration})
	return err
}

// declareAgain gives the first shard its streams back after the directory has failed to take them.
func (g *growth) declareAgain() {
	h := &Host{Host: g.host.Host, of: g.host.of, unlimited: true}
	h.Topology.Lock()
	defer h.Topology.Unlock()
	for _, q := range g.left {
		if _, exists := h.Topology.Router.Queue(q.Name); !exists && h.otherShard(q.Name) == nil {
			d := q.Declaration
			d.ID = 0
			_, _ = h.commit(&state.Change{Op: schema.DeclareQueue, Queue: d}) // the client gets the first error
		}
	}
}

// dropStraysLocked deletes unused streams that have the name of a partition in another shard. They remain if the directory accepts a change
// after its sender has given up.
func (h *Host) dropStraysLocked(s *access.Shared) {
	own, shards := h.Shard()
	for i, p := range s.Partitions {
		if q, exists := h.Topology.Router.Queue(p.Stream); exists && s.ShardOf(i, shards) != own && (!q.Stream || h.deleteUnusedLocked(q) != nil) {
			h.of.cfg.Logger.Warn("a queue has the name of a partition in another shard, so only AMQP clients of this shard can read it",
				"queue", q.Name, "vhost", schema.ShardName(h.Name, own))
		}
	}
}
