package state

import (
	"slices"
	"weak"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// Snapshot is the topology snapshot as the segments of the log begin with it, kept from segment to segment: what the
// topology was when it was made, and what has changed since, in the log's order. So a segment's start costs the
// copying of the bytes, and a topology of many queues is encoded and hashed once, not once for each segment.
//
// A long one is made without a lock, of a view, and the log writes it ahead; see [wal.SnapshotAhead]. What changes meanwhile is
// noted as having changed since.
//
// It is guarded by the append lock. Whoever changes the topology, users, or a queue's horizon says so here, under
// that lock.
type Snapshot struct {
	batch   weak.Pointer[segment.Batch] // to nothing = it is to be made
	pinned  *segment.Batch              // the same, unless it is huge
	size    int                         // of the batch, in bytes; 0 while somebody makes it, whose it is until then
	entries []byte                      // of what has changed since
	moved   map[segment.QueueID]movedHorizon
	streams map[*queue.Queue]uint32 // those of which something has changed, with their virtual hosts

	// since is entries and moved as records, few so that numbers of records say something about the space that they
	// take. Horizons stand behind, for nothing but a topology snapshot may stand in its midst: see replay.
	since segment.Batch
	stale bool // the field since must be made anew
}

type movedHorizon struct {
	vhost uint32
	at    segment.LSN
}

const (
	longSnapshot = 256 << 10 // bytes: so much is made and written while appends wait
	longTopology = 2000      // exchanges, queues and bindings that make about so many bytes
	mostSince    = 1 << 20   // bytes that have changed since
	// A huge snapshot is needed again only after many segments, and is left to the garbage collector meanwhile. Messages make next to no
	// garbage, so it lasts while segments follow fast.
	hugeSnapshot = 4 << 20 // bytes
)

// TopologySnapshot returns the records that a segment of the log begins with, so that older ones may go. The log calls it with
// its append lock held, under which they hold.
func (s *State) TopologySnapshot() []*segment.Batch {
	r := &s.Snapshot
	batch := r.kept()
	if batch == nil {
		batch = r.begin()
		v := s.viewLocked()
		v.appendTo(batch, s.cfg.Now())
		r.made(batch)
	}
	return []*segment.Batch{batch, r.changes(s.cfg.Now())}
}

// kept returns the batch, nil unless it is there and complete.
func (r *Snapshot) kept() *segment.Batch {
	if r.size == 0 {
		return nil
	}
	return r.batch.Value()
}

// begin returns a new batch to be filled. Changes are noted from now on.
func (r *Snapshot) begin() *segment.Batch {
	batch := new(segment.Batch)
	*r = Snapshot{batch: weak.Make(batch)}
	return batch
}

// made says that a batch is complete. It may have been given up meanwhile.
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
	if size := s.Snapshot.size; size > 0 {
		return size > longSnapshot
	}
	n := 0
	for _, h := range s.Hosts() {
		n += h.Topology.Router.Len()
	}
	return n > longTopology
}

// SnapshotAhead makes what TopologySnapshot returns first, unless there is one still, and returns the way to what has changed since.
func (s *State) SnapshotAhead() (*segment.Batch, func() (*segment.Batch, bool)) {
	r := &s.Snapshot
	var batch *segment.Batch
	var v View
	kept := false
	s.cfg.Pause(func(segment.LSN) {
		batch = r.kept()
		if kept = batch != nil; !kept {
			batch, v = r.begin(), s.viewLocked()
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
		return r.changes(s.cfg.Now()), true
	}
}

// changes returns what has changed since the batch was made.
func (r *Snapshot) changes(now int64) *segment.Batch {
	if r.stale {
		r.stale = false
		r.since.Reset()
		entries := slices.Clip(r.entries)
		for q, vhost := range r.streams {
			entries = appendStreamEntry(entries, vhost, q)
		}
		if len(entries) > 0 {
			r.since.Append(segment.KindTopologySnapshot, 0, 0, now, entries)
		}
		for id, h := range r.moved {
			r.since.AppendHorizon(now, h.vhost, id, h.at)
		}
	}
	return &r.since
}

// asEntry is a change as it is repeated away from its record.
func (c *Change) asEntry(lsn segment.LSN) Change {
	told := *c
	told.By, told.Removal = access.Author{}, nil // its own record tells these
	if told.Op == schema.RestoreQueue {
		told.Restore = &Restore{At: lsn}
	}
	if told.Queue.ID == 0 && (told.Op == schema.DeclareQueue || told.Op == schema.DeclareHolding) {
		told.Queue.ID = segment.QueueID(lsn) // there its own number tells it
	}
	return told
}

// Access says that users or virtual hosts have changed by a record of the log.
func (r *Snapshot) Access(c access.Change) {
	r.entry(func(dst []byte) []byte { return append(dst, access.Encode(c).Raw()...) })
}

func (r *Snapshot) entry(encode func(dst []byte) []byte) {
	if r.batch.Value() == nil {
		return
	}
	r.entries = appendEntry(r.entries, encode)
	r.changed()
}

// Horizon says that the log holds a queue's horizon.
func (r *Snapshot) Horizon(vhost uint32, id segment.QueueID, at segment.LSN) {
	if r.batch.Value() == nil {
		return
	}
	if r.moved == nil {
		r.moved = make(map[segment.QueueID]movedHorizon)
	}
	r.moved[id] = movedHorizon{vhost, at}
	r.changed()
}

// stream says that the log holds a change of a stream.
func (r *Snapshot) stream(vhost uint32, q *queue.Queue) {
	if r.batch.Value() == nil {
		return
	}
	if r.streams == nil {
		r.streams = make(map[*queue.Queue]uint32)
	}
	r.streams[q] = vhost
	r.changed()
}

// changed gives all up, to be made anew for the next segment, when what has changed would make it much longer than
// it needs to be.
func (r *Snapshot) changed() {
	const least = 4 << 10 // bytes
	const horizon = 48
	r.stale = true
	most := mostSince
	if r.size > 0 {
		most = min(max(least, r.size/4), most)
	}
	if len(r.entries)+horizon*len(r.moved) > most {
		*r = Snapshot{}
	}
}
