package topology

import (
	"errors"
	"slices"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/wal"
)

// The record of a virtual host's deletion repeats its definitions. It is preceded by ordinary deletions of its queues, which
// pin their messages and count them for the audit trail. They take several batches, because one would hold up all other hosts. If the host stays
// after all, as after a crash, each of them can be undone by itself.

// keepForUndoLocked prepares the deletions of virtual hosts among some changes, and returns what their records must keep, by name.
// The caller must hold the write lock, and the topology locks of those hosts.
func (r *Registry) keepForUndoLocked(changes []access.Change, by access.Author) (map[string]*state.HostDeletion, error) {
	if by.User == "" { // this group copies the directory
		by.User = "(" + schema.DeleteVHost + ")"
	}
	all, users := make(map[string]*state.HostDeletion), r.Access()
	for _, c := range changes {
		c, deletes := c.(access.DeleteVHost)
		v, exists := users.VHost(c.Name)
		// A host whose undo is unfinished has nothing of its own, so its earlier deletion remains the one to undo.
		if !deletes || !exists || v.Undoing || all[c.Name] != nil || v.Remote && !r.isDirectory() {
			continue
		}
		d := &state.HostDeletion{VHost: v, Users: make(map[string]uint64)}
		if all[c.Name] = d; r.isDirectory() {
			d.Access = users.ChangesOf(c.Name)[1:]
			for u := range users.Users() {
				d.Users[u.Name] = u.ID
			}
		}
		if h := r.host(c.Name); h != nil {
			d.Define(h.Host)
			if err := h.deleteBacklogsLocked(d, by); err != nil {
				return nil, err
			}
		}
	}
	return all, nil
}

// deleteBacklogsLocked logs the deletions that precede that of a host, and counts their messages in d.
func (h *Host) deleteBacklogsLocked(d *state.HostDeletion, by access.Author) error {
	d.First = h.of.cfg.Log().Last() + 1
	for some := range slices.Chunk(h.backlogsLocked(), changesAtOnce) {
		var changes []*state.Change
		listed := 0
		for _, b := range some {
			c := b.change()
			if c.HostName, d.Messages = h.Name, d.Messages+b.messages; b.messages > 0 { // the audit trail lists only these
				c.By = by
			}
			if changes = append(changes, c); c.Removal != nil || c.Op == schema.DeleteExchange {
				listed += b.messages
			} else {
				d.Unlisted += b.messages
			}
		}
		if _, err := h.Commit(h.of.cfg.Term, nil, changes...); errors.Is(err, wal.ErrFull) { // unlike commit, this publishes no events
			d.Unlisted += listed
		} else if err != nil {
			return err
		}
	}
	for more := true; more; {
		more = h.Sweep()
	}
	return nil
}

// backlog is a part of a host that has messages or a history.
type backlog struct {
	messages int
	change   func() *state.Change // deletes it; it must be called just before the commit
}

// backlogsLocked returns the retained messages, the delayed exchanges and the queues. Exchanges come before queues, which might take them along.
func (h *Host) backlogsLocked() (all []backlog) {
	var retained []segment.LSN
	for _, key := range h.ClientKeys.Stored(func(p schema.KeyPrefix) bool { return p == schema.MQTTRetained }) {
		retained = append(retained, key.Record)
	}
	if len(retained) > 0 {
		note := &state.Change{Op: schema.NoteRemoval, Note: &state.RemovalNote{How: schema.DeletedRetained, Name: "*", Count: len(retained)}}
		h.ClientKeys.List(note, retained)
		all = append(all, backlog{len(retained), func() *state.Change { return note }})
	}
	for key, q := range h.Topology.Holding {
		if n := h.Host.MessagesIn(q); key.Purpose == queue.ForLater && n > 0 {
			x, _ := h.Topology.Router.Exchange(key.Exchange)
			all = append(all, backlog{n, func() *state.Change { return &state.Change{Op: schema.DeleteExchange, Exchange: x} }})
		}
	}
	for _, q := range h.Topology.Router.Queues() {
		n, isTemporary := h.Host.MessagesIn(q), q.ServerNamed || schema.IsMQTTQueue(q.Name)
		if !q.Exclusive && (n > 0 || !isTemporary) { // an empty queue comes back with its history
			all = append(all, backlog{n, func() *state.Change { return h.deletion(q, access.Author{}) }})
		}
	}
	return all
}
