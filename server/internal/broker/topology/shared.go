package topology

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// The first shard of a virtual host checks a change to its super streams or policies, and has the directory store it. Every shard then
// follows the directory, in [Registry.CopyDirectory].

// ErrDirectory marks a change that the directory has not confirmed. It takes effect in all shards, or in none.
var ErrDirectory = errors.New("change a sharded virtual host")

// share has the directory make changes, and returns when the shards that have a leader have followed. This shard's records name the
// author too, so that its audit trail has an entry that can be undone. No lock may be held.
func (h *Host) share(by access.Author, changes ...access.Change) error {
	for _, c := range changes {
		var id access.SharedID
		switch c := c.(type) {
		case access.PutShared:
			id = c.SharedID
		case access.DeleteShared:
			id = access.SharedID{VHost: c.VHost, Kind: c.Kind, Name: c.Name}
		}
		h.of.sharers.Store(id, by)
		defer h.of.sharers.Delete(id)
	}
	err := h.of.ChangeAccessBy(by, changes...)
	if _, refused := errors.AsType[*refusal.Error](err); err == nil || refused {
		return err
	}
	return fmt.Errorf("%w: %w", ErrDirectory, err)
}

// sharer returns the user who is making a change through this shard, or the zero value. The id of a deletion has no number.
func (h *Host) sharer(id access.SharedID) access.Author {
	stored, _ := h.of.sharers.Load(id)
	by, _ := stored.(access.Author)
	return by
}

func (h *Host) newShared(kind access.SharedKind, name string, settings amqp.Table) *access.Shared {
	return &access.Shared{SharedID: access.SharedID{VHost: h.Name, Kind: kind, Name: name, Number: rand.Uint64()}, Settings: settings}
}

func policyKind(operator bool) access.SharedKind {
	if operator {
		return access.OperatorPolicy
	}
	return access.Policy
}

func (h *Host) putSharedPolicy(p policy.Policy) access.Change {
	return access.PutShared{Shared: h.newShared(policyKind(p.Operator), p.Name, p.Table())}
}

func (h *Host) sharePolicy(p policy.Policy, by access.Author) error {
	h.Topology.Lock()
	err := cmp.Or(h.checkForwarding(p.Name, p.Definition), h.CheckGrowth(&state.Change{Op: schema.PutPolicy, Policy: p}))
	h.Topology.Unlock()
	if err != nil {
		return err
	}
	return h.share(by, h.putSharedPolicy(p))
}

// shards yields this group's shards. No limit applies to their changes, because the directory has accepted them.
func (r *Registry) shards(yield func(*Host) bool) {
	for _, host := range r.cfg.State.Hosts() {
		if h := (&Host{Host: host, of: r, unlimited: true}); h.Sharded() && !yield(h) {
			return
		}
	}
}

// dropShared deletes this group's parts of the super streams that a newer directory lacks. A recovered or restored directory may only have
// lost their records, so their streams stay then.
func (r *Registry) dropShared(before, after *access.State) error {
	for h := range r.shards {
		old, _ := before.VHost(h.Name)
		if next, _ := after.VHost(h.Name); next.ID != old.ID || next.Undos != old.Undos { // the host's own deletion keeps them for an undo
			continue
		}
		for _, s := range before.AllShared(h.Name) {
			if s.Kind != access.SuperStream || after.HasShared(s.SharedID) {
				continue
			}
			var partitions []Partition
			for _, p := range s.In(h.Shard()) {
				partitions = append(partitions, p)
			}
			if before.Revision().Cluster != after.Revision().Cluster {
				partitions = nil
				r.cfg.Logger.Warn("the recovered directory lacks a super stream; create it again to get its messages back", "vhost", h.Name, "name", s.Name)
			}
			if _, err := h.deleteSuperStream(s.Name, partitions, h.sharer(access.SharedID{VHost: h.Name, Kind: s.Kind, Name: s.Name})); err != nil {
				return err
			}
		}
	}
	return nil
}

// followShared gives this group's shards their policies and partitions. It returns when those are safe, and the record last, unless that is 0.
func (r *Registry) followShared(last segment.LSN) error {
	for h := range r.shards {
		lsn, err := h.follow(r.Access())
		if err != nil {
			return err
		}
		last = max(last, lsn)
	}
	return r.settle(last != 0, last)
}

func (h *Host) follow(directory *access.State) (last segment.LSN, err error) {
	h.Topology.Lock()
	defer h.Topology.Unlock()
	var policies, streams []*state.Change
	for _, s := range directory.AllShared(h.Name) {
		if s.Kind == access.SuperStream {
			h.dropStraysLocked(s)
			streams = append(streams, h.superStreamChangesLocked(s, access.Author{User: s.Declarer.Name})...)
			continue
		}
		p, err := policy.FromTable(h.Name, s.Settings)
		if err != nil {
			return 0, err
		}
		if present, ok := h.Topology.Policies.Policy(p.Name, p.Operator); !ok || !bytes.Equal(present.Table().Raw(), p.Table().Raw()) {
			policies = append(policies, &state.Change{Op: schema.PutPolicy, Policy: p, By: h.sharer(s.SharedID)})
		}
	}
	for _, p := range slices.Concat(h.Topology.Policies.List(false), h.Topology.Policies.List(true)) {
		if directory.Shared(h.Name, policyKind(p.Operator), p.Name) == nil {
			by := h.sharer(access.SharedID{VHost: h.Name, Kind: policyKind(p.Operator), Name: p.Name})
			policies = append(policies, &state.Change{Op: schema.DeletePolicy, Policy: p, By: by})
		}
	}
	if last, err = h.commitMany(streams); err != nil || policies == nil {
		return last, err
	}
	return h.commitPolicies(policies...) // last, because it releases the lock
}
