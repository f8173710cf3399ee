package store

import (
	"context"
	"errors"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// replayLost reads lost index entries from the log, as a start without an index does. It replays into a second state with an index in
// memory, which serves no clients and keeps only the wanted entries. The caller holds the log, and closes the index of the returned
// state.
func (d *Store) replayLost(lost []index.LostEntries) (*state.State, error) {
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

// replayInto replays the log into past, keeping only the lost entries.
func (d *Store) replayInto(past *state.State, lost []index.LostEntries) error {
	if err := d.Log.SyncTo(context.Background(), d.Log.Last()); err != nil { // a topology snapshot counts only once it is synced
		return err
	}
	r := past.NewReplayer()
	defer r.Close()
	from, err := d.loadSnapshot(r)
	if err != nil {
		return err
	}
	wanted := make(map[segment.QueueID][]index.LostEntries)
	for _, l := range lost {
		from = min(from, l.From)
		wanted[l.Queue] = append(wanted[l.Queue], l)
	}
	cursor := d.Log.Cursor(max(from, 1))
	defer cursor.Close()
	_, err = r.Run(cursor, state.Filter{
		Record: func(record segment.Record) (bool, error) {
			if d.stopping() {
				return false, ErrStopped
			}
			kind := record.Kind()
			if kind == segment.KindStart { // transient messages do not survive a restart
				for _, h := range past.Hosts() {
					for id := range wanted {
						if q := h.Queues.ByID[id]; q != nil {
							for level := range q.Levels() {
								level.Recover(true)
							}
						}
					}
				}
			}
			return kind != segment.KindTopologySnapshot && kind != segment.KindHorizon, nil
		},
		Queue: func(id segment.QueueID, lsn segment.LSN) bool {
			return slices.ContainsFunc(wanted[id], func(l index.LostEntries) bool { return l.From <= lsn && lsn <= l.To })
		},
	})
	return err
}
