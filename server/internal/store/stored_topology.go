package store

import (
	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// storedTopology is what the index has of the topology: the parts of a whole view, and behind them a part for each checkpoint that has
// stored only changes. A start applies them in that order. The zero value has nothing.
type storedTopology struct {
	parts          uint64
	whole, changes int // bytes

	// current: the parts make the view that was taken last, which was of that generation. Else the next checkpoint stores all anew.
	current    bool
	generation state.Generation
}

const (
	// smallTopology is the size in bytes up to which a topology is always stored whole: that takes a few milliseconds.
	smallTopology = 1 << 20
	// changesShare: changes add at most a quarter to what a start reads.
	changesShare = 4
)

// found notes a part that a start has found.
func (t *storedTopology) found(id uint64, payload []byte) {
	t.parts = max(t.parts, id+1)
	if _, changes := state.StoredEntries(payload); changes {
		t.changes += len(payload)
	} else {
		t.whole += len(payload)
	}
}

// update has a checkpoint store what the index lacks of a view. The other arguments are as [state.State.TakeView] returns them.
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
