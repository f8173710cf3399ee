package queue

import (
	"errors"

	"github.com/millrace-mq/millrace/segment"
)

// At-least-once delivery does not need to wait for a message's sync, but a queue with Rules.AfterSync does. Its consumers see each message
// as if it had arrived when it was synced.
//
// The broker reports the synced LSN to the agenda. A queue is listed there only while it waits.

// ErrNotSynced: the next message is not synced yet. Retry after [Agenda.SyncedTo].
var ErrNotSynced = errors.New("messages not yet synced")

// syncState has the synced LSN, and the queues that wait for it to advance.
type syncState struct {
	synced  segment.LSN // as last reported
	awaited segment.LSN // the highest LSN that a queue waits for
	queues  []*Queue
}

// SyncedTo advances the synced LSN, and schedules the waiting queues. A lower value is ignored.
func (a *Agenda) SyncedTo(lsn segment.LSN) {
	s := &a.syncing
	if lsn <= s.synced {
		return
	}
	s.synced, s.awaited = lsn, 0
	for _, q := range s.queues {
		q.unsynced = false
		a.schedule(q)
	}
	clear(s.queues)
	s.queues = s.queues[:0]
}

// AwaitsSync returns the highest LSN whose sync a delivery waits for, or 0.
func (a *Agenda) AwaitsSync() segment.LSN { return a.syncing.awaited }

// frontSynced is front for a queue that hands out only what is synced.
func (q *Queue) frontSynced() (*lane, error) {
	waits := false
	for l := range q.lanes.each {
		if l.Ready() == 0 {
			continue
		}
		e, ok := l.Peek()
		if !ok || e.LSN <= q.agenda.syncing.synced {
			return l, nil
		}
		q.awaitSync(e.LSN)
		waits = true
	}
	if waits {
		return nil, ErrNotSynced
	}
	return nil, nil
}

func (q *Queue) awaitSync(lsn segment.LSN) {
	s := &q.agenda.syncing
	s.awaited = max(s.awaited, lsn)
	if !q.unsynced {
		q.unsynced = true
		s.queues = append(s.queues, q)
	}
}

// waitsForLog reports whether an error of front means that a consumer may be waiting for a sync or for the horizon.
func (q *Queue) waitsForLog(err error) bool {
	// Some message nearly always waits for a sync, so that does not count if no consumer could take anything when last asked.
	if err == ErrNotSynced && !q.stalled {
		q.syncing = q.rules.SyncHoldsExpiry
		return true
	}
	return err == ErrBehindHorizon
}
