package state

import (
	"bytes"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/amqp"
)

// A checkpoint must store every change of the topology before its mark. [Host.Commit] notes each, so no operation can be forgotten.
//
// Clients that come and go declare, bind and delete queues all the time. Beside 100,000 others, a checkpoint should not store the whole
// topology again for that. So these changes are kept as entries, which can be applied behind those of a stored view.

// changes are those since the last [State.TakeView]. Guarded by the append lock.
type changes struct {
	entries []byte
	lacking bool // there was one of another kind, or there were too many
}

// mostChangeBytes is what some ten thousand queues and their bindings take.
const mostChangeBytes = 4 << 20

// changesMark is the entry that begins a payload of changes. Versions that know only whole views refuse its operation.
var changesMark = appendEntry(nil, func(dst []byte) []byte {
	return append(dst, amqp.Table{"op": "topology.changes", "vhost": uint32(0)}.Raw()...)
})

// note says that the topology has changed by a record of the log.
func (n *changes) note(c *Change) {
	usual := c.Op == schema.DeclareQueue || c.Op == schema.DeleteQueue || c.Op == schema.Bind || c.Op == schema.Unbind
	switch {
	case n.lacking:
	case !usual || len(n.entries) > mostChangeBytes:
		*n = changes{lacking: true}
	default:
		if n.entries == nil {
			n.entries = bytes.Clone(changesMark)
		}
		n.entries = appendEntry(n.entries, c.AppendTo)
	}
}

// TakeView is View for the one caller that stores views. If complete, since is a payload with all that was committed since the last
// call, nil for nothing.
func (s *State) TakeView() (v View, mark segment.LSN, since []byte, complete bool) {
	s.cfg.Pause(func(last segment.LSN) {
		v, mark, since, complete = s.viewLocked(), last, s.changes.entries, !s.changes.lacking
		s.changes = changes{}
	})
	return v, mark, since, complete
}

// StoredEntries returns the entries of a stored payload, and whether it is one of changes and not a part of a whole view.
func StoredEntries(payload []byte) (entries []byte, changes bool) {
	return bytes.CutPrefix(payload, changesMark)
}
