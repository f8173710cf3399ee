package amqp

import "encoding/binary"

// These additions to the transfer extension serve 'millrace replay'. docs/spec/transfer.md describes them.
const (
	// ReplayProperty is true in the server's properties if it has them. In a client's properties it makes all publishes of the connection
	// a replay, and names their source for the audit trail.
	ReplayProperty = "millrace_replay"
	// DuplicatesArgument is an argument of a passive queue.declare, whose queue is ignored. The answer counts the replayed messages that
	// deduplication has dropped.
	DuplicatesArgument = "x-transfer-duplicates"
)

// StampReplays names a [ReplayedRecord]. Unlike other stamps it needs no ticket, but the client must have [ReplayProperty].
const StampReplays StampKind = 4

// ReplayedRecord is the original of a replayed message, in the log that it was read from.
type ReplayedRecord struct {
	LSN    uint64
	Time   int64  // of the record, in ms
	Offset uint64 // of the message, if the record is a bundle
}

// Stamp returns the stamp that names r.
func (r ReplayedRecord) Stamp() Stamp {
	s := Stamp{Kind: StampReplays, Number: r.LSN}
	binary.BigEndian.PutUint64(s.Name[:], uint64(r.Time))
	binary.BigEndian.PutUint64(s.Name[8:], r.Offset)
	return s
}

// Replayed reverses [ReplayedRecord.Stamp]. The result is zero for other kinds.
func (s *Stamp) Replayed() ReplayedRecord {
	if s.Kind != StampReplays {
		return ReplayedRecord{}
	}
	return ReplayedRecord{s.Number, int64(binary.BigEndian.Uint64(s.Name[:])), binary.BigEndian.Uint64(s.Name[8:])}
}
