package admin

import (
	"context"
	"slices"

	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// readableQueues are the queues to which a query is restricted, for a user who is not an administrator.
type readableQueues struct {
	queues  map[segment.QueueID]readableQueue
	checked map[*access.Cache]uint64 // the generation of each virtual host's permissions at the last check
	viewer  uint64
	user    string // see [logquery.Scope.User]
	listed  uint64 // the last record before the queues were listed
}

type readableQueue struct {
	vhost, name string
	permits     *access.Cache
	since       int64 // when the user got the permission, in ms
}

func (q readableQueue) stillReadable() bool {
	return q.permits.Check(access.Read, access.Queue(q.name)) == nil
}

// find lists the queues that the user may read, including the deleted queues that an undo has joined to them. vhosts and
// names narrow the list unless they are empty.
func (s *readableQueues) find(ctx context.Context, r *request, vhosts, names []string) error {
	s.queues, s.checked = make(map[segment.QueueID]readableQueue), make(map[*access.Cache]uint64)
	s.listed = uint64(r.api.Broker.Log().Last())
	if s.viewer = r.user.Identity().Hash(); r.user.MayMonitor() {
		s.viewer = logquery.AnyLogin
	}
	if r.api.Broker.Control().HasOnlyOwnUsers() {
		s.user = r.user.Name
	}
	for _, h := range r.api.Broker.Hosts() {
		if len(vhosts) > 0 && !slices.Contains(vhosts, h.Name) || !r.mayEnter(h.Name) {
			continue
		}
		permits := r.permits(h.Name)
		s.checked[permits] = permits.Generation()
		grants := permits.Grants()
		for q, length := range h.QueueLengths() {
			if length.Holds != queue.ForConsumers || q.Exclusive || len(names) > 0 && !slices.Contains(names, q.Name) {
				continue
			}
			if err := ctx.Err(); err != nil {
				return err
			}
			if permits.Check(access.Read, access.Queue(q.Name)) != nil {
				continue
			}
			readable := readableQueue{vhost: h.Name, name: q.Name, permits: permits}
			if !q.Stream { // any consumer of a stream gets its older messages
				readable.since = grants.Since(access.Queue(q.Name))
			}
			s.queues[q.ID] = readable
			for _, id := range q.Restores().Predecessors() {
				s.queues[id] = s.queues[q.ID]
			}
		}
	}
	return nil
}

// scope limits a query to the queues. Unless anyAge is set, it hides the messages from before the user's permission.
func (s *readableQueues) scope(anyAge bool) logquery.Scope {
	scope := logquery.Scope{Queues: make(map[uint64]int64), Listed: s.listed, Viewer: s.viewer}
	if !anyAge { // a deleted user of the same name may have handled older messages
		scope.User = s.user
	}
	for id, q := range s.queues {
		if scope.Queues[uint64(id)] = q.since; anyAge {
			scope.Queues[uint64(id)] = 0
		}
	}
	return scope
}

// recheck returns errRevoked unless the user may still read all the queues.
func (s *readableQueues) recheck() error {
	changed := false
	for permits, before := range s.checked {
		if now := permits.Generation(); now != before {
			s.checked[permits], changed = now, true
		}
	}
	if !changed {
		return nil
	}
	for _, q := range s.queues {
		if !q.stillReadable() {
			return errRevoked
		}
	}
	return nil
}
