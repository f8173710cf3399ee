package store

import (
	"context"
	"errors"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/wal"
)

// replayLost reads lost index entries from the log, as a start without an index does. It replays into a second state with an index in
// memory, which serves no clients and keeps only the wanted entries. The caller holds the log, and closes the index of the returned
// state.
func (d *Data) replayLost(lost []index.LostEntries) (*state.State, error) {
	store, err := index.Open(index.Config{Dir: "index", FS: vfs.NewMem()})
	if err != nil {
		return nil, err
	}
	past := d.Beside(store)
	if err := d.replayInto(past, lost); err != nil {
		return nil, errors.Join(err, store.Close())
	}
	return past, nil
}

// itemsOf returns the entries of a lost part from the replayed state. known is false if the log does not have the queue.
func itemsOf(past *state.State, l index.LostEntries) (items []index.Item, known bool) {
	for _, h := range past.Hosts() {
		known = known || h.Queues.ByID[l.Queue] != nil
	}
	withLevel(past, l, func(level *index.Queue) {
		var err error
		items, err = level.Items(l.From, l.To)
		known = known && err == nil // always: the index is in memory
	})
	return items, known
}

// replayInto replays the log for the queues that have lost entries.
func (d *Data) replayInto(past *state.State, lost []index.LostEntries) error {
	if err := d.Log.SyncTo(context.Background(), d.Log.Last()); err != nil { // a topology snapshot counts once it is synced
		return err
	}
	snapshot, err := d.LoadTopologySnapshot(past)
	if err != nil {
		return err
	}
	from, wanted := snapshot, make(map[segment.QueueID][]index.LostEntries)
	for _, l := range lost {
		from = min(from, l.From)
		wanted[l.Queue] = append(wanted[l.Queue], l)
	}
	cursor := d.Log.Cursor(max(from, 1))
	defer cursor.Close()
	var queues []segment.QueueID
	for cursor.Next() {
		select {
		case <-d.cfg.Stop:
			return ErrStopped
		default:
		}
		if err := cursor.Use(func(r segment.Record) (err error) {
			queues, err = applyWanted(past, cursor, r, snapshot, wanted, queues[:0])
			return err
		}); err != nil {
			return err
		}
	}
	return cursor.Err()
}

// applyWanted applies a record to the wanted entries only. queues is scratch.
func applyWanted(past *state.State, cursor *wal.Cursor, r segment.Record, snapshot segment.LSN, wanted map[segment.QueueID][]index.LostEntries, queues []segment.QueueID) ([]segment.QueueID, error) {
	switch r.Kind() {
	case segment.KindTopology:
		if r.LSN() < snapshot {
			return queues, nil
		}
		return queues, past.Apply(r, nil)
	case segment.KindPublish:
		queues, err := cursor.Queues(queues)
		if errors.Is(err, segment.ErrCorrupt) {
			return queues, nil // its queues are unknown
		}
		if err != nil {
			return queues, err
		}
		wants := queues[:0]
		for _, id := range queues {
			for _, l := range wanted[id] {
				if l.From <= r.LSN() && r.LSN() <= l.To {
					wants = append(wants, id)
					break
				}
			}
		}
		if len(wants) == 0 {
			return queues, nil
		}
		return queues, past.Apply(r, wants)
	case segment.KindSettle, segment.KindRestore:
		return queues, past.Apply(r, nil)
	case segment.KindStart: // transient messages do not survive a start of the broker
		for id := range wanted {
			for _, h := range past.Hosts() {
				if q := h.Queues.ByID[id]; q != nil {
					for level := range q.Levels() {
						level.Recover(true)
					}
				}
			}
		}
	}
	return queues, nil
}
