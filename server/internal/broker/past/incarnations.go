package past

import (
	"cmp"
	"slices"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// Records name exchanges, and so do messages that were sent to a queue through the default exchange. A name may have belonged to
// several objects in turn, each of another user. This file finds out which one a record means.

// incarnation is one of the exchanges or queues that have had a name.
type incarnation struct {
	declared segment.LSN
	// original is the declaration of the exchange that this one continues after an undo; otherwise it equals declared.
	original segment.LSN
	declarer access.Identity
}

// incarnations are those of one name, oldest first.
type incarnations []incarnation

// at returns the last incarnation that was declared before a record, or the zero value if that is not among them.
func (all incarnations) at(lsn segment.LSN) incarnation {
	i, _ := slices.BinarySearchFunc(all, lsn, func(one incarnation, lsn segment.LSN) int { return cmp.Compare(one.declared, lsn) })
	if i == 0 {
		return incarnation{}
	}
	return all[i-1]
}

// last returns the newest incarnation, or the zero value.
func (all incarnations) last() incarnation { return all.at(^segment.LSN(0)) }

// Namesakes are the deleted queues whose names other queues have now.
type Namesakes struct{ byName map[string]incarnations }

// Namesakes reads the whole history to find them.
func (h History) Namesakes() (*Namesakes, error) {
	n := &Namesakes{byName: make(map[string]incarnations)}
	var full error
	note := func(c *state.Change) {
		if c.Op != schema.DeclareQueue {
			return
		}
		if q := h.Host.QueueNamed(c.Queue.Name); q != nil && q.ID > c.Queue.ID {
			full = cmp.Or(full, h.Meter.add(objectBytes))
			n.byName[q.Name] = append(n.byName[q.Name], incarnation{declared: segment.LSN(c.Queue.ID), declarer: state.Declarer(&c.Queue)})
		}
	}
	// Only the first snapshot can have a queue whose declaration the history lacks.
	inSnapshot, afterSnapshot := false, false
	err := h.walk(startsIn(h.Log)[0], h.Log.Last(), func(r segment.Record, _ []segment.QueueID) error {
		if r.Kind() != segment.KindTopologySnapshot {
			afterSnapshot = inSnapshot
		} else if inSnapshot = true; afterSnapshot {
			return nil
		}
		if err := h.changes(r, note, schema.DeclareQueue, schema.DeclareStream); err != nil {
			return err
		}
		return full
	})
	for _, all := range n.byName {
		slices.SortFunc(all, func(a, b incarnation) int { return cmp.Compare(a.declared, b.declared) })
	}
	return n, err
}

// Addressee returns who declared the queue that q's name meant in a record: the last one before the record, or else the first one
// after it. It reports false if that is q or a queue that q continues, as far as the history tells.
func (n *Namesakes) Addressee(q *queue.Queue, lsn segment.LSN) (access.Identity, bool) {
	all := n.byName[q.Name]
	if len(all) == 0 || segment.LSN(q.ID) < lsn {
		return access.Identity{}, false
	}
	meant := cmp.Or(all.at(lsn), all[0])
	return meant.declarer, !slices.Contains(q.Restores().Predecessors(), segment.QueueID(meant.declared))
}
