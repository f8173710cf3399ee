package store

import (
	"cmp"
	"errors"
	"os"
	"path/filepath"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/wal"
)

// A long replay spills its entries to the index, so that they can leave memory. A spill is no checkpoint: it has no topology, and its
// records may be unsynced or, in a cluster, uncommitted. So the index is marked as unusable from the first spill until the next
// checkpoint. A start that finds the marker returns to the checkpoint that the replay began with, of which it has kept hard links.

const (
	spillMarker = "a replay of the log is unfinished\n" // the contents of [index.RebuildMarker]
	// beforeSpill is inside the index's folder, so it cannot outlive an index that is deleted or replaced.
	beforeSpill = "before-replay"

	// A spill seals each queue's open chunk. Without this many bytes per queue, the chunks' directory would outgrow their entries.
	spillBytesPerQueue = 2 << 10
	// Measuring visits every queue. It is due when the budget could be used up at this many bytes per entry.
	spillBytesPerEntry = 64
)

// spiller bounds the memory of the entries that a replay adds.
type spiller struct {
	store     *Store
	off       bool
	measureAt int
	resident  int64 // the bytes that the last spill could not free
}

// budget is the share of the memory limit that the log's write buffer has. That buffer is unused until the replay ends.
func (p *spiller) budget() int64 {
	queues := 0
	for _, h := range p.store.Hosts() {
		queues += len(h.Queues.ByID)
	}
	return max(cmp.Or(p.store.cfg.Log.WriteBuffer, wal.DefaultWriteBuffer), int64(queues)*spillBytesPerQueue)
}

// step is called between records, with the number of records and entries so far.
func (p *spiller) step(work int) {
	if p.off || work < p.measureAt {
		return
	}
	budget, first := p.budget(), p.measureAt == 0
	p.measureAt = work + int(budget/spillBytesPerEntry)
	if first || p.measure()-p.resident < budget {
		return
	}
	if err := p.spill(); err != nil { // a broker must start on a full disk, so that consumers can empty it
		p.store.cfg.Logger.Warn("the index cannot be written; the rest of the replay stays in memory", "error", err)
		p.off = true
	}
}

// levels needs no lock, because nothing else uses the state during a replay.
func (p *spiller) levels(visit func(*index.Queue)) {
	for _, h := range p.store.Hosts() {
		for _, q := range h.Queues.ByID {
			for level := range q.Levels() {
				visit(level)
			}
		}
	}
}

func (p *spiller) measure() (bytes int64) {
	p.levels(func(level *index.Queue) { bytes += level.Memory() })
	return bytes
}

func (p *spiller) spill() error {
	s := p.store
	if err := p.markSpilled(); err != nil {
		return err
	}
	ck := s.Index.Checkpoint()
	p.levels(ck.Queue)
	if err := ck.Commit(s.Index.Mark()); err != nil {
		return err
	}
	p.levels((*index.Queue).PageOut)
	p.resident = p.measure()
	return nil
}

func (c *Config) beforeSpillDir() string { return filepath.Join(c.indexDir(), beforeSpill) }

// markSpilled saves the last checkpoint, and then makes the marker durable.
func (p *spiller) markSpilled() error {
	s := p.store
	if !s.Checkpoints.spilled.Load() {
		if err := os.RemoveAll(s.cfg.beforeSpillDir()); err != nil {
			return err
		}
		if s.Index.Mark() > 0 {
			if _, err := s.Index.CopyTo(s.cfg.beforeSpillDir()); err != nil {
				return err
			}
		}
		if err := os.WriteFile(index.RebuildMarker(s.cfg.indexDir()), []byte(spillMarker), 0o640); err != nil {
			return errors.Join(err, s.removeRebuildMarker())
		}
		s.Checkpoints.spilled.Store(true)
	}
	return groupdir.Sync(s.cfg.Data)
}

// unmarkSpilled is called after each checkpoint, before the log loses records that the saved checkpoint would need.
func (c *Checkpointer) unmarkSpilled() error {
	s := c.store
	if !c.spilled.Load() {
		return nil
	}
	if !s.indexDamaged.Load() { // otherwise the marker is that of the damage
		if err := cmp.Or(s.removeRebuildMarker(), groupdir.Sync(s.cfg.Data)); err != nil {
			return err
		}
	}
	c.spilled.Store(false)
	return os.RemoveAll(s.cfg.beforeSpillDir())
}

// undoSpills replaces the index by its saved checkpoint, or by none. If it is interrupted, the next start rebuilds the index.
func (s *Store) undoSpills() error {
	s.cfg.Logger.Info("the last replay of the log was not stored; it begins again")
	dir, spilled := s.cfg.indexDir(), s.cfg.indexDir()+".unfinished"
	if err := os.RemoveAll(spilled); err != nil {
		return err
	}
	for _, move := range [][2]string{{dir, spilled}, {filepath.Join(spilled, beforeSpill), dir}} {
		if err := ignoreNotExist(os.Rename(move[0], move[1])); err != nil {
			return err
		}
	}
	if err := cmp.Or(groupdir.Sync(s.cfg.Data), os.RemoveAll(spilled)); err != nil {
		return err
	}
	return s.removeRebuildMarker()
}
