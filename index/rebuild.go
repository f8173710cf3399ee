package index

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"syscall"

	"github.com/cockroachdb/pebble/v2"

	"github.com/millrace-mq/millrace/internal/sys/platform"
	"github.com/millrace-mq/millrace/segment"
)

// errDamaged detaches the disk of a database that is damaged.
var errDamaged = errors.New("index: view is damaged")

// Rebuild replaces a damaged view by a new one while its queues are served.
//
//  1. Store.Rebuild sets the damaged folder aside, from where it is still read, and begins a new one.
//  2. Queue notes the stored chunks of a queue, and Copy copies them.
//  3. Commit replaces the old view by the new one, and returns the entries that could not be read.
//  4. The caller finds these in the log, passes them to Queue.Restore, and calls Store.MarkRebuilt.
//  5. The next checkpoint writes the rest, and the format. Until then the new folder counts as damaged, too.
//
// One goroutine uses it. Checkpoints and copies wait until it is committed or abandoned.
type Rebuild struct {
	store   *Store
	next    *Store // only its database and disk are set
	pending []storedChunk
	lost    []LostEntries
}

// storedChunk is a chunk of which some parts are only on disk.
type storedChunk struct {
	id      levelID
	image   chunkImage // without entries
	bitmaps bool       // they are stored, too
}

// LostEntries names a range of entries that could not be read from the damaged view.
type LostEntries struct {
	Queue    segment.QueueID
	Level    byte
	From, To segment.LSN // no other entries of the level lie in between
	Live     int         // how many of them were not settled

	chunk uint64
}

// Rebuild begins a new view in place of a damaged one. aside is the new path of the damaged folder. After an error it may be called
// again; until it succeeds the old view is read as before.
func (s *Store) Rebuild(aside string) (*Rebuild, error) {
	s.commit.Lock()
	next, err := s.beginRebuildLocked(aside)
	if err != nil {
		s.commit.Unlock()
		return nil, fmt.Errorf("index: rebuild in %s: %w", s.cfg.Dir, err)
	}
	return &Rebuild{store: s, next: next}, nil
}

func (s *Store) beginRebuildLocked(aside string) (next *Store, err error) {
	if s.open.closed {
		return nil, ErrClosed
	}
	s.disk.detach(errDamaged)
	if !s.disk.isAside() {
		if err := s.disk.move(aside); err != nil {
			return nil, err
		}
		s.folderMissing = true
	}
	if s.folderMissing {
		err = s.makeFolderLocked()
	} else {
		err = s.clear() // of what a rebuild that has failed made
	}
	if err != nil {
		return nil, err
	}
	next = &Store{disk: newDisk(s.cfg.FS, s.cfg.Dir, s.reserve)}
	if next.db, _, err = openPebble(s.cfg, next.disk); err != nil {
		return nil, err
	}
	// With a mark but no format, Open takes the folder for a damaged view, and not for a foreign database.
	key := []byte{prefixMark}
	value := sealValue(key, binary.AppendUvarint(beginValue(nil), s.mark.Load()))
	if err := next.disk.guard("begin rebuild", func() error { return pebbleOf(next).Set(key, value, pebble.Sync) }); err != nil {
		s.closeReplaced(next.db, next.disk)
		return nil, err
	}
	return next, nil
}

// makeFolderLocked creates and locks a new folder in place of the one moved aside, and moves the reserve into it.
func (s *Store) makeFolderLocked() error {
	aside := s.disk.place(s.cfg.Dir)
	if s.lock != nil { // a path has only one lock
		err := s.lock.Close()
		if s.lock = nil; err != nil {
			return err
		}
	}
	lock, err := lockFolder(s.cfg)
	for platform.IsDiskFull(err) && s.reserve.dropFrom(aside) {
		lock, err = lockFolder(s.cfg)
	}
	if err != nil {
		return err
	}
	s.lock, s.folderMissing = lock, false
	s.reserve.moveFrom(aside)
	return nil
}

// Queue notes the chunks of a queue that are only on disk, for Copy. It is called under the lock of the queue's owner. The next
// checkpoint writes the chunks that are in memory.
func (r *Rebuild) Queue(q *Queue) {
	q.dirty = true
	for _, c := range q.chunks {
		if c.loaded() {
			c.savedN, c.bitsDirty = 0, true
			continue
		}
		if c.page != nil {
			c.bitsDirty = true
		}
		r.pending = append(r.pending, storedChunk{
			id: q.levelID(), bitmaps: c.hasBitmaps && c.page == nil,
			image: chunkImage{
				number: c.number, base: c.base, last: c.last, lowest: c.lowest, liveBytes: c.liveBytes, bundled: c.bundled,
				leastDeadline: c.leastDeadline, n: c.n, live: c.live, transient: c.transient, hasBitmaps: c.hasBitmaps,
			},
		})
	}
}

// Pending is how many chunks wait for Copy.
func (r *Rebuild) Pending() int { return len(r.pending) }

// Copy copies the noted chunks. It is called without locks.
func (r *Rebuild) Copy() error {
	const atOnce = 1 << 20 // bytes of a batch
	for len(r.pending) > 0 {
		batch := pebbleOf(r.next).NewBatch()
		for len(r.pending) > 0 && batch.Len() < atOnce {
			if err := r.copyChunk(batch, &r.pending[0]); err != nil {
				return errors.Join(err, batch.Close())
			}
			r.pending = r.pending[1:]
		}
		err := r.next.disk.guard("copy", func() error { return batch.Commit(pebble.NoSync) })
		if err = errors.Join(err, batch.Close(), r.next.disk.failure()); err != nil {
			return err
		}
	}
	return nil
}

func (r *Rebuild) copyChunk(batch batchWriter, c *storedChunk) error {
	kinds := []keyKind{kindEntries, kindBitmaps}
	if !c.bitmaps {
		kinds = kinds[:1]
	}
	var keys, values [][]byte
	for _, kind := range kinds {
		key := appendChunkKey(nil, c.id, kind, c.image.number)
		value, err := r.store.value(key)
		if isExhausted(err) {
			return err
		}
		if err != nil {
			r.lost = append(r.lost, LostEntries{c.id.queue, c.id.level, c.image.base, c.image.last, int(c.image.live), c.image.number})
			return nil
		}
		keys, values = append(keys, key), append(values, value)
	}
	key := appendChunkKey(nil, c.id, kindDirectory, c.image.number)
	keys, values = append(keys, key), append(values, sealValue(key, appendDirectory(beginValue(nil), &c.image)))
	var faults []error
	for i := range keys {
		faults = append(faults, batch.Set(keys[i], values[i], nil))
	}
	return errors.Join(faults...)
}

// value returns a copy of a sound value as it is stored.
func (s *Store) value(key []byte) (value []byte, err error) {
	s.open.RLock()
	defer s.open.RUnlock()
	got, closer, err := pebbleOf(s).Get(key)
	if err != nil {
		return nil, err
	}
	defer closer.Close()
	if _, err := openValue(key, got); err != nil {
		return nil, err
	}
	return bytes.Clone(got), nil
}

// isExhausted reports whether err means that descriptors or memory have run out, and not that the disk is bad.
func isExhausted(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE) || errors.Is(err, syscall.ENOMEM)
}

// Commit replaces the old view by the new one, and returns the entries that could not be read.
func (r *Rebuild) Commit() ([]LostEntries, error) {
	s := r.store
	defer s.commit.Unlock()
	err := r.copySamples()
	if err == nil {
		err = r.next.disk.guard("rebuild", func() error { return pebbleOf(r.next).LogData(nil, pebble.Sync) })
	}
	if err = errors.Join(err, r.next.disk.failure()); err != nil {
		s.closeReplaced(r.next.db, r.next.disk)
		return nil, fmt.Errorf("index: rebuild in %s: %w", s.cfg.Dir, err)
	}
	s.open.Lock()
	old, oldDisk := s.db, s.disk
	s.db, s.disk = r.next.db, r.next.disk
	s.open.Unlock()
	s.formatMissing = true
	s.closeReplaced(old, oldDisk)
	return r.lost, nil
}

// Abandon cancels a rebuild. The old view stays in use.
func (r *Rebuild) Abandon() {
	r.store.closeReplaced(r.next.db, r.next.disk)
	r.store.commit.Unlock()
}

// MarkRebuilt is called when the rebuilt view is complete. Queues that had found damage may read it again (Queue.Retry).
func (s *Store) MarkRebuilt() {
	s.rebuilds.Add(1)
	s.readFailed.Store(true)
}

// Damage returns damage that Pebble has found by itself, or nil. It matches ErrCorrupt.
func (s *Store) Damage() error {
	s.open.RLock()
	defer s.open.RUnlock()
	if damage := s.disk.damage.Load(); damage != nil {
		return *damage
	}
	return nil
}
