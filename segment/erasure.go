package segment

import (
	"encoding/binary"
	"math"
	"slices"
)

// An erasure record lists the messages to erase. Each then gives way to a record of the kind KindErased, which keeps the number, the time
// and the route of the publish. So streams keep their offsets, and settles and pins their meaning.

// Erased names what an erasure removes from one record. Without Offsets and Keep, that is the whole message.
type Erased struct {
	LSN LSN
	// Time is the record's. After a restore to an earlier time, another record may have the same number. It is [UnknownTime] for
	// an original that only a link names, because the log no longer has it.
	Time int64
	// Offsets has the stream offsets of some messages of a bundle, in ascending order.
	Offsets []uint64
	// Keep says that the record wraps the message, and how many bytes at the start of its body stay. The rest becomes zeros.
	Keep int
}

// UnknownTime in an [Erased] stands for the time of whichever record has that number in the history of the erasure.
const UnknownTime = 0

// IsAt reports whether the erased record may be the one with its number and a time.
func (e *Erased) IsAt(timeMs int64) bool { return e.Time == timeMs || e.Time == UnknownTime }

// AppendErasure adds a record that erases earlier messages, which must be in ascending order.
func (b *Batch) AppendErasure(timeMs int64, all []Erased) {
	b.Append(KindErasure, 0, 0, timeMs, AppendErased(nil, all))
}

// AppendErased appends the payload of an erasure record.
func AppendErased(dst []byte, all []Erased) []byte {
	var last Erased
	for _, e := range all {
		dst = binary.AppendUvarint(binary.AppendUvarint(dst, uint64(e.LSN-last.LSN)), uint64(e.Time-last.Time)) // which may wrap around
		dst, last = binary.AppendUvarint(binary.AppendUvarint(dst, uint64(e.Keep)), uint64(len(e.Offsets))), e
		previous := uint64(0)
		for _, offset := range e.Offsets {
			dst, previous = binary.AppendUvarint(dst, offset-previous), offset
		}
	}
	return dst
}

// Erasure decodes an erasure record.
func (r Record) Erasure() ([]Erased, error) {
	if r.Kind() != KindErasure {
		return nil, corrupt(recordKind, r.LSN(), "not an erasure")
	}
	return DecodeErased(r.Payload(), r.LSN())
}

// DecodeErased decodes the payload of the erasure record with a number.
func DecodeErased(p []byte, record LSN) (all []Erased, err error) {
	sound := true
	number := func(least, most uint64) uint64 {
		n, used := binary.Uvarint(p)
		if sound = sound && used > 0 && least <= n && n <= most; !sound {
			return 0
		}
		p = p[used:]
		return n
	}
	for last := (Erased{}); sound && len(p) > 0; {
		e := Erased{LSN: last.LSN + LSN(number(1, uint64(max(record, last.LSN+1)-last.LSN-1)))}
		e.Time, e.Keep = last.Time+int64(number(0, math.MaxUint64)), int(number(0, MaxRecord))
		offset := uint64(0)
		for i := range number(0, uint64(len(p))) {
			offset += number(min(i, 1), math.MaxUint64-offset)
			e.Offsets = append(e.Offsets, offset)
		}
		all, last = append(all, e), e
	}
	if !sound {
		return nil, corrupt(RecordHeaderSize, record, "bad list of erased messages")
	}
	return all, nil
}

// Erase returns the record that takes the place of a publish. It returns any other record as it is.
//
// transient says that the message's delivery mode is not persistent. The header goes, so the new record says that with FlagTransient.
func (r Record) Erase(transient bool) Record {
	p, err := r.Publish()
	if err != nil {
		return r
	}
	sizes := binary.AppendUvarint(binary.AppendUvarint(nil, uint64(len(p.Body))), uint64(len(p.Keys)+len(p.Header)))
	erased := r.withParts(Publish{Route: p.Route, Body: sizes})
	erased[recordKind] = byte(KindErased)
	if transient {
		erased[recordFlags] |= byte(FlagTransient)
	}
	erased.reseal()
	return erased
}

// ErasedSizes returns how many bytes the body of an erased message had, and how many its keys and header had together.
func (r Record) ErasedSizes() (body, rest int, err error) {
	p, err := r.Routed()
	if err != nil {
		return 0, 0, err
	}
	first, n := binary.Uvarint(p.Body)
	second, m := binary.Uvarint(p.Body[max(n, 0):])
	if r.Kind() != KindErased || n <= 0 || m <= 0 || n+m != len(p.Body) || max(first, second) > MaxRecord {
		return 0, 0, corrupt(RecordHeaderSize, r.LSN(), "bad sizes of an erased message")
	}
	return int(first), int(second), nil
}

// WithBody returns a copy of a publish with another body. Unless description is nil, it replaces that of the bundle.
func (r Record) WithBody(description, body []byte) Record {
	p, err := r.Publish()
	if err != nil {
		return r
	}
	if p.Body = body; description != nil {
		_, after, _ := cutPart(p.Route, routeOffsets)
		offsets := p.Route[:len(p.Route)-len(after)]
		_, after, _ = cutPart(after, routeBundle)
		p.Route = append(appendBundle(slices.Clone(offsets), description), after...)
	}
	changed := r.withParts(p)
	changed.reseal()
	return changed
}

// withParts returns a copy of a publish with other parts, and without a valid checksum.
func (r Record) withParts(p Publish) Record {
	changed := Record(slices.Concat(r[:RecordHeaderSize+publishFixed], p.Route, p.Keys, p.Header, p.Body))
	binary.LittleEndian.PutUint16(changed[recordKeys:], uint16(len(p.Keys)))
	binary.LittleEndian.PutUint32(changed[RecordHeaderSize+publishRoute:], uint32(len(p.Route)))
	binary.LittleEndian.PutUint32(changed[RecordHeaderSize+publishHeader:], uint32(len(p.Header)))
	return changed
}
