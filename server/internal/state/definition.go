package state

import (
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// The record of a deletion repeats what it deletes, as the entries that a topology snapshot would have. An undo then needs no snapshot,
// whose size depends on all other queues. The note of a stricter policy repeats the cold part of its stream in the same way.
// The change of a policy has the change that reverses it.

// maxDefinedBindings bounds such a record, and the time to make it. A larger deletion can be undone only within the complete history.
const maxDefinedBindings = 10_000

// isRoutine returns [Change.Routine] for a change that is about to be logged. The caller must hold the topology lock.
func (h *Host) isRoutine(c *Change) bool {
	isTemporary := func(d *queue.Declaration) bool { return d.Exclusive || d.ServerNamed || schema.IsMQTTQueue(d.Name) }
	switch {
	case c.Op == schema.DeleteQueue:
		q := &c.Queue
		return c.HostName == "" && (q.Exclusive || q.ServerNamed || c.By.User == "" && (isTemporary(q) || q.AutoDelete || !q.Durable))
	case c.Op == schema.Unbind && c.Binding.DestinationKind == router.ToQueue:
		q, exists := h.Topology.Router.Queue(c.Binding.Destination)
		return exists && isTemporary(&q.Declaration)
	}
	return false
}

// definitionOf returns [Change.Definition] for a change that is about to be logged. The caller must hold the topology lock.
func (h *Host) definitionOf(c *Change) (entries []byte) {
	routes, byUser := h.Topology.Router, c.By.User != ""
	put := func(entry Change) {
		entry.VHost = h.ID
		entries = appendEntry(entries, entry.AppendTo)
	}
	var bindings []router.Binding
	var exchanges []string
	var coldEntry []byte // the continuous backup learns from it which objects an undo needs
	switch {
	case c.Op == schema.Unbind && byUser && !c.Routine:
		exchanges = appendExchanges(nil, &c.Binding)
	case c.Op == schema.NoteRemoval && c.Note.Before != nil:
		if q, exists := routes.Queue(c.Queue.Name); exists && q.ID == c.Queue.ID && q.AsStream().State().Cold != nil {
			put(Change{Op: schema.NoteStream, Queue: q.Declaration, Stream: &queue.StreamState{Cold: q.AsStream().State().Cold}})
		}
	case c.Op == schema.PutPolicy || c.Op == schema.DeletePolicy:
		if former, exists := h.Topology.Policies.Policy(c.Policy.Name, c.Policy.Operator); exists {
			put(Change{Op: schema.PutPolicy, Policy: former})
		} else {
			put(Change{Op: schema.DeletePolicy, Policy: c.Policy})
		}
	case c.Op == schema.DeleteExchange:
		if s := h.of.Control.State().Shared(h.Name, access.SuperStream, c.Exchange.Name); s != nil { // the shard follows the directory
			entries = appendTable(entries, access.Encode(access.PutShared{Shared: s}))
		} else if !byUser {
			return nil
		}
		exchanges, bindings = []string{c.Exchange.Name}, routes.SomeBindings(router.ToExchange, c.Exchange.Name, maxDefinedBindings+1)
	case c.Op == schema.DeleteQueue && c.Removal != nil:
		q, exists := routes.Queue(c.Queue.Name)
		if _, hasMessages := removedSpan(c.Removal); !exists || !hasMessages && c.Routine {
			return nil
		}
		put(Change{Op: schema.DeclareQueue, Queue: q.Declaration})
		if at := q.Restores().Last(); at != 0 {
			put(Change{Op: schema.RestoreQueue, Queue: q.Declaration, Restore: &Restore{At: at, Predecessors: q.Restores().Predecessors()}})
		}
		if q.Stream {
			before := len(entries)
			if entries = appendStreamEntry(entries, h.ID, q, 0); q.AsStream().State().Cold != nil {
				coldEntry = entries[before:]
			}
		}
		bindings = routes.SomeBindings(router.ToQueue, q.Name, maxDefinedBindings+1)
	}
	switch tooMany := len(bindings) > maxDefinedBindings; {
	case tooMany && c.HostName != "": // the host's deletion has them
		return entries
	case tooMany:
		return coldEntry
	}
	for i := range bindings {
		exchanges = appendExchanges(exchanges, &bindings[i])
		put(Change{Op: schema.Bind, Binding: bindings[i]})
	}
	defined := make(map[string]bool)
	for _, name := range exchanges {
		if x, ok := routes.Exchange(name); ok && !defined[name] && !predeclared(name) {
			put(Change{Op: schema.DeclareExchange, Exchange: x})
		}
		defined[name] = true
	}
	return entries
}

func appendExchanges(names []string, b *router.Binding) []string {
	if b.DestinationKind == router.ToExchange {
		names = append(names, b.Destination)
	}
	return append(names, b.Source)
}

func (c *Change) appendDefinition(dst []byte) []byte {
	if c.Routine {
		dst = amqp.AppendFlagField(dst, schema.Routine, true)
	}
	if c.Bounded {
		dst = amqp.AppendFlagField(dst, schema.Bounded, true)
	}
	if c.Command != 0 {
		dst = amqp.AppendInt64Field(dst, schema.Command, c.Command)
	}
	if len(c.Definition) == 0 {
		return dst
	}
	return amqp.AppendTextField(dst, schema.Definition, string(c.Definition))
}

// EachDefined calls visit with the entries of c.Definition, except that of a sharded super stream.
func (c *Change) EachDefined(visit func(*Change)) error {
	return EachChange(c.Definition, func(entry []byte) error {
		t, op, err := DecodeRecord(entry)
		if err != nil || op == schema.PutShared {
			return err
		}
		defined, err := DecodeChange(t)
		if err == nil {
			visit(&defined)
		}
		return err
	})
}
