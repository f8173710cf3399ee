package state

import (
	"slices"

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
	batch   *segment.Batch // nil = it is to be made
	making  bool           // somebody does; until then the batch is his
	entries []byte         // of what has changed since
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
)

// TopologySnapshot returns the records that a segment of the log begins with, so that older ones may go. The log calls it with
// its append lock held, under which they hold.
func (s *State) TopologySnapshot() []*segment.Batch {
	r := &s.Snapshot
	if r.batch == nil || r.making {
		*r = Snapshot{batch: new(segment.Batch)}
		v := s.viewLocked()
		v.appendTo(r.batch, s.cfg.Now())
	}
	return []*segment.Batch{r.batch, r.changes(s.cfg.Now())}
}

func (v *view) appendTo(batch *segment.Batch, now int64) {
	v.Payloads(func(payload []byte) {
		batch.Reserve(len(payload))
		batch.Append(segment.KindTopologySnapshot, 0, 0, now, payload)
	})
}

// SnapshotIsLong reports whether TopologySnapshot would take long. The append lock is held.
func (s *State) SnapshotIsLong() bool {
	if r := &s.Snapshot; r.batch != nil && !r.making {
		return r.batch.Len() > longSnapshot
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
	batch, v := new(segment.Batch), view{}
	kept := false
	s.cfg.Pause(func(segment.LSN) {
		if kept = r.batch != nil && !r.making; kept {
			batch = r.batch
			return
		}
		v = s.viewLocked()
		*r = Snapshot{batch: batch, making: true}
	})
	if !kept {
		v.appendTo(batch, s.cfg.Now())
		s.cfg.Pause(func(segment.LSN) {
			if r.batch == batch {
				r.making = false
			}
		})
	}
	return batch, func() (*segment.Batch, bool) {
		if r.batch != batch {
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

// Change says that the topology has changed by a record of the log.
func (r *Snapshot) Change(c *Change, lsn segment.LSN) {
	if c.Op == PurgeQueue {
		return
	}
	told := *c
	told.By, told.Removal = access.Author{}, nil // its own record tells these
	if told.Op == RestoreQueue {
		told.Restore = &Restore{At: lsn}
	}
	if told.Queue.ID == 0 && (told.Op == DeclareQueue || told.Op == declareHolding) {
		told.Queue.ID = segment.QueueID(lsn) // there its own number tells it
	}
	r.entry(told.AppendTo)
}

// Access says that users or virtual hosts have changed by a record of the log.
func (r *Snapshot) Access(c access.Change) {
	r.entry(func(dst []byte) []byte { return append(dst, access.Encode(c).Raw()...) })
}

func (r *Snapshot) entry(encode func(dst []byte) []byte) {
	if r.batch == nil {
		return
	}
	r.entries = appendEntry(r.entries, encode)
	r.changed()
}

// Horizon says that the log holds a queue's horizon.
func (r *Snapshot) Horizon(vhost uint32, id segment.QueueID, at segment.LSN) {
	if r.batch == nil {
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
	if r.batch == nil {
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
	if !r.making {
		most = min(max(least, r.batch.Len()/4), most)
	}
	if len(r.entries)+horizon*len(r.moved) > most {
		*r = Snapshot{}
	}
}
