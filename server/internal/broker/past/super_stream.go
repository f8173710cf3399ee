package past

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// LostSuperStream is the deletion of a sharded super stream, as one shard has logged it.
type LostSuperStream struct {
	*access.Shared
	Time int64 // in ms
	// These records have deleted it from the shard's copy of the directory, and have deleted its exchange and the shard's partitions.
	Record, Exchange segment.LSN
	Streams          map[string]segment.LSN
}

// Matches reports whether the deletion has a record, or if that is 0, whether a name is that of the super stream or of a partition.
func (l *LostSuperStream) Matches(name string, record segment.LSN) bool {
	named := name == l.Name || slices.ContainsFunc(l.Partitions, func(p access.Partition) bool { return p.Stream == name })
	if record == 0 {
		return named
	}
	return (named || name == "") && (record == l.Record || record == l.Exchange ||
		slices.ContainsFunc(l.Partitions, func(p access.Partition) bool { return l.Streams[p.Stream] == record }))
}

// LostSuperStream returns the latest of the wanted deletions, or nil.
func (h History) LostSuperStream(wanted func(*LostSuperStream) bool) (*LostSuperStream, error) {
	from, err := h.lastAbsence(0)
	if err != nil {
		return nil, err
	}
	c := superStreamChronicle{history: h, wanted: wanted, existing: map[string]*LostSuperStream{}, partitions: map[string]*LostSuperStream{}}
	err = eachRecord(h, from, c.read)
	return c.found, err
}

// superStreamChronicle follows a host's super streams through the log. A shard deletes its parts of one before it copies the directory.
type superStreamChronicle struct {
	history              History
	wanted               func(*LostSuperStream) bool
	existing, partitions map[string]*LostSuperStream // by name
	found                *LostSuperStream
}

func (c *superStreamChronicle) read(r segment.Record) error {
	readEntry := func(entry []byte) error { return c.readShared(entry, r) }
	if r.Kind() == segment.KindTopologySnapshot {
		return state.EachChange(r.Payload(), readEntry)
	}
	if r.Kind() != segment.KindTopology {
		return nil
	}
	var change state.Change
	if err := c.history.changes(r, func(read *state.Change) { change = *read }, schema.DeleteQueue, schema.DeleteExchange); err != nil {
		return err
	}
	// The exchange's deletion repeats the super stream, whose own record may be gone.
	err := cmp.Or(readEntry(r.Payload()), state.EachChange(change.Definition, readEntry))
	if l := c.partitions[change.Queue.Name]; l != nil && change.Op == schema.DeleteQueue {
		l.Streams[change.Queue.Name] = r.LSN()
	} else if l := c.existing[change.Exchange.Name]; l != nil && change.Op == schema.DeleteExchange {
		l.Exchange = r.LSN()
	}
	return err
}

func (c *superStreamChronicle) readShared(entry []byte, r segment.Record) error {
	if !bytes.Contains(entry, []byte(access.SuperStream)) {
		return nil
	}
	t, op, err := state.DecodeRecord(entry)
	if err != nil || op != schema.PutShared && op != schema.DeleteShared {
		return err
	}
	change, err := access.Decode(t)
	switch change := change.(type) {
	case access.PutShared:
		if change.VHost != c.history.Host.Name || change.Kind != access.SuperStream {
			break
		}
		l := c.existing[change.Name]
		if l == nil {
			l = &LostSuperStream{Shared: change.Shared, Streams: map[string]segment.LSN{}}
			c.existing[l.Name] = l
		}
		if l.SharedID == change.SharedID { // it may have gained partitions
			l.Shared = change.Shared
		}
		for _, p := range l.Partitions {
			c.partitions[p.Stream] = l
		}
	case access.DeleteShared:
		if l := c.existing[change.Name]; l != nil && l.SharedID == change.SharedID {
			delete(c.existing, l.Name)
			for _, p := range l.Partitions {
				delete(c.partitions, p.Stream)
			}
			if l.Record, l.Time = r.LSN(), r.Time(); r.Kind() == segment.KindTopology && l.Exchange != 0 && c.wanted(l) {
				c.found = l
			}
		}
	}
	return err
}
