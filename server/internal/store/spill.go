package store

import (
	"cmp"

	"github.com/millrace-mq/millrace/index"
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
	if err := s.IndexFolder.markSpilled(); err != nil {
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
