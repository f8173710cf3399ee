package state

import (
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
)

// One command may delete, limit or restore any number of queues, and must count as one loss: see [pins.Loss.Command]. It takes many batches,
// and a tool may send a request for each queue. So the leader tells a command by its changes: they are of one kind, follow each other
// closely, and concern only what existed when the first was logged.

// commandPause is the time without a change, in ms, that ends a command.
const commandPause = 60_000

// The kinds of commands that cover many queues.
const (
	deleting = iota
	limiting
	undeleting
	commandKinds
)

// commands has a host's latest command of each kind. Guarded by the topology lock.
type commands struct {
	latest [commandKinds]command
	number int64 // the highest so far
}

type command struct {
	number int64
	first  segment.LSN // 0 until the log has its first batch
	until  int64       // the time of its last change; 0 once it has ended
}

// numberOf returns [Change.Command] for a change that is about to be logged.
func (all *commands) numberOf(c *Change, now int64) int64 {
	kind, since := deleting, segment.LSN(c.Queue.ID)
	switch {
	case c.Op == schema.PutPolicy || c.Op == schema.DeletePolicy:
		all.latest[limiting].until = 0
		return 0
	case c.Op == schema.DeleteQueue && !c.Routine, c.Op == schema.PurgeQueue && c.Exchange.Name != "":
	case c.Op == schema.NoteRemoval && c.Note.How == schema.Limited:
		kind = limiting
	case c.Op == schema.RestoreQueue && len(c.Restore.Predecessors) > 0:
		kind, since = undeleting, c.Restore.Undoes.To
	default:
		return 0
	}
	latest := &all.latest[kind]
	if latest.until == 0 || now-latest.until > commandPause || latest.first != 0 && since > latest.first {
		all.number = max(all.number+1, now) // the time differs from the numbers of earlier leaders
		*latest = command{number: all.number}
	}
	latest.until = now
	return latest.number
}

// logged notes the first record of a batch.
func (all *commands) logged(first segment.LSN) {
	for i := range all.latest {
		if c := &all.latest[i]; c.first == 0 {
			c.first = first
		}
	}
}
