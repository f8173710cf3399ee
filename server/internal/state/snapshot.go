package state

import (
	"slices"
	"weak"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// Snapshot caches the topology snapshot that each log segment begins with: the topology when the snapshot was made, and the changes since,
// in log order. Beginning a segment then only copies bytes, and a large topology is encoded and hashed once.
//
// A long snapshot is built from a view without a lock, and the log writes it ahead: see [wal.SnapshotAhead]. Changes made meanwhile are
// added to the changes since.
//
// The append lock guards it. Every change to the topology, the users or a queue's horizon must be noted here under that lock.
type Snapshot struct {
	batch      weak.Pointer[segment.Batch] // nil if the snapshot must be built
	pinned     *segment.Batch              // keeps batch alive, unless it is huge
	size       int                         // bytes in batch; 0 while it is being built, when the builder owns it
	statesUsed bool                        // batch has the entry for Used, which the snapshot of an empty state lacks
	entries    []byte                      // the changes since
	moved      map[segment.QueueID]movedHorizon
	gapBytes   int // in moved
	streams    map[*queue.Queue]changedStream
	history    *History // the state's, if it changed

	// since holds entries and moved as records. It uses few, so that record counts stay a rough measure of space. Horizons come last,
	// because any other kind of record ends a snapshot: see Replayer.
	since segment.Batch
	stale bool // since must be rebuilt

	renewed bool // no name has ended since RenewSnapshot
}

type changedStream struct {
	vhost     uint32
	sequences uint64 // the batch has at least this version of them
}

type movedHorizon struct {
	vhost uint32
	at    segment.LSN
	gaps  segment.Gaps
}

const (
	longSnapshot  = 256 << 10 // bytes that may be built and written while appends wait
	longTopology  = 2000      // exchanges, queues and bindings that take about that many bytes
	maxSinceBytes = 1 << 20   // bytes of changes
	// A huge snapshot is needed again only after many segments, so the garbage collector may take it. Messages produce almost no garbage,
	// so it survives while segments fill quickly.
	hugeSnapshot = 4 << 20 // bytes
)

// TopologySnapshot returns the records that begin a log segment and make older topology records unnecessary. The log calls it with the
// append lock held, and the batches are valid only under that lock.
func (s *State) TopologySnapshot() []*segment.Batch {
	r := &s.Snapshot
	batch := r.kept()
	if batch == nil {
		batch = r.begin(s.Used)
		v := s.viewLocked()
		v.appendTo(batch, s.cfg.Now())
		r.made(batch)
	}
	return []*segment.Batch{batch, r.changes(s.Used, s.cfg.Now())}
}

// RenewSnapshot reports whether a name may have ended since its last call. If so it discards the cached snapshot, which would repeat the
// name and its deletion in every new segment.
func (s *State) RenewSnapshot() (discarded bool) {
	s.cfg.Pause(func(segment.LSN) {
		if discarded = !s.Snapshot.renewed; discarded {
			s.Snapshot = Snapshot{renewed: true}
		}
	})
	return discarded
}

// kept returns the batch, or nil if it is gone or incomplete.
func (r *Snapshot) kept() *segment.Batch {
	if r.size == 0 {
		return nil
	}
	return r.batch.Value()
}

// begin returns a new batch to be filled. Changes are noted from now on.
func (r *Snapshot) begin(used Used) *segment.Batch {
	batch := new(segment.Batch)
	*r = Snapshot{batch: weak.Make(batch), statesUsed: used != Used{}, renewed: r.renewed}
	return batch
}

// made marks a batch as complete, unless it was discarded meanwhile.
func (r *Snapshot) made(batch *segment.Batch) {
	if r.batch.Value() != batch {
		return
	}
	if r.size = batch.Len(); r.size <= hugeSnapshot {
		r.pinned = batch
	}
}

func (v *View) appendTo(batch *segment.Batch, now int64) {
	v.Payloads(func(payload []byte) {
		batch.Reserve(len(payload))
		batch.Append(segment.KindTopologySnapshot, 0, 0, now, payload)
	})
}

// SnapshotIsLong reports whether TopologySnapshot would take long. The append lock is held.
func (s *State) SnapshotIsLong() bool {
	if s.Snapshot.size != 0 { // the estimate visits every virtual host
		return s.Snapshot.size > longSnapshot
	}
	return s.EstimateSnapshot() > longSnapshot
}

// EstimateSnapshot returns roughly how many bytes a new snapshot would take. The topology must not change meanwhile.
func (s *State) EstimateSnapshot() int {
	n := 0
	for _, h := range s.Hosts() {
		n += RouterOf(h).Len()
	}
	return n*longSnapshot/longTopology + len(s.erased.load())
}

// SnapshotAhead returns the first batch of TopologySnapshot, building it if necessary, and a function that returns the changes since.
func (s *State) SnapshotAhead() (*segment.Batch, func() (*segment.Batch, bool)) {
	r := &s.Snapshot
	var batch *segment.Batch
	var v View
	kept := false
	s.cfg.Pause(func(segment.LSN) {
		batch = r.kept()
		if kept = batch != nil; !kept {
			batch, v = r.begin(s.Used), s.viewLocked()
		}
	})
	if !kept {
		v.appendTo(batch, s.cfg.Now())
		s.cfg.Pause(func(segment.LSN) { r.made(batch) })
	}
	return batch, func() (*segment.Batch, bool) {
		if r.batch.Value() != batch {
			return nil, false
		}
		return r.changes(s.Used, s.cfg.Now()), true
	}
}

// changes returns what has changed since the batch was made.
func (r *Snapshot) changes(used Used, now int64) *segment.Batch {
	if r.stale {
		r.stale = false
		r.since.Reset()
		entries := slices.Clip(r.entries)
		for q, s := range r.streams {
			entries = appendStreamEntry(entries, s.vhost, q, s.sequences)
		}
		if r.history != nil {
			entries = appendEntry(entries, r.history.appendTo)
		}
		if len(entries) > 0 {
			if !r.statesUsed {
				entries = appendEntry(entries, used.appendTo)
			}
			r.since.Append(segment.KindTopologySnapshot, 0, 0, now, entries)
		}
		for id, h := range r.moved {
			r.since.AppendHorizonWithGaps(now, h.vhost, id, h.at, h.gaps)
		}
	}
	return &r.since
}

// asEntry returns the change as snapshots and checkpoints repeat it.
func (c *Change) asEntry(lsn segment.LSN) Change {
	entry := *c
	entry.By, entry.Declarer, entry.Removal, entry.Undone = access.Author{}, access.Identity{}, nil, false // only the original record has these
	entry.Definition, entry.Routine, entry.Bounded, entry.Command = nil, false, false, 0
	if entry.Op == schema.RestoreQueue {
		entry.Restore = &Restore{At: lsn, Predecessors: c.Restore.Predecessors, Renewal: c.Restore.Renewal}
	}
	if entry.Queue.ID == 0 && (entry.Op == schema.DeclareQueue || entry.Op == schema.DeclareHolding) {
		entry.Queue.ID = segment.QueueID(lsn) // implicit in the original record
	}
	return entry
}

// Access notes a logged change to users or virtual hosts.
func (r *Snapshot) Access(c access.Change) {
	r.entry(func(dst []byte) []byte { return append(dst, access.Encode(c).Raw()...) })
}

func (r *Snapshot) entry(encode func(dst []byte) []byte) {
	r.renewed = false
	if r.batch.Value() == nil {
		return
	}
	r.entries = appendEntry(r.entries, encode)
	r.changed()
}

// Horizon notes a logged delivery horizon.
func (r *Snapshot) Horizon(vhost uint32, id segment.QueueID, at segment.LSN, gaps segment.Gaps) {
	if r.batch.Value() == nil {
		return
	}
	if r.moved == nil {
		r.moved = make(map[segment.QueueID]movedHorizon)
	}
	r.gapBytes += len(gaps) - len(r.moved[id].gaps)
	r.moved[id] = movedHorizon{vhost, at, gaps}
	r.changed()
}

// stream notes a logged change to a stream, before it is applied.
func (r *Snapshot) stream(vhost uint32, q *queue.Queue) {
	r.renewed = false
	if r.batch.Value() == nil {
		return
	}
	if r.streams == nil {
		r.streams = make(map[*queue.Queue]changedStream)
	}
	if _, noted := r.streams[q]; !noted {
		r.streams[q] = changedStream{vhost, q.AsStream().State().Sequences.Version()}
	}
	r.changed()
}

// changed discards the snapshot once the changes make it much longer than necessary. The next segment builds a new one.
func (r *Snapshot) changed() {
	const least = 4 << 10 // bytes
	const horizon = 48
	r.stale = true
	most := maxSinceBytes
	if r.size > 0 {
		most = min(max(least, r.size/4), most)
	}
	if len(r.entries)+horizon*len(r.moved)+r.gapBytes > most {
		*r = Snapshot{renewed: r.renewed}
	}
}
