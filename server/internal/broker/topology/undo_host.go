package topology

import (
	"errors"
	"slices"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker/past"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// A deleted virtual host comes back with its id, in three steps, because no record spans groups:
//
//  1. the directory lists it again, closed to clients;
//  2. each of its groups restores its definitions and messages;
//  3. the directory opens it, with its permissions, bridges and sharded super streams.
//
// After a failure the host stays closed, and a repeated undo does the rest.

// HostUndo asks for the undo of a virtual host's deletion.
type HostUndo struct {
	Name   string
	Record segment.LSN // of the deletion in the directory; 0 is the latest
	DryRun bool
	By     access.Author
	// InGroup has the leader of a group call [Registry.UndoInGroup] for the host as it was deleted.
	InGroup func(group int, deleted *access.VHost, dryRun bool) (*api.UndoneBulk, error)
}

// UndoHost brings back a virtual host. r must be the directory. It changes nothing unless the dry runs of all groups succeed.
func (r *Registry) UndoHost(asked HostUndo) (*api.UndoneBulk, error) {
	l, others, err := r.findLostHost(asked.Name, asked.Record)
	if err != nil {
		return nil, err
	}
	inGroups := func(dryRun bool) (*api.UndoneBulk, error) {
		total := &api.UndoneBulk{Loss: lossOf(&l.BulkLoss), DryRun: dryRun, VHost: asked.Name, OtherLosses: others}
		for _, group := range l.VHost.Groups() {
			part, err := asked.InGroup(group, &l.VHost, dryRun)
			if err != nil {
				return nil, err
			}
			total.Add(part)
		}
		accessOfHost(r.Access(), l, total)
		return total, nil
	}
	if _, err := listAgain(r.Access(), l); err != nil {
		return nil, err
	}
	total, err := inGroups(true)
	if err != nil || asked.DryRun {
		return total, err
	}
	if err := r.changeDirectory(asked.By, func() ([]access.Change, error) { return listAgain(r.Access(), l) }); err != nil {
		return nil, err
	}
	if total, err = inGroups(false); err != nil {
		return nil, err
	}
	return total, r.changeDirectory(asked.By, func() ([]access.Change, error) {
		v, exists := r.Access().VHost(asked.Name)
		if !exists || !isUndoOf(&v, &l.VHost) {
			return nil, refusal.Errorf(refusal.Precondition, "virtual host '%s' has just been deleted or restored by someone else", asked.Name)
		}
		v.Undoing = false
		return append(accessOfHost(r.Access(), l, new(api.UndoneBulk)), access.PutVHost{VHost: v}), nil
	})
}

func isUndoOf(v, deleted *access.VHost) bool {
	return v.Undoing && v.ID == deleted.ID && v.Undos == deleted.Undos+1
}

// findLostHost returns the deletion in a record, or else the one whose undo is unfinished, or else the latest. It also returns the others.
func (r *Registry) findLostHost(name string, record segment.LSN) (*past.LostHost, []api.Loss, error) {
	defer r.cfg.KeepHistory()()
	now, exists := r.Access().VHost(name)
	all, err := past.LostHosts(r.In(r.cfg.State.DeletedHost(&access.VHost{Name: name})).history(), func(l *past.LostHost) bool {
		isBack := exists && l.VHost.ID == now.ID && !isUndoOf(&now, &l.VHost)
		return !isBack && (record == 0 || l.Records.To == record)
	})
	if err != nil {
		return nil, nil, err
	}
	chosen := max(slices.IndexFunc(all, func(l *past.LostHost) bool { return isUndoOf(&now, &l.VHost) }), 0)
	var others []api.Loss
	for i, l := range all {
		if i != chosen {
			others = append(others, lossOf(&l.BulkLoss))
		}
	}
	return all[chosen], others, nil
}

// listAgain returns the changes of the first step, or refuses the undo.
func listAgain(s *access.State, l *past.LostHost) ([]access.Change, error) {
	v := l.VHost
	for other := range s.VHosts() {
		if (other.Name == v.Name || other.ID == v.ID) && !isUndoOf(&other, &v) {
			return nil, refusal.Errorf(refusal.Precondition, "the deletion of virtual host '%s' cannot be undone: there is a new virtual host '%s'; "+
				"delete it, then undo record %d", v.Name, other.Name, l.Records.To)
		}
	}
	v.Undos, v.Undoing = v.Undos+1, true
	changes := []access.Change{access.PutVHost{VHost: v}}
	for _, c := range l.Access {
		if put, ok := c.(access.PutShared); ok && put.Kind != access.SuperStream || c.Op() == schema.SetVHostLimits {
			changes = append(changes, c)
		}
	}
	_, err := s.ValidWith(changes...)
	return changes, err
}

// accessOfHost returns the changes of the last step, and counts them. A new user with the name of a deleted one gets no permissions.
func accessOfHost(s *access.State, l *past.LostHost, counts *api.UndoneBulk) (changes []access.Change) {
	isUser := func(name string) bool { u, ok := s.User(name); return ok && u.ID == l.Users[name] }
	for _, c := range l.Access {
		wanted := false
		switch c := c.(type) {
		case access.SetPermission:
			if wanted = isUser(c.Permission.User); wanted {
				counts.Permissions++
			} else {
				counts.PermissionsLeftOut++
			}
		case access.SetTopicPermission:
			if wanted = isUser(c.Permission.User); !wanted {
				counts.PermissionsLeftOut++
			}
		case access.SetVHostParameter:
			wanted = true
			counts.Parameters++
		case access.PutShared:
			if wanted = c.Kind == access.SuperStream; !wanted {
				counts.Policies++
			}
		}
		if wanted {
			changes = append(changes, c)
		}
	}
	return changes
}

// UndoInGroup takes this group's step in the undo of a virtual host's deletion. deleted needs only Name, ID and Undos.
func (r *Registry) UndoInGroup(deleted *access.VHost, by access.Author, dryRun bool) (*api.UndoneBulk, error) {
	h := r.host(deleted.Name)
	if v, _ := r.Access().VHost(deleted.Name); h == nil || !isUndoOf(&v, deleted) {
		if h = r.In(r.cfg.State.DeletedHost(deleted)); !dryRun {
			return nil, refusal.Errorf(refusal.Precondition, "a group has not yet heard that virtual host '%s' is being restored; try again", deleted.Name)
		}
	}
	h.unlimited = true // all of it has fitted before
	c := &Caller{Host: h, Permits: access.NewUnlimited(h.Control(), access.Subject{User: by.User, VHost: h.Name}), Peer: by.From, Plan: by.Plan}
	u, record, err := c.restoreHost(deleted, dryRun)
	if err != nil {
		return nil, err
	}
	if len(u.delays) > 0 && !dryRun {
		wanted := func(exchange, _ []byte) bool { return slices.Contains(u.delays, string(exchange)) }
		found, err := c.Rescue(RescueRequest{Wanted: wanted, Named: true, From: record, Force: true})
		if _, refused := errors.AsType[*refusal.Error](err); refused { // a queue is full
			u.DelayedLeftOut = u.Delayed
		} else if err != nil {
			return nil, err
		} else {
			u.DelayedLeftOut = found.Left
		}
	}
	return &u.UndoneBulk, nil
}

// restoreHost restores all but the delayed messages. It also returns the record of the deletion in this group.
func (c *Caller) restoreHost(deleted *access.VHost, dryRun bool) (*bulkUndo, segment.LSN, error) {
	h := c.Host
	defer h.of.cfg.KeepHistory()()
	all, err := past.LostHosts(h.history(), func(l *past.LostHost) bool { return l.VHost.ID == deleted.ID && l.VHost.Undos == deleted.Undos })
	if err != nil {
		return nil, 0, err
	}
	l, u := all[0], newBulkUndo(c, &all[0].BulkLoss, dryRun, true)
	var policies []*state.Change
	returns := make(map[string]bool) // not the exclusive queues, which ended with their connections
	for _, change := range l.Topology {
		switch change.By = c.author(); change.Op {
		case schema.PutPolicy:
			if l.VHost.Shards == nil { // a shard takes its policies from the directory
				policies = append(policies, change)
			}
		case schema.DeclareExchange:
			u.exchanges = append(u.exchanges, change.Exchange)
		case schema.DeclareQueue:
			u.queues, returns[change.Queue.Name] = append(u.queues, change), true
		case schema.Bind:
			if b := change.Binding; b.DestinationKind == router.ToExchange || returns[b.Destination] {
				u.bindings = append(u.bindings, b)
			}
		}
	}
	if u.Policies = len(policies); !dryRun {
		err = h.prepareHost(policies)
	}
	if err == nil {
		err = u.find(&l.BulkLoss)
	}
	if err == nil {
		err = u.apply()
	}
	u.Missing += l.Unlisted
	u.TransactionsLeftOut, u.KeysLeftOut = l.Transactions, l.HadKeys
	return u, l.Records.To, err
}

// prepareHost sets the policies. It deletes the empty streams that a failed undo has left, because only a new stream can take old offsets.
func (h *Host) prepareHost(policies []*state.Change) error {
	h.Topology.Lock()
	defer h.Topology.Unlock()
	all := h.Inventory()
	for _, q := range all.Queues() {
		if q.Stream && q.Restores().Last() == 0 {
			_ = h.deleteUnusedLocked(q) // one that stays is withheld
		}
	}
	_, err := h.commitPolicies(policies...)
	return err
}
