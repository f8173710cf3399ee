package topology

import (
	"cmp"
	"hash/fnv"
	"io"
	"maps"
	"slices"

	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// PolicyChange returns the change that sets a policy, or with remove deletes it, for a prediction. It refuses what SetPolicy would.
func (h *Host) PolicyChange(p policy.Policy, remove bool) (*state.Change, error) {
	if remove {
		return &state.Change{Op: schema.DeletePolicy, Policy: p}, nil
	}
	err := h.completePolicy(&p)
	return &state.Change{Op: schema.PutPolicy, Policy: p}, err
}

// InventoryAfter returns the present topology with the policies that it would have after some changes.
func (h *Host) InventoryAfter(changes []*state.Change) state.Inventory {
	all := h.Inventory()
	all.Policies = policiesAfter(all.Policies, changes)
	return all
}

func policiesAfter(s policy.Set, changes []*state.Change) policy.Set {
	for _, c := range changes {
		if c.Op == schema.DeletePolicy {
			s.Delete(c.Policy.Name, c.Policy.Operator)
		} else {
			_, _ = s.Put(c.Policy) // the commit refuses an invalid one
		}
	}
	return s
}

// PolicyShift describes the queues, or the exchanges, on which some changes of the policies have the same effect.
type PolicyShift struct {
	// From and To apply before and after the changes, and Matching is the first of the new policies that matches. They are all of one
	// list. Each may be nil.
	From, To, Matching *policy.Policy
	Noun               string // "queue" or "exchange"

	Count int
	First string // the least name
	// Endangered is the least name of a queue that has messages, and may drop those that it would have kept or dead-lettered. It may be empty.
	Endangered string
	// Digest changes with the names, except those of queues that end with their clients.
	Digest uint64
}

// PredictShifts returns which policies would apply to the objects that some changes concern. The caller holds no lock.
func (h *Host) PredictShifts(changes ...*state.Change) []*PolicyShift {
	all := h.Inventory()
	before, after, added := all.Policies, policiesAfter(all.Policies, changes), policiesAfter(policy.Set{}, changes)
	var removed policy.Set
	for _, c := range changes {
		if old, ok := before.Policy(c.Policy.Name, c.Policy.Operator); ok {
			_, _ = removed.Put(old) // it has been compiled before
		}
	}
	shifts, hash := make(map[PolicyShift]*PolicyShift), fnv.New64a()
	visit := func(noun, name string, lasts bool, in func(*policy.Set) policy.Winners, endangered func() bool) {
		matching, old := in(&added), in(&removed)
		if matching == (policy.Winners{}) && old == (policy.Winners{}) {
			return
		}
		from, to := in(&before), in(&after)
		for list := range matching {
			if matching[list] == nil && old[list] == nil {
				continue
			}
			key := PolicyShift{From: from[list], To: to[list], Matching: matching[list], Noun: noun}
			s := shifts[key]
			if s == nil {
				s = new(key)
				shifts[key], s.First = s, name
			}
			if s.From != nil && (s.Endangered == "" || name < s.Endangered) && endangered() {
				s.Endangered = name
			}
			if s.Count, s.First = s.Count+1, min(s.First, name); lasts {
				hash.Reset()
				_, _ = io.WriteString(hash, name) // a hash never fails
				s.Digest += hash.Sum64()
			}
		}
	}
	var reader policy.Reader
	next := all
	next.Policies = after
	rulesOf := next.RulesReader(h.Host)
	for name, q := range all.Queues() {
		arguments := reader.Read(state.Facts(h.Name, &q.Declaration), q.Arguments)
		visit("queue", name, !q.Exclusive && !q.AutoDelete, func(s *policy.Set) policy.Winners { return s.ForQueue(name, arguments) },
			func() bool { return h.endangers(q, rulesOf(&q.Declaration)) })
	}
	if shard, _ := h.Shard(); shard == 0 { // the other shards have copies
		for x := range all.Exchanges() {
			visit("exchange", x.Name, true, func(s *policy.Set) policy.Winners { return s.ForExchange(x.Name) }, func() bool { return false })
		}
	}
	return slices.SortedFunc(maps.Values(shifts), func(a, b *PolicyShift) int {
		return cmp.Or(cmp.Compare(b.Noun, a.Noun), cmp.Compare(a.First, b.First))
	})
}

// endangers reports whether a queue has messages, and would stop dead-lettering them or start to drop them at its length limit.
func (h *Host) endangers(q *queue.Queue, next *queue.Rules) bool {
	now := h.QueueRules(q)
	drops := now.Rejects && !next.Rejects && (next.MaxLength >= 0 || next.MaxBytes >= 0)
	return (now.DeadLetters && !next.DeadLetters || drops) && h.MessagesIn(q) > 0
}
