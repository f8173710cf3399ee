package broker

import (
	"errors"
	"fmt"
	"slices"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/wal"
)

// LastValues keeps returning dead letters from replacing the current values of last-value queues. A moved message gets a new record, so
// its queue would take it for the newest of its key. Unacked and waiting values count too, since they may become ready again.
//
// One LastValues serves a whole move, retry or replay. It ignores that operation's own messages, so the last dead letter of a key wins.
type LastValues map[*queue.Queue]*heldKeys

// heldKeys are the keys that a queue was seen to hold. Beyond mostStaying, all keys count as held.
type heldKeys struct {
	header string
	keys   map[queue.Key]bool
	next   segment.LSN // the scan has passed all earlier messages
	staged []queue.Key // of the dead letters in the current batch
}

func (h *heldKeys) has(key queue.Key) bool { return h.keys[key] || len(h.keys) >= mostStaying }

func (h *heldKeys) add(lsn segment.LSN, key queue.Key) {
	if h.next = lsn + 1; !h.has(key) {
		h.keys[key] = true
	}
}

// catchUp scans to the end of the queue.
func (h *heldKeys) catchUp(vh *VHost, q *queue.Queue) error {
	view := vh.broker.NewView()
	for {
		vh.LockQueues()
		found, done := q.KeysFrom(h.next, h.header)
		err := q.Err()
		vh.UnlockQuiet()
		if err != nil {
			return err
		}
		var unread []segment.LSN
		for _, m := range found {
			if m.Key == 0 {
				unread = append(unread, m.LSN)
			}
		}
		for _, m := range found {
			if m.Key == 0 {
				view.Preload(unread)
				unread = unread[1:]
				err := view.Read(m.LSN, func(record segment.Record) error {
					m.Key = state.KeyOf(record, h.header)
					return nil
				})
				view.Release() // the records may be spread over all files of the log
				if err != nil && !errors.Is(err, wal.ErrGone) {
					return fmt.Errorf("read record %d: %w", m.LSN, err)
				}
			}
			h.add(m.LSN, m.Key)
		}
		if done {
			return nil
		}
	}
}

// stage reports whether a dead letter may join the current batch. v may be nil.
func (v LastValues) stage(vh *VHost, route *state.Route, letter *amqp.Header) (ok bool, err error) {
	if v == nil {
		return true, nil
	}
	for _, q := range route.Queues {
		header := vh.QueueRules(q).LastValueHeader()
		if header == "" {
			continue
		}
		key := state.KeyIn(letter, header)
		if key == queue.NoKey {
			continue
		}
		h := v[q]
		if h == nil || h.header != header {
			h = &heldKeys{header: header, keys: make(map[queue.Key]bool)}
			v[q] = h
		}
		if err := h.catchUp(vh, q); err != nil || h.has(key) {
			return false, err
		}
		h.staged = append(h.staged, key)
	}
	return true, nil
}

// changedLocked reports whether a value may have arrived for a key of the current batch. The caller must hold the append and state locks,
// so that none arrives between this check and the batch.
func (v LastValues) changedLocked() bool {
	for q, h := range v {
		if len(h.staged) == 0 {
			continue
		}
		found, done := q.KeysFrom(h.next, h.header)
		for _, m := range found {
			if m.Key == 0 { // the log must not be read under these locks
				return true
			}
			h.add(m.LSN, m.Key)
		}
		if !done || q.Err() != nil || slices.ContainsFunc(h.staged, h.has) {
			return true
		}
	}
	return false
}

// endBatch makes later scans skip the current batch. last is the batch's last record, or 0 if it was not appended.
func (v LastValues) endBatch(last segment.LSN) {
	for _, h := range v {
		if len(h.staged) > 0 {
			h.next, h.staged = max(h.next, last+1), h.staged[:0]
		}
	}
}
