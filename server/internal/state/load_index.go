package state

import (
	"bytes"
	"cmp"
	"errors"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/internal/schema"
)

// storedEntry is an entry of the topology in the index. The numerous kinds, queues and bindings, are decoded ahead.
type storedEntry struct {
	change  Change // set if decoded is
	raw     []byte // set otherwise
	decoded bool
}

const (
	storedBatch   = 1024 // entries that are handed over at once
	storedBatches = 4    // batches in use
)

// LoadIndex applies the topology of the index's last checkpoint. Meanwhile another goroutine reads and decodes it, and calls found with
// each stored object.
func (r *Replayer) LoadIndex(found func(key index.ObjectKey, value []byte)) (err error) {
	full, free := make(chan []storedEntry, storedBatches), make(chan []storedEntry, storedBatches)
	for range storedBatches {
		free <- nil
	}
	var readErr error
	go func() {
		defer close(full)
		readErr = readStored(r.state.Index, found, free, full)
	}()
	r.loaded = r.state.Index.LoadEmptyQueues()
	for batch := range full {
		if err != nil {
			continue // until the reader has stopped
		}
		if err = r.applyStored(batch); err != nil {
			close(free)
		} else {
			free <- batch[:0]
		}
	}
	// A checkpoint without virtual hosts is a topology too. A snapshot on top of it would bring back what was deleted in between.
	r.loaded, r.hasTopology = nil, r.state.Index.Mark() > 0
	return cmp.Or(err, readErr)
}

var errLoadFailed = errors.New("the stored topology cannot be applied")

// readStored fills the batches from free with the entries of the stored topology, and sends them to full. It stops if free is closed.
func readStored(store *index.Store, found func(index.ObjectKey, []byte), free <-chan []storedEntry, full chan<- []storedEntry) error {
	decoder := recordDecoder{tables: make(map[string]any)}
	batch := <-free
	defer func() { full <- batch }()
	return store.Objects(func(key index.ObjectKey, value []byte) error {
		found(key, value)
		entries, _ := StoredEntries(value)
		return EachChange(entries, func(entry []byte) error {
			t, op, err := decoder.decode(entry)
			if err != nil {
				return err
			}
			var e storedEntry
			if e.decoded = op == schema.DeclareQueue || op == schema.Bind; !e.decoded {
				e.raw = bytes.Clone(entry)
			} else if e.change, err = DecodeChange(t); err != nil {
				return err
			}
			if batch = append(batch, e); len(batch) < storedBatch {
				return nil
			}
			full <- batch
			var open bool
			if batch, open = <-free; !open {
				return errLoadFailed
			}
			return nil
		})
	})
}

func (r *Replayer) applyStored(batch []storedEntry) (err error) {
	for i := 0; i < len(batch) && err == nil; i++ {
		if e := &batch[i]; e.decoded {
			r.Entries++
			err = r.applyToHost(&e.change, 0, 0)
		} else {
			err = r.applyEntry(e.raw, 0, 0)
		}
	}
	return err
}
