package segment

import (
	"encoding/binary"
	"math"
)

// A restore payload is a u64 queue and then messages up to its end. Each is a byte of the bits below, a uvarint distance from the
// number before, a uvarint size, a varint distance from the time before, and what the bits announce.
const (
	restoredTransient   = 1 << iota
	restoredRedelivered // a consumer may have had it
	restoredPriority    // a byte follows
	restoredExpiration  // a uvarint follows
	restoredDue         // a uvarint follows
	restoredBundle      // a uvarint follows
	restoredBits        = 1<<iota - 1

	restoreMessages = 8 // where they begin
)

// Restored is an older message as a queue must know it, so that a restore is applied without reading other records.
type Restored struct {
	LSN LSN
	// Time is when it was published, Expiration how long it may wait from then, negative for ever; both in ms.
	Time, Expiration                    int64
	Due                                 int64  // see [Publish.Due]
	Size                                uint32 // of the body
	Priority                            uint8
	Prioritized, Transient, Redelivered bool
	// Bundle says that the record is a bundle, which holds More messages besides its first.
	Bundle bool
	More   uint16
}

// RestoreList is messages in the order of the log, a few bytes each. The zero value is empty.
type RestoreList struct {
	encoded []byte
	n       int
	span    Range
	time    int64 // of the last
}

// Restore says that older messages enter a queue, each at its place in the order of the log.
type Restore struct {
	Queue    QueueID
	Messages RestoreList // borrowed from the record
}

// Add appends a message, whose number must be above those before it.
func (l *RestoreList) Add(m Restored) {
	bits := len(l.encoded)
	p := binary.AppendUvarint(append(l.encoded, 0), uint64(m.LSN-l.span.To))
	p = binary.AppendUvarint(p, uint64(m.Size))
	p = binary.AppendVarint(p, m.Time-l.time)
	if m.Transient {
		p[bits] |= restoredTransient
	}
	if m.Redelivered {
		p[bits] |= restoredRedelivered
	}
	if m.Prioritized {
		p[bits] |= restoredPriority
		p = append(p, m.Priority)
	}
	if m.Expiration >= 0 {
		p[bits] |= restoredExpiration
		p = binary.AppendUvarint(p, uint64(m.Expiration))
	}
	if m.Due > 0 {
		p[bits] |= restoredDue
		p = binary.AppendUvarint(p, uint64(m.Due))
	}
	if m.Bundle {
		p[bits] |= restoredBundle
		p = binary.AppendUvarint(p, uint64(m.More))
	}
	l.encoded = p
	l.count(&m)
}

func (l *RestoreList) count(m *Restored) {
	if l.n++; l.n == 1 {
		l.span.From = m.LSN
	}
	l.span.To, l.time = m.LSN, m.Time
}

// Len is the number of messages.
func (l *RestoreList) Len() int { return l.n }

// Span is the records from the first message to the last.
func (l *RestoreList) Span() Range { return l.span }

// All yields the messages.
func (l *RestoreList) All(yield func(Restored) bool) {
	var m Restored
	for rest, ok := l.encoded, true; len(rest) > 0; {
		if rest, ok = m.next(rest); !ok || !yield(m) {
			return
		}
	}
}

// next turns a message into the one that follows it at the beginning of p, which is not empty.
func (m *Restored) next(p []byte) (rest []byte, ok bool) {
	bits, rest, ok := p[0], p[1:], p[0] <= restoredBits
	number := func(most uint64) uint64 {
		v, used := binary.Uvarint(rest)
		ok = ok && used > 0 && v <= most
		rest = rest[max(used, 0):]
		return v
	}
	distance, size, later := number(math.MaxUint64-uint64(m.LSN)), number(math.MaxUint32), number(math.MaxUint64)
	*m = Restored{
		LSN: m.LSN + LSN(distance), Size: uint32(size), Time: m.Time + (int64(later>>1) ^ -int64(later&1)), Expiration: -1,
		Transient: bits&restoredTransient != 0, Redelivered: bits&restoredRedelivered != 0, Prioritized: bits&restoredPriority != 0,
	}
	if m.Prioritized {
		if len(rest) == 0 {
			return nil, false
		}
		m.Priority, rest = rest[0], rest[1:]
	}
	if bits&restoredExpiration != 0 {
		m.Expiration = int64(number(math.MaxInt64))
	}
	if bits&restoredDue != 0 {
		m.Due = int64(number(MaxWaitTime))
	}
	if bits&restoredBundle != 0 {
		m.Bundle, m.More = true, uint16(number(math.MaxUint16))
	}
	return rest, ok && distance > 0
}

// AppendRestore adds a restore record. The list must not be empty.
func (b *Batch) AppendRestore(time int64, vhost uint32, q QueueID, messages *RestoreList) {
	if !b.begin(KindRestore, 0, vhost, time, restoreMessages+len(messages.encoded)) {
		return
	}
	b.buf = binary.LittleEndian.AppendUint64(b.buf, uint64(q))
	b.buf = append(b.buf, messages.encoded...)
	b.end()
}

// Restore decodes and checks a restore record.
func (r Record) Restore() (Restore, error) {
	p := r.Payload()
	if r.Kind() != KindRestore || len(p) <= restoreMessages {
		return Restore{}, corrupt(RecordHeaderSize, r.LSN(), "not a restore")
	}
	list := RestoreList{encoded: p[restoreMessages:len(p):len(p)]}
	var m Restored
	for rest, ok := list.encoded, true; len(rest) > 0; list.count(&m) {
		if rest, ok = m.next(rest); !ok || m.LSN >= r.LSN() {
			return Restore{}, corrupt(RecordHeaderSize, r.LSN(), "bad message in a restore")
		}
	}
	return Restore{QueueID(binary.LittleEndian.Uint64(p)), list}, nil
}
