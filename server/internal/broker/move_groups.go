package broker

import (
	"errors"
	"fmt"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/wal"
)

// stayingGroups are the groups of which a message stays in the source of a move, because it is unacked, waits for a retry or cannot move.
// Their later messages stay too, or they would overtake it. The zero value is for a source without groups.
type stayingGroups struct {
	header string
	keys   map[queue.Key]struct{}
}

// mostStaying bounds the memory of a move. Beyond it, all groups stay.
const mostStaying = 128 << 10

func (g *stayingGroups) full() bool { return len(g.keys) >= mostStaying }

// add notes a message that stays.
func (g *stayingGroups) add(record segment.Record) {
	if g.keys == nil || g.full() {
		return
	}
	if key := state.KeyOf(record, g.header); key != queue.NoKey {
		g.keys[key] = struct{}{}
	}
}

// has reports whether a message must stay with its group.
func (g *stayingGroups) has(record segment.Record) bool {
	if len(g.keys) == 0 {
		return false
	}
	key := state.KeyOf(record, g.header)
	_, found := g.keys[key]
	return found || key != queue.NoKey && g.full()
}

// findHeldGroups finds the held groups before a move starts. The message that holds a group need not be its oldest, so the move itself
// might reach it too late.
func (m *mover) findHeldGroups() error {
	vh := m.session.connection.vhost
	vh.LockQueues()
	rules := m.source.Rules()
	vh.UnlockQuiet()
	if !rules.Groups {
		return nil
	}
	m.staying = stayingGroups{rules.KeyHeader, make(map[queue.Key]struct{})}
	view := vh.broker.NewView()
	defer view.Release()
	for from := segment.LSN(0); !m.staying.full(); {
		vh.LockQueues()
		holders, err := m.source.GroupHolders(nil, from)
		vh.UnlockQuiet()
		if err != nil || len(holders) == 0 {
			return err
		}
		for i, lsn := range holders {
			view.Preload(holders[i:])
			if err := m.passOver(view, lsn); err != nil {
				return err
			}
			view.Release() // the records may be spread over all files of the log
			from = lsn + 1
		}
	}
	return nil
}

// passOver is called for a message that the move could not take. Its group stays if the message holds the group, or has just become ready
// again.
func (m *mover) passOver(view *wal.View, lsn segment.LSN) error {
	if m.staying.keys == nil {
		return nil
	}
	vh := m.session.connection.vhost
	now := vh.broker.Now()
	vh.LockQueues()
	stays := m.source.HoldsGroup(lsn) || m.source.Movable(lsn, now)
	vh.UnlockQuiet()
	if !stays {
		return nil
	}
	err := view.Read(lsn, func(record segment.Record) error {
		m.staying.add(record)
		return nil
	})
	if err != nil && !errors.Is(err, wal.ErrGone) {
		return fmt.Errorf("read record %d: %w", lsn, err)
	}
	return nil
}
