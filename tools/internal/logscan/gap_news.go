package logscan

import (
	"slices"
	"sync"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/history"
)

// news tells which virtual hosts, exchanges and queues are younger than the complete history, so that it has all their messages. It knows
// nothing of an object with the same name that was deleted before the history began, unless an undo keeps that.
type news struct {
	reader *Reader
	from   segment.LSN // the first record of the complete history
	hosts  []string    // none is all
	now    *history.Topology
	then   func() *history.Topology // as of from; nil if the log lacks it
}

func (r *Reader) newsSince(from segment.LSN, now *history.Topology, hosts []string) *news {
	return &news{reader: r, from: from, hosts: hosts, now: now, then: sync.OnceValue(func() *history.Topology {
		other := r.sibling()
		other.Begin(from)
		defer other.cursor.Close()
		for other.Next() && (other.LSN() < from || other.Record().Kind() == segment.KindTopologySnapshot) {
		}
		if other.Topology.AwaitsSnapshot() {
			return nil
		}
		return other.Topology
	})}
}

func allOf(names []string, test func(string) bool) bool {
	return len(names) > 0 && !slices.ContainsFunc(names, func(name string) bool { return !test(name) })
}

func (n *news) isSelected(host string) bool {
	return len(n.hosts) == 0 || slices.Contains(n.hosts, host)
}

// isNew reports whether the newest topology has something that the one at the start of the history lacks.
func (n *news) isNew(has func(*history.Topology) bool) bool {
	return has(n.now) && n.then() != nil && !has(n.then())
}

// mayHaveOlder reports whether one of some queues may have had messages from before the history. An undo or a rescue can give such
// messages to a new queue.
func (n *news) mayHaveOlder(isMeant func(*history.Queue) bool) bool {
	for q := range n.now.Queues() {
		if isMeant(q) && (segment.LSN(q.ID) < n.from || q.Restored) {
			return true
		}
	}
	return false
}

// hasQueue reports whether every queue with a name is new.
func (n *news) hasQueue(name string) bool {
	isMeant := func(q *history.Queue) bool {
		return q.Name == name && q.Keeps == "" && n.isSelected(q.Host) && n.reader.MayRead(q.ID)
	}
	known := slices.ContainsFunc(slices.Collect(n.now.Queues()), isMeant)
	if !known || n.mayHaveOlder(isMeant) || n.then() == nil {
		return false
	}
	return !slices.ContainsFunc(slices.Collect(n.then().Queues()), func(q *history.Queue) bool { return isMeant(q) && segment.LSN(q.ID) < n.from })
}

// hasHosts reports whether virtual hosts are selected, and all of them are new.
func (n *news) hasHosts() bool {
	return allOf(n.hosts, func(name string) bool {
		return !n.mayHaveOlder(func(q *history.Queue) bool { return q.Host == name }) && n.isNew(func(t *history.Topology) bool {
			for _, host := range t.VHosts() {
				if host == name {
					return true
				}
			}
			return false
		})
	})
}

// hasExchanges reports whether exchanges are selected, and all of them are new. An undo of their virtual host would declare them again.
func (n *news) hasExchanges(names []string) bool {
	isUndone := func(q *history.Queue) bool {
		return n.isSelected(q.Host) && len(q.Predecessors) > 0 && segment.LSN(slices.Min(q.Predecessors)) < n.from
	}
	return allOf(names, func(name string) bool {
		return n.isNew(func(t *history.Topology) bool {
			for id, host := range t.VHosts() {
				if routes := t.Router(id); routes != nil && n.isSelected(host) {
					if _, ok := routes.Exchange(name); ok {
						return true
					}
				}
			}
			return false
		})
	}) && !slices.ContainsFunc(slices.Collect(n.now.Queues()), isUndone)
}
