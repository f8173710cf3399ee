package store

import (
	"context"
	"errors"
	"slices"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/internal/sys/pace"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// replayLost recovers lost index entries from the log. It replays into a second state, which has an in-memory index, serves no clients and
// keeps only the lost entries. The caller holds the log, and must close the returned state's index.
func (r *indexRebuild) replayLost(lost []index.LostEntries) (*state.State, error) {
	ix, err := index.Open(index.Config{Dir: "index", FS: vfs.NewMem()})
	if err != nil {
		return nil, err
	}
	past := r.state.Beside(ix)
	if err := r.replayInto(past, lost); err != nil {
		return nil, errors.Join(err, ix.Close())
	}
	return past, nil
}

// itemsOf returns the entries of a lost part from the replayed state. known is false if the log does not have the queue. It is also false
// if the log lacks messages of a stream, because later offsets would shift. The next start then rebuilds the whole index and leaves gaps.
func itemsOf(past *state.State, l index.LostEntries) (items []index.Item, known bool) {
	least := 0
	for _, h := range past.Hosts() {
		if q := h.Queues.ByID[l.Queue]; q != nil {
			if known = true; q.Stream && l.To > q.AsStream().State().After {
				least = l.Live
			}
		}
	}
	withLevel(past, l, func(level *index.Queue) {
		var err error
		items, err = level.Items(l.From, l.To)
		known = known && err == nil && len(items) >= least // reads from memory do not fail
	})
	return items, known
}

// replayInto replays the log into past, keeping only the lost entries.
func (r *indexRebuild) replayInto(past *state.State, lost []index.LostEntries) error {
	if err := r.cfg.Term.AwaitSafeAndSynced(context.Background(), r.log.Last()); err != nil { // a topology snapshot counts only once it is synced
		return err
	}
	replayer := past.NewReplayer()
	defer replayer.Close()
	from, err := loadSnapshot(replayer, r.log, r.cfg.Repair)
	if err != nil {
		return err
	}
	wanted := make(map[segment.QueueID][]index.LostEntries)
	for _, l := range lost {
		from = min(from, l.From)
		wanted[l.Queue] = append(wanted[l.Queue], l)
	}
	cursor := r.log.Cursor(max(from, 1))
	defer cursor.Close()
	job := pace.On(r.cfg.logDir()).NewJob()
	job.KeepsUp = true // the cursor must reach the end of a growing log
	_, err = replayer.Run(cursor, state.Filter{
		Record: func(record segment.Record) (bool, error) {
			if r.cfg.stopping() {
				return false, ErrStopped
			}
			job.End(int64(len(record)))
			kind := record.Kind()
			return kind != segment.KindTopologySnapshot && kind != segment.KindHorizon, nil
		},
		Queue: func(id segment.QueueID, lsn segment.LSN) bool {
			return slices.ContainsFunc(wanted[id], func(l index.LostEntries) bool { return l.From <= lsn && lsn <= l.To })
		},
	})
	return err
}
