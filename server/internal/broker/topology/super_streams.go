package topology

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"unicode/utf8"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// A super stream is a direct exchange with streams bound to it, in the order of a binding argument.
const (
	argSuperStream    = "x-super-stream"
	argPartitionOrder = access.PartitionOrder

	// MaxPartitions limits the streams of a new super stream.
	MaxPartitions = 1000
)

// Partition is a stream of a super stream.
type Partition = access.Partition

// ErrExists refuses a stream or a super stream whose name is taken.
var ErrExists = refusal.StreamExists.Errorf("the stream exists already")

// CreateStream declares a new stream. It returns [ErrExists] if there is an equivalent one.
func (c *Caller) CreateStream(name string, arguments amqp.Table) error {
	if err := checkStreamName(name); err != nil {
		return err
	}
	_, created, err := c.EnsureQueue(QueueDeclaration{Name: name, Durable: true, Arguments: ofStream(arguments)})
	if err == nil && !created {
		return ErrExists
	}
	return err
}

func ofStream(arguments amqp.Table) amqp.Table {
	all := amqp.Table{}
	maps.Copy(all, arguments)
	all["x-queue-type"] = "stream"
	return all
}

func checkStreamName(name string) error {
	if name == "" || len(name) > math.MaxUint8 || !utf8.ValidString(name) || state.IsReserved(name) || router.CleanName(name) != name {
		return refusal.Errorf(refusal.Precondition, "invalid stream name %.300q: it needs 1 to 255 bytes of UTF-8 on one line, and must not begin with 'amq.'", name)
	}
	return nil
}

// CreateSuperStream declares a super stream in one batch, or in one record of the directory, so no client hashes over a partial list. It
// takes over equivalent streams that exist.
func (c *Caller) CreateSuperStream(name string, partitions []Partition, arguments amqp.Table) error {
	h, who := c.Host, c.Permits.Subject()
	if err := c.checkSuperStream(name, partitions); err != nil {
		return err
	}
	s := h.newShared(access.SuperStream, name, ofStream(arguments))
	s.Partitions, s.Declarer = partitions, access.Identity{Name: who.User, Backend: who.Backend, ID: who.ID}
	var lsn segment.LSN
	sharded := h.Sharded()
	h.Topology.Lock()
	if sharded {
		s = h.keepPresentLocked(s)
	}
	changes, err := c.planSuperStreamLocked(s)
	if err == nil && !h.Sharded() {
		lsn, err = h.commit(changes...)
	}
	h.Topology.Unlock()
	if err != nil {
		return err
	}
	if !h.Sharded() {
		return h.of.settle(true, lsn)
	}
	return h.share(c.author(), access.PutShared{Shared: s})
}

// keepPresentLocked returns a new super stream in which the partitions that the first shard has already stay there.
func (h *Host) keepPresentLocked(s *access.Shared) *access.Shared {
	_, shards := h.Shard()
	for i, p := range s.Partitions {
		if _, exists := h.Topology.Router.Queue(p.Stream); exists && s.ShardOf(i, shards) != 0 {
			s = h.withLayout(s)
			s.Layout[i].Shard = 0
		}
	}
	return s
}

func (c *Caller) checkSuperStream(name string, partitions []Partition) error {
	if len(partitions) == 0 || len(partitions) > MaxPartitions {
		return refusal.Errorf(refusal.Precondition, "a super stream needs 1 to %d partitions", MaxPartitions)
	}
	err := cmp.Or(checkStreamName(name), c.MayUse(access.Configure, access.Exchange(name)), c.MayUse(access.Read, access.Exchange(name)))
	for i := 0; i < len(partitions) && err == nil; i++ {
		p := partitions[i]
		if len(p.Key) > math.MaxUint8 || slices.ContainsFunc(partitions[:i], func(other Partition) bool { return other.Stream == p.Stream }) {
			return refusal.Errorf(refusal.Precondition, "partition %d is repeated, or its binding key exceeds 255 bytes", i)
		}
		err = cmp.Or(checkStreamName(p.Stream), c.MayUse(access.Configure, access.Queue(p.Stream)), c.MayUse(access.Write, access.Queue(p.Stream)))
	}
	return err
}

// planSuperStreamLocked checks a new super stream, and returns this shard's changes. No shard has more partitions than the first, so its
// limits stand for all.
func (c *Caller) planSuperStreamLocked(s *access.Shared) ([]*state.Change, error) {
	h := c.Host
	if _, exists := h.Topology.Router.Exchange(s.Name); exists {
		return nil, ErrExists
	}
	first := partitionQueue(s, 0)
	if err := cmp.Or(c.mayCreateExchange(&router.Exchange{Name: s.Name}), h.checkQueue(&first, h.Wish(&first))); err != nil {
		return nil, err
	}
	own, count := h.Shard()
	if count > 1 {
		if err := checkForwarders(h.settingsLocked, s); err != nil {
			return nil, err
		}
	}
	added := 0
	for i, p := range s.Partitions {
		var err error
		switch q, exists := h.Topology.Router.Queue(p.Stream); {
		case exists && s.ShardOf(i, count) != own:
			err = refusal.Errorf(refusal.Precondition, "queue '%s' in vhost '%s' exists, and cannot move to shard %d", p.Stream, h.Name, i%count)
		case exists:
			err = h.checkEquivalent(&q.Declaration, &first)
		case i%count == own:
			added++
			err = c.checkQueueLimits(p.Stream, added)
		}
		if err != nil {
			return nil, err
		}
	}
	changes := h.superStreamChangesLocked(s, c.author())
	return changes, h.CheckGrowth(changes...)
}

func partitionQueue(s *access.Shared, i int) queue.Declaration {
	p := s.Placement(i, 1)
	return queue.Declaration{
		Name: s.Partitions[i].Stream, Durable: true, Stream: true, Arguments: p.Settings, User: p.Declarer.Name, UserBackend: p.Declarer.Backend, UserID: p.Declarer.ID,
	}
}

func partitionBinding(s *access.Shared, i int) router.Binding {
	p := s.Partitions[i]
	return router.Binding{Source: s.Name, Destination: p.Stream, DestinationKind: router.ToQueue, Key: p.Key, Arguments: s.Placement(i, 1).Binding}
}

// superStreamChangesLocked returns the changes for those parts of a super stream that belong in this shard and are missing.
func (h *Host) superStreamChangesLocked(s *access.Shared, by access.Author) (changes []*state.Change) {
	x, exists := h.Topology.Router.Exchange(s.Name)
	if !exists {
		x = router.Exchange{Name: s.Name, Type: router.Direct, Durable: true, Arguments: map[string]any{argSuperStream: true}}
		changes = append(changes, &state.Change{Op: schema.DeclareExchange, Exchange: x, By: by})
	}
	for i, p := range s.In(h.Shard()) {
		if _, exists := h.Topology.Router.Queue(p.Stream); !exists {
			changes = append(changes, &state.Change{Op: schema.DeclareQueue, Queue: partitionQueue(s, i), By: by})
		}
		b := partitionBinding(s, i)
		if x.Type == router.Direct && !h.Topology.Router.HasBinding(b) { // a client may just have taken the exchange's name
			changes = append(changes, &state.Change{Op: schema.Bind, Binding: b, By: by})
		}
	}
	return changes
}

// Partitions returns the streams that are bound to an exchange, in order. Errors are *refusal.Error.
func (h *Host) Partitions(name string) (all []Partition, err error) {
	if shared := h.sharedSuperStream(name); shared != nil {
		return shared.Partitions, nil
	}
	if _, ok := h.ExchangeNamed(name); !ok || name == "" {
		return nil, refusal.Errorf(refusal.NotFound, "no super stream '%s' in vhost '%s'", name, h.Name)
	}
	bindings := h.BindingsOf(router.ToExchange, name)
	slices.SortFunc(bindings, byPartitionOrder)
	for _, b := range bindings {
		if q := h.QueueNamed(b.Destination); b.DestinationKind == router.ToQueue && q != nil && q.Stream {
			all = append(all, Partition{Stream: b.Destination, Key: b.Key})
		}
	}
	return all, nil
}

func byPartitionOrder(a, b router.Binding) int {
	first, _ := amqp.Int(a.Arguments[argPartitionOrder])
	second, _ := amqp.Int(b.Arguments[argPartitionOrder])
	return cmp.Or(cmp.Compare(first, second), cmp.Compare(a.Destination, b.Destination), cmp.Compare(a.Key, b.Key))
}

// PartitionsToDelete returns the partitions of a super stream, and refuses what DeleteSuperStream would.
func (c *Caller) PartitionsToDelete(name string) ([]Partition, error) {
	if err := cmp.Or(checkStreamName(name), c.MayUse(access.Configure, access.Exchange(name))); err != nil {
		return nil, err
	}
	partitions, err := c.Host.Partitions(name)
	for i := 0; i < len(partitions) && err == nil; i++ {
		err = c.MayUse(access.Configure, access.Queue(partitions[i].Stream))
	}
	for i := 0; i < len(partitions) && err == nil && c.Host.sharedSuperStream(name) == nil; i++ {
		err = c.Host.keepPartition(partitions[i].Stream)
	}
	return partitions, err
}

// DeleteSuperStream deletes a super stream and its partitions. Like its creation, that is atomic.
func (c *Caller) DeleteSuperStream(name string) error {
	if c.Host.Sharded() { // or a new partition could bring the super stream back
		c.Host.of.partitioning.Lock()
		defer c.Host.of.partitioning.Unlock()
	}
	partitions, err := c.PartitionsToDelete(name)
	if err != nil {
		return err
	}
	if shared := c.Host.sharedSuperStream(name); shared != nil {
		return c.Host.share(c.author(), access.DeleteShared{SharedID: shared.SharedID})
	}
	lsn, err := c.Host.deleteSuperStream(name, partitions, c.author())
	if err != nil {
		return err
	}
	return c.Host.of.settle(true, lsn)
}

// deleteSuperStream deletes an exchange and some streams in one batch. It returns 0 if none of them exists.
func (h *Host) deleteSuperStream(name string, partitions []Partition, by access.Author) (segment.LSN, error) {
	h.Topology.Lock()
	defer h.Topology.Unlock()
	var changes []*state.Change
	if _, ok := h.Topology.Router.Exchange(name); ok {
		changes = append(changes, &state.Change{Op: schema.DeleteExchange, Exchange: router.Exchange{Name: name}, By: by})
	}
	seen := make(map[*queue.Queue]bool) // a stream may be bound with several keys
	for _, p := range partitions {
		if q, ok := h.Topology.Router.Queue(p.Stream); ok && q.Stream && !seen[q] {
			changes, seen[q] = append(changes, h.deletion(q, by)), true
		}
	}
	if changes == nil {
		return 0, nil
	}
	defer h.sweep()
	return h.commit(changes...)
}
