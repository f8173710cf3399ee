package schema

import "slices"

// Keeping says in which parts of a log durable classic queues keep transient messages. A cluster begins such a part, and a single node that
// takes the folder over ends it. Transient messages outside these parts may have no logged acks, so they must never outlast a start.
//
// It lists the [KeepTransient] records in log order. A value is immutable.
type Keeping []KeepingChange

// KeepingChange is a [KeepTransient] record. It holds for the messages after it.
type KeepingChange struct {
	Record uint64
	Keep   bool
}

// KeepingChange reads a [KeepTransient] operation in the given record. An entry of a snapshot names the original record itself.
func (f *Fields) KeepingChange(record uint64) KeepingChange {
	if f.Has("record") {
		record = uint64(f.Int("record"))
	}
	return KeepingChange{Record: record, Keep: f.Flag("keep")}
}

// With returns the list with a change, which it may already have.
func (k Keeping) With(c KeepingChange) Keeping {
	if slices.Contains(k, c) {
		return k
	}
	return slices.Insert(slices.Clone(k), k.countBefore(c.Record), c)
}

// Covers reports whether a record is in a part that keeps transient messages.
func (k Keeping) Covers(record uint64) bool {
	n := k.countBefore(record)
	return n > 0 && k[n-1].Keep
}

func (k Keeping) countBefore(record uint64) int {
	n := len(k)
	for n > 0 && k[n-1].Record >= record {
		n--
	}
	return n
}

// MayKeepTransient reports whether [Keeping] applies to the durable classic queue with this name. An MQTT subscriber gets a transient
// message with QoS 0, which a failover must not repeat.
func MayKeepTransient(queue string) bool { return !IsMQTTQueue(queue) }
