package broker

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/amqp"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/server/internal/store"
)

// The order of recovery:
//
//  1. the index is opened; what cannot be read is set aside, the log has it all;
//  2. the log is opened, which finds its end;
//  3. the topology as of the checkpoint is read, the queues find their entries in the index;
//  4. the log is replayed from behind the checkpoint;
//  5. what does not survive a restart is dropped, what was in flight is ready again;
//  6. the log starts a new segment, with a topology snapshot, and takes appends;
//  7. that the broker has started is appended, and the drops of step 5 that later records must know about.

func (b *Broker) openIndex() error {
	cfg := index.Config{Dir: filepath.Join(b.cfg.Data, "index"), Logger: b.logger, FS: b.cfg.IndexFS, Reserve: true}
	if err := b.takeAside(cfg.Dir); err != nil {
		return err
	}
	if err := b.takeCondemned(cfg.Dir); err != nil {
		return err
	}
	ix, err := index.Open(cfg)
	if errors.Is(err, index.ErrCorrupt) {
		b.logger.Warn("the index cannot be used and is made anew from the log", "why", err)
		if err := store.SetAside(cfg.Dir, err); err != nil {
			return err
		}
		b.recovery.Rebuilt = true
		ix, err = index.Open(cfg)
	}
	b.Index = ix
	return err
}

// takeCondemned sets an index aside that was found to be damaged while the last broker ran.
func (b *Broker) takeCondemned(dir string) error {
	why, err := os.ReadFile(index.RebuildMarker(dir))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	b.logger.Warn("the index was found to be damaged and is made anew from the log", "why", strings.TrimSpace(string(why)))
	if err := store.SetAside(dir, index.ErrCorrupt); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	b.recovery.Rebuilt = true
	return os.Remove(index.RebuildMarker(dir))
}

// resetIndex sets the index aside and begins an empty one.
func (b *Broker) resetIndex(why error) error {
	b.logger.Warn("the index cannot be used and is made anew from the log", "why", why)
	if err := b.Index.Close(); err != nil {
		b.logger.Warn("index not closed cleanly", "error", err)
	}
	b.Index = nil
	if err := store.SetAside(filepath.Join(b.cfg.Data, "index"), why); err != nil {
		return err
	}
	b.recovery.Rebuilt = true
	return b.openIndex()
}

func (b *Broker) recover() error {
	b.Replaying = true
	defer func() { b.Replaying = false }()
	if err := b.fits(); err != nil {
		return err
	}
	if b.IndexTooOld() {
		if err := b.resetIndex(store.ErrIndexTooOld); err != nil {
			return err
		}
	}
	err := b.recoverFrom(b.Index.Mark() + 1)
	if b.Index.Mark() == 0 || !errors.Is(err, index.ErrCorrupt) {
		b.recovery.Rebuilt = b.recovery.Rebuilt || b.Index.Mark() == 0 && b.Log.Last() > 0
		return err
	}
	// The log has it all.
	b.Forget()
	if err := b.resetIndex(err); err != nil {
		return err
	}
	return b.recoverFrom(1)
}

// fits checks that the view belongs to this log. A view is stored only when the log is synced beyond it,
// so one that knows more than the log is proof that records are missing: going on would make that loss
// final without anybody having noticed.
func (b *Broker) fits() error {
	mark, first, last := b.Index.Mark(), b.Log.First(), b.Log.Last()
	if mark > last || mark > 0 && first > mark+1 {
		holds := fmt.Sprintf("holds records %d to %d", first, last)
		if last < first {
			holds = "holds no record"
		}
		return fmt.Errorf("%s %s, but its index was made from records up to %d: files of the log are missing "+
			"or damaged%s (see 'millrace log verify'); put them back, or remove %s to go on with what the log holds",
			filepath.Join(b.cfg.Data, "log"), holds, mark, unreadable(b.recovery.Log.Unreadable), filepath.Join(b.cfg.Data, "index"))
	}
	return nil
}

func unreadable(files []string) string {
	if len(files) == 0 {
		return ""
	}
	return ", " + strings.Join(files, " and ") + " cannot be read"
}

func (b *Broker) recoverFrom(from segment.LSN) error {
	b.recovery.Replayed, b.Replayed, b.Entries = 0, nil, 0
	if err := b.loadTopology(); err != nil {
		return err
	}
	loaded := b.Entries
	if err := b.replay(from); err != nil {
		return err
	}
	if err := b.Control.Apply(b.Replayed...); err != nil {
		return err
	}
	b.Replayed = nil
	for vh := range b.hosts {
		for _, q := range vh.Queues.ByID {
			if err := q.Recovered(); err != nil {
				return fmt.Errorf("queue %q: %w", q.Name, err)
			}
		}
	}
	if loaded > 0 && b.Entries == loaded {
		b.Checkpoints.TopologyIsStored()
	}
	return nil
}

// loadTopology reads the topology as of the checkpoint.
func (b *Broker) loadTopology() error {
	b.Loaded, b.Deleted = b.Index.LoadEmptyQueues(), make(map[segment.QueueID]struct{})
	defer func() { b.Loaded, b.Deleted = nil, nil }()
	return b.Index.Objects(func(key index.ObjectKey, value []byte) error {
		b.Checkpoints.Found(key, value)
		entries, _ := state.StoredEntries(value)
		return state.EachChange(entries, func(entry []byte) error { return b.ApplyEntry(entry, 0, 0) })
	})
}

// replay applies the log's records from one on. Applying is idempotent: the view may be ahead of the
// mark that its checkpoint has.
func (b *Broker) replay(from segment.LSN) error {
	cursor := b.Log.Cursor(from)
	defer cursor.Close()
	b.WithoutQueue, b.Deleted, b.SnapshotLSN = 0, make(map[segment.QueueID]struct{}), 0
	defer func() { b.Deleted = nil }()
	// Without a view the newest topology snapshot tells what there is, and the messages from the log's beginning on find their
	// queues; what happened to the topology before is of no use to anybody. Where the log has no such topology snapshot it tells the
	// whole story. Other topology snapshots repeat what is known, except for the horizons that a recovery took over from its
	// index: no record of their own says those.
	stated, err := segment.LSN(0), error(nil)
	if len(b.Hosts()) == 0 {
		if stated, err = b.LoadTopologySnapshot(b.State); err != nil {
			return err
		}
	}
	first := stated == 0 && len(b.Hosts()) == 0
	headless := first && b.headless()
	unresolved, passed := 0, 0
	var queues []segment.QueueID
	var horizons []state.StatedHorizon
	one := func(r segment.Record) (err error) {
		if headless {
			if headless = r.Kind() != segment.KindTopologySnapshot; headless {
				passed++
				return b.refuseHeadless()
			}
		}
		if r.Kind() != segment.KindTopologySnapshot {
			horizons = state.TakeOver(horizons)
		}
		switch r.Kind() {
		case segment.KindTopologySnapshot:
			if first {
				return state.EachChange(r.Payload(), func(entry []byte) error { return b.ApplyEntry(entry, r.LSN(), r.Time()) })
			}
			horizons, err = b.RestatedHorizons(horizons, r)
			return err
		case segment.KindTopology:
			if r.LSN() < stated {
				return nil
			}
			err = b.Apply(r, nil)
		case segment.KindPublish:
			if queues, err = cursor.Queues(queues[:0]); err == nil {
				err = b.Apply(r, queues)
			} else if errors.Is(err, segment.ErrCorrupt) {
				b.logger.Error("message whose queues cannot be told", "record", r.LSN(), "error", err)
				unresolved++
				err = nil
			}
		default:
			err = b.Apply(r, nil)
		}
		first = false // more of the topology snapshot would have followed
		return err
	}
	for cursor.Next() {
		b.recovery.Replayed++
		lsn := cursor.LSN()
		if err := cursor.Use(one); err != nil {
			return fmt.Errorf("replay of record %d: %w", lsn, err)
		}
	}
	if err := cursor.Err(); err != nil {
		return err
	}
	if passed > 0 {
		b.logger.Warn("records skipped: no topology snapshot tells their queues", "records", passed)
	}
	return b.refuseHomeless(cursor.Skipped(), unresolved)
}

// headless reports whether the log's first file does not begin with a topology snapshot, as far as its header tells. The log
// never deletes the file that does, so somebody else has taken it away.
func (b *Broker) headless() bool {
	files := b.Log.Segments()
	return len(files) > 0 && files[0].Continues
}

// refuseHeadless stops a start that finds neither an index nor a topology snapshot to begin with; with Config.Repair what
// comes before the next topology snapshot is passed over.
func (b *Broker) refuseHeadless() error {
	if b.cfg.Repair {
		return nil
	}
	return fmt.Errorf("%s does not tell which queues there were, and neither the file of the log that does nor an index is there; "+
		"put one of them back, or start once with --repair to begin where a later file tells it", b.Log.Segments()[0].Path)
}

// refuseHomeless stops a start that would lose messages because the record is damaged that says which
// queue they belong to: once nothing refers to them, the log gives them up.
func (b *Broker) refuseHomeless(damaged, unresolved int) error {
	if damaged == 0 && unresolved == 0 || b.WithoutQueue+unresolved == 0 {
		return nil // a publish may follow the deletion of its queue, without anything being damaged
	}
	if b.cfg.Repair {
		b.logger.Warn("messages given up whose queues cannot be told", "messages", b.WithoutQueue+unresolved)
		return nil
	}
	return fmt.Errorf("%d messages belong to queues that damaged records of the log told of: see 'millrace log verify'; "+
		"put the files back from a copy, or start once with --repair to go on without these messages", b.WithoutQueue+unresolved)
}

// begin makes a recovered broker ready to serve, now that the log takes appends.
func (b *Broker) begin() error {
	if err := b.logStart(b.Now()); err != nil {
		return err
	}
	if !b.cfg.NoFirstStart {
		if err := b.FirstStart(); err != nil {
			return err
		}
	}
	for vh := range b.hosts {
		b.counted.enter(vh)
		if err := vh.Start(); err != nil {
			return err
		}
		vh.Count()
		if err := vh.recoverClientState(); err != nil {
			return err
		}
		vh.rouse(b.Now())
		b.recovery.VHosts++
		for range vh.Topology.Router.Exchanges() {
			b.recovery.Exchanges++
		}
		b.recovery.Queues += len(vh.Queues.ByID) - len(vh.Topology.Holding)
		for _, q := range vh.Queues.ByID {
			if q.Rules().Holds != queue.ForClientState {
				b.recovery.Messages += q.Ready()
			}
		}
	}
	return nil
}

// recoverClientState finds out what is kept for clients.
func (vh *VHost) recoverClientState() error {
	view := vh.broker.NewView()
	defer view.Release()
	return vh.RecoverClientState(view.Read)
}

// rouse sets the clocks of the queues after a recovery: what expired meanwhile goes, and nobody was
// unused while the broker was down (TTL-06). Their rules are those of the policies at the end of the log,
// for each of them was applied in its turn.
func (vh *VHost) rouse(now int64) {
	vh.Queues.Lock()
	defer vh.unlockStateAt(now)
	for _, q := range vh.Queues.ByID {
		q.SetRules(q.Rules(), now)
	}
}

// logStart tells the log that a broker has started: what does not survive a restart is gone.
func (b *Broker) logStart(now int64) error {
	var batch segment.Batch
	batch.Vital = true
	batch.Append(segment.KindStart, 0, 0, now, amqp.Table{
		"op": state.BrokerStart, "version": b.cfg.Version, "clean": b.recovery.Log.Clean,
	}.Raw())
	return b.Log.Append(&batch, func(segment.LSN) {})
}
