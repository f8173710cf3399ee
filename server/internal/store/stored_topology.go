package store

import (
	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// storedTopology tracks the topology in the index: the parts of a full view, followed by one part for each checkpoint that stored only
// changes. Recovery applies them in that order. The zero value is empty.
type storedTopology struct {
	parts          uint64
	whole, changes int // bytes

	// current is true if the parts add up to the last view taken, which had this generation. Otherwise the next checkpoint stores
	// everything.
	current    bool
	generation state.Generation
}

const (
	// A topology of up to smallTopology bytes is always stored in full, which takes under a millisecond.
	smallTopology = 64 << 10
	// Stored changes may add at most 1/changesShare to what recovery reads.
	changesShare = 4
)

// found notes a part that recovery read.
func (t *storedTopology) found(id uint64, payload []byte) {
	t.parts = max(t.parts, id+1)
	if _, changes := state.StoredEntries(payload); changes {
		t.changes += len(payload)
	} else {
		t.whole += len(payload)
	}
}

// update adds to a checkpoint whatever the index lacks of a view. The other arguments come from [state.State.TakeView].
func (t *storedTopology) update(ck *index.Checkpoint, v *state.View, since []byte, complete bool) {
	complete = complete && t.current && v.Generation == t.generation
	t.current, t.generation = true, v.Generation
	switch {
	case complete && since == nil:
	case complete && t.whole > smallTopology && t.changes+len(since) <= t.whole/changesShare:
		t.put(ck, since)
		t.changes += len(since)
	default:
		t.storeWhole(ck, v)
	}
}

func (t *storedTopology) storeWhole(ck *index.Checkpoint, v *state.View) {
	before := t.parts
	t.parts, t.whole, t.changes = 0, 0, 0
	v.Payloads(func(payload []byte) {
		t.put(ck, payload)
		t.whole += len(payload)
	})
	for id := t.parts; id < before; id++ {
		ck.DeleteObject(index.ObjectKey{Kind: snapshotObject, ID: id})
	}
}

func (t *storedTopology) put(ck *index.Checkpoint, payload []byte) {
	ck.PutObject(index.ObjectKey{Kind: snapshotObject, ID: t.parts}, payload)
	t.parts++
}
