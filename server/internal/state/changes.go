package state

import (
	"bytes"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
)

// A checkpoint must store every topology change before its mark. [Host.ApplyCommitted] notes each one, so none can be missed.
//
// Short-lived clients declare, bind and delete queues constantly, and a checkpoint should not store 100,000 other queues again for that.
// These changes are therefore kept as entries, which recovery applies after a stored view.

// changes holds the changes since the last [State.TakeView]. Guarded by the append lock.
type changes struct {
	entries    []byte
	incomplete bool // there was a change of another kind, or there were too many
}

// maxChangeBytes is enough for some ten thousand queues and their bindings.
const maxChangeBytes = 4 << 20

// changesMark is the first entry of a payload of changes. Versions that know only full views reject its operation.
var changesMark = appendEntry(nil, func(dst []byte) []byte {
	return append(dst, amqp.Table{"op": "topology.changes", "vhost": uint32(0)}.Raw()...)
})

// note adds a change that [Change.asEntry] returned.
func (n *changes) note(c *Change) {
	usual := c.Op == schema.DeclareQueue || c.Op == schema.DeleteQueue || c.Op == schema.Bind || c.Op == schema.Unbind
	if !usual {
		*n = changes{incomplete: true}
	}
	n.add(c.AppendTo)
}

func (n *changes) add(encode func(dst []byte) []byte) {
	if n.incomplete || len(n.entries) > maxChangeBytes {
		*n = changes{incomplete: true}
		return
	}
	if n.entries == nil {
		n.entries = bytes.Clone(changesMark)
	}
	n.entries = appendEntry(n.entries, encode)
}

// TakeView is View for the checkpointer, its only caller. If complete is true, since holds all changes committed since the last call, or
// nil if there were none.
func (s *State) TakeView() (v View, mark segment.LSN, since []byte, complete bool) {
	s.cfg.Pause(func(last segment.LSN) {
		if s.history.unstored {
			s.history.unstored = false
			s.changes.add(s.history.appendTo)
		}
		v, mark, since, complete = s.viewLocked(), last, s.changes.entries, !s.changes.incomplete
		s.changes = changes{}
	})
	return v, mark, since, complete
}

// StoredEntries returns the entries of a stored payload, and whether they are changes rather than part of a full view.
func StoredEntries(payload []byte) (entries []byte, changes bool) {
	return bytes.CutPrefix(payload, changesMark)
}
