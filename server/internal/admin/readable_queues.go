package admin

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// idsPerFlag keeps a --queue-ids flag well below the kernel's limit for one argument.
const idsPerFlag = 4096

// readableQueues are the queues to which a log command is restricted, for a user who is not an administrator.
type readableQueues struct {
	queues  map[segment.QueueID]readableQueue
	checked map[*access.Cache]uint64 // the generation of each virtual host's permissions at the last check
}

type readableQueue struct {
	vhost, name string
	permits     *access.Cache
}

func (q readableQueue) stillReadable() bool {
	return q.permits.Check(access.Read, access.Queue(q.name)) == nil
}

// find lists the queues that the user may read, including the deleted queues that an undo has joined to them. vhosts and
// names narrow the list unless they are empty.
func (s *readableQueues) find(ctx context.Context, r *request, vhosts, names []string) error {
	s.queues, s.checked = make(map[segment.QueueID]readableQueue), make(map[*access.Cache]uint64)
	for _, h := range r.api.Broker.Hosts() {
		if len(vhosts) > 0 && !slices.Contains(vhosts, h.Name) || !r.mayEnter(h.Name) {
			continue
		}
		permits := r.permits(h.Name)
		s.checked[permits] = permits.Generation()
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
			s.queues[q.ID] = readableQueue{h.Name, q.Name, permits}
			for _, id := range q.Restores().Predecessors() {
				s.queues[id] = s.queues[q.ID]
			}
		}
	}
	return nil
}

// flags encodes the queues for --queue-ids, each as the difference to the previous id.
func (s *readableQueues) flags() []string {
	flags := []string{"--queue-ids=0"} // no queue has this id; without the flag, the command would read everything
	for ids := range slices.Chunk(slices.Sorted(maps.Keys(s.queues)), idsPerFlag) {
		steps, previous := make([]string, len(ids)), segment.QueueID(0)
		for i, id := range ids {
			steps[i], previous = strconv.FormatUint(uint64(id-previous), 10), id
		}
		flags = append(flags, "--queue-ids="+strings.Join(steps, ","))
	}
	return flags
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
