package store

import (
	"hash/crc32"

	"github.com/millrace-mq/millrace/internal/pins"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/wal"
)

// account is the virtual host and the user that a queue's pins count against. The zero value is that of the audit trail.
type account struct {
	vhost uint32
	user  uint32 // a hash of the name of the queue's declarer; 0 if that is unknown
}

// accounts has the account of each queue that has a pin or a loss. It is immutable.
type accounts map[segment.QueueID]account

func (a accounts) of(owner pinOwner) account {
	if owner.queue == 0 {
		return owner.account
	}
	return a[owner.queue]
}

// accountsOf returns the accounts for a set. It reads the record of each deletion that known lacks.
func (r *Compactor) accountsOf(set *pins.Set, known accounts) accounts {
	all, hosts, deletions := make(accounts, len(known)), make(map[uint32]*state.Host), make(map[segment.QueueID]segment.LSN)
	for _, h := range r.store.Hosts() {
		hosts[h.ID] = h
	}
	for l := range set.Active {
		if l.Name != "" && !l.Routine {
			deletions[l.Queue] = l.Record
		}
	}
	add := func(vhost uint32, id segment.QueueID) {
		if _, done := all[id]; done {
			return
		}
		a, ok := known[id]
		if !ok {
			a = account{vhost, crc32.ChecksumIEEE([]byte(declarerOf(r.store.Log, hosts[vhost], id, deletions[id])))}
		}
		all[id] = a
	}
	for _, q := range set.Queues {
		add(q.VHost, q.ID)
	}
	for l := range set.Active {
		add(l.VHost, l.Queue)
	}
	return all
}

// declarerOf returns the user who declared a queue, or "". h may be nil, and deletion is 0 unless that record has deleted the queue.
func declarerOf(log *wal.Log, h *state.Host, id segment.QueueID, deletion segment.LSN) (user string) {
	if deletion == 0 && h != nil {
		if q := h.QueueWithID(id); q != nil {
			return q.User
		}
	}
	if deletion == 0 {
		return ""
	}
	view := log.NewView()
	defer view.Release()
	_ = view.Read(deletion, func(r segment.Record) error { // the scrubber reports damage
		c, err := changeIn(r)
		if err != nil {
			return err
		}
		return c.EachDefined(func(entry *state.Change) {
			if entry.Op == schema.DeclareQueue {
				user = entry.Queue.User
			}
		})
	})
	return user
}
