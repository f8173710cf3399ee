package topology

import (
	"cmp"
	"errors"
	"maps"
	"math"
	"slices"
	"unicode/utf8"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// A super stream is a direct exchange with streams bound to it, in the order of a binding argument.
const (
	argSuperStream    = "x-super-stream"
	argPartitionOrder = "x-stream-partition-order"

	// MaxPartitions limits the streams of a new super stream.
	MaxPartitions = 1000
)

// Partition is a stream of a super stream.
type Partition struct{ Stream, Key string }

// ErrExists refuses a stream or a super stream whose name is taken.
var ErrExists = refusal.Errorf(refusal.Precondition, "the stream exists already")

// CreateStream declares a new stream. It returns [ErrExists] if there is an equivalent one.
func (c *Caller) CreateStream(name string, arguments amqp.Table) error {
	if err := checkStreamName(name); err != nil {
		return err
	}
	all := amqp.Table{}
	maps.Copy(all, arguments)
	all["x-queue-type"] = "stream"
	_, created, err := c.EnsureQueue(QueueDeclaration{Name: name, Durable: true, Arguments: all})
	if err == nil && !created {
		return ErrExists
	}
	return err
}

func checkStreamName(name string) error {
	if name == "" || len(name) > math.MaxUint8 || !utf8.ValidString(name) || state.IsReserved(name) || router.CleanName(name) != name {
		return refusal.Errorf(refusal.Precondition, "invalid stream name %.300q: it needs 1 to 255 bytes of UTF-8 on one line, and must not begin with 'amq.'", name)
	}
	return nil
}

// CreateSuperStream declares a super stream. The exchange and its bindings come last, in one batch, so no client hashes over a partial
// list. A repeat after a failure takes over the streams that exist.
func (c *Caller) CreateSuperStream(name string, partitions []Partition, arguments amqp.Table) error {
	h := c.Host
	if err := c.checkSuperStream(name, partitions); err != nil {
		return err
	}
	exchange := router.Exchange{Name: name, Type: router.Direct, Durable: true, Arguments: map[string]any{argSuperStream: true}}
	changes := []*state.Change{{Op: schema.DeclareExchange, Exchange: exchange, By: c.author()}}
	for i, p := range partitions {
		if err := c.CreateStream(p.Stream, arguments); err != nil && !errors.Is(err, ErrExists) {
			return err
		}
		changes = append(changes, &state.Change{Op: schema.Bind, By: c.author(), Binding: router.Binding{
			Source: name, Destination: p.Stream, DestinationKind: router.ToQueue, Key: p.Key, Arguments: map[string]any{argPartitionOrder: int64(i)},
		}})
	}
	h.Topology.Lock()
	lsn, err := h.bindPartitionsLocked(name, partitions, changes)
	h.Topology.Unlock()
	if err != nil {
		return err
	}
	return h.of.settle(true, lsn)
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
	if _, exists := c.Host.ExchangeNamed(name); exists && err == nil {
		return ErrExists
	}
	return err
}

func (h *Host) bindPartitionsLocked(name string, partitions []Partition, changes []*state.Change) (segment.LSN, error) {
	if _, exists := h.Topology.Router.Exchange(name); exists {
		return 0, ErrExists
	}
	for _, p := range partitions {
		if q, ok := h.Topology.Router.Queue(p.Stream); !ok || !q.Stream {
			return 0, h.NoQueue(p.Stream)
		}
	}
	return h.commit(changes...)
}

// Partitions returns the streams that are bound to an exchange, in order. Errors are *refusal.Error.
func (h *Host) Partitions(name string) (all []Partition, err error) {
	if _, ok := h.ExchangeNamed(name); !ok || name == "" {
		return nil, refusal.Errorf(refusal.NotFound, "no super stream '%s' in vhost '%s'", name, h.Name)
	}
	bindings := h.BindingsOf(router.ToExchange, name)
	slices.SortFunc(bindings, func(a, b router.Binding) int {
		first, _ := amqp.Int(a.Arguments[argPartitionOrder])
		second, _ := amqp.Int(b.Arguments[argPartitionOrder])
		return cmp.Or(cmp.Compare(first, second), cmp.Compare(a.Destination, b.Destination), cmp.Compare(a.Key, b.Key))
	})
	for _, b := range bindings {
		if q := h.QueueNamed(b.Destination); b.DestinationKind == router.ToQueue && q != nil && q.Stream {
			all = append(all, Partition{b.Destination, b.Key})
		}
	}
	return all, nil
}

// DeleteSuperStream deletes a super stream and its partitions. The exchange goes last, so a repeat after a failure finds the rest.
func (c *Caller) DeleteSuperStream(name string) error {
	if err := cmp.Or(checkStreamName(name), c.MayUse(access.Configure, access.Exchange(name))); err != nil {
		return err
	}
	partitions, err := c.Host.Partitions(name)
	for i := 0; i < len(partitions) && err == nil; i++ {
		err = c.MayUse(access.Configure, access.Queue(partitions[i].Stream))
	}
	for i := 0; i < len(partitions) && err == nil; i++ {
		_, err = c.DeleteQueue(partitions[i].Stream, false, false)
	}
	if err != nil {
		return err
	}
	return c.DeleteExchange(name, false)
}
