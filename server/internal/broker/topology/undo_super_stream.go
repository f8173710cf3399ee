package topology

import (
	"cmp"
	"slices"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker/past"
)

// No record spans groups, so a sharded super stream comes back in steps. Each shard restores its partitions, the first shard last. That one
// then has the directory list the super stream again, which makes all shards bind their partitions. So no client hashes over a partial list.
// A repeated undo skips the partitions that are back.

// LostSuperStream returns the deletion of a sharded super stream if that is the loss which an undo asks for, and otherwise nil.
func (c *Caller) LostSuperStream(query past.Query, exchange string) (*past.LostSuperStream, error) {
	h := c.Host
	if !h.Sharded() || cmp.Or(query.Kind, past.Deletion) != past.Deletion {
		return nil, nil
	}
	release, err := c.keepHistory()
	if err != nil {
		return nil, err
	}
	defer release()
	history := h.history()
	l, err := history.LostSuperStream(func(l *past.LostSuperStream) bool { return l.Matches(cmp.Or(query.Queue, exchange), query.Record) })
	if l == nil || err != nil {
		return nil, err
	}
	// The name may have had a later loss. If these searches fail, there is none that could be undone.
	if query.Queue != "" {
		if later, _ := history.Loss(query); later != nil && later.Records.From > l.Record {
			return nil, nil
		}
	} else if later, _ := history.LostRoutes(l.Name, query.Record); later != nil && (later.Record > l.Record || h.of.Access().HasShared(l.SharedID)) {
		return nil, nil
	}
	switch now := h.sharedSuperStream(l.Name); {
	case c.Ordinary && c.MayUse(access.Configure, access.Exchange(l.Name)) != nil && query.Queue == "":
		return nil, ErrNoSuchLoss
	case now == nil:
		return l, nil
	case h.limitedStream(query) != nil:
		return nil, nil
	case now.SharedID == l.SharedID:
		return nil, refusal.Errorf(refusal.Precondition, "the deletion of super stream '%s' was already undone, with all its partitions", l.Name)
	}
	return nil, refusal.Errorf(refusal.Precondition, "the deletion of super stream '%s' cannot be undone: another super stream now has that name, "+
		"and its offsets must not change; delete it, then undo record %d", l.Name, l.Record)
}

// UndoInShard takes this shard's step in the undo of a deleted super stream, which its number identifies. Only the first shard returns
// routes: the further bindings of the exchange. Errors are those of [Caller.Undo] and [ErrDirectory].
func (c *Caller) UndoInShard(number uint64, dryRun, force bool) (partitions []Undone, routes UndoneRoutes, err error) {
	h := c.Host
	own, count := h.Shard()
	release, err := c.keepHistory()
	if err != nil {
		return nil, routes, err
	}
	l, err := h.history().LostSuperStream(func(l *past.LostSuperStream) bool { return l.Number == number })
	release()
	if err != nil || l == nil || h.sharedSuperStream(l.Name) != nil {
		return nil, routes, cmp.Or[error](err, refusal.Errorf(refusal.Precondition,
			"the super stream cannot be restored: its deletion is not in the history of shard %d", own))
	}
	if err := cmp.Or(c.checkSuperStream(l.Name, l.Partitions), h.checkNamesAreFree(l)); err != nil {
		return nil, routes, err
	}
	for _, p := range l.In(own, count) {
		name := p.Stream
		if h.QueueNamed(name) != nil {
			continue
		}
		u, err := c.undo(past.Query{Queue: name, Kind: past.Deletion, Record: l.Streams[name]}, dryRun, force)
		if err != nil {
			return nil, routes, err
		}
		partitions = append(partitions, u)
	}
	if own == 0 && !dryRun {
		err = h.share(c.author(), access.PutShared{Shared: l.Shared})
	}
	if own == 0 && err == nil {
		routes, err = c.UndoRoutes(l.Name, l.Exchange, dryRun, force)
	}
	if own == 0 && err == nil && dryRun { // the partitions will be back before their bindings
		for _, b := range routes.Bindings {
			if b.DestinationKind == router.ToQueue && slices.ContainsFunc(partitions, func(u Undone) bool { return u.Queue.Name == b.Destination }) {
				routes.Unbound = max(routes.Unbound-1, 0)
			}
		}
	}
	return partitions, routes, err
}

// checkNamesAreFree refuses to restore a super stream if other objects have taken its names, or forward messages to it.
func (h *Host) checkNamesAreFree(l *past.LostSuperStream) error {
	taken := func(kind, name string) error {
		return refusal.Errorf(refusal.Precondition, "super stream '%s' cannot be restored: there is another %s '%s' now; delete it first", l.Name, kind, name)
	}
	if x, exists := h.ExchangeNamed(l.Name); exists && x.Arguments[argSuperStream] != true {
		return taken("exchange", l.Name)
	}
	own, count := h.Shard()
	for i, p := range l.Partitions {
		q := h.QueueNamed(p.Stream)
		isBack := q != nil && l.ShardOf(i, count) == own && q.Stream && (q.Restores().Last() != 0 || l.Streams[p.Stream] == 0)
		if q != nil && !isBack || h.keepPartition(p.Stream) != nil {
			return taken("queue", p.Stream)
		}
	}
	h.Topology.Lock()
	defer h.Topology.Unlock()
	return checkForwarders(h.settingsLocked, l.Shared)
}
