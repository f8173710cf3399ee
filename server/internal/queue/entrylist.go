package queue

import (
	"encoding/binary"

	"github.com/millrace-mq/millrace/index"
)

// entryList is a FIFO list of entries in flight, such as dead messages. Millions can die at once, and most are adjacent, so it stores runs
// of positions in a few bytes each. The queue's index has the rest of each entry.
type entryList struct {
	count int // messages

	// encoded has three varints for each complete run: its distance from the previous run, its length and its index in kinds.
	encoded      []byte
	read         int            // bytes of encoded that have been decoded
	end, readEnd index.Position // ends of the last encoded and the last decoded run
	kinds        []entryKind

	first, last entryRun // the runs being read and written; count is 0 if there is none
}

// entryKind is what the messages of a run have in common.
type entryKind struct {
	by    *ConsumerRef // the consumer that had them, or nil
	level byte         // of their lane
	cause Cause
}

type entryRun struct {
	at    index.Position
	count int
	kind  int
}

// compactThreshold is the least number of decoded bytes for which encoded is compacted.
const compactThreshold = 4 << 10

func (l *entryList) add(kind entryKind, at index.Position) {
	l.count++
	if l.last.count > 0 && at == l.last.at+index.Position(l.last.count) && kind == l.kinds[l.last.kind] {
		l.last.count++
		return
	}
	next := entryRun{at: at, count: 1, kind: l.kind(kind)}
	if l.last.count > 0 {
		l.encode()
	}
	l.last = next
}

// kind returns an index in kinds. It searches only the latest kinds before it adds one.
func (l *entryList) kind(kind entryKind) int {
	const recent = 8
	for i := len(l.kinds) - 1; i >= max(0, len(l.kinds)-recent); i-- {
		if l.kinds[i] == kind {
			return i
		}
	}
	l.kinds = append(l.kinds, kind)
	return len(l.kinds) - 1
}

// encode appends the run being written to encoded.
func (l *entryList) encode() {
	r := l.last
	l.encoded = binary.AppendVarint(l.encoded, int64(r.at-l.end))
	l.encoded = binary.AppendUvarint(l.encoded, uint64(r.count))
	l.encoded = binary.AppendUvarint(l.encoded, uint64(r.kind))
	l.end = r.at + index.Position(r.count)
}

// front returns the oldest entry. The list must not be empty.
func (l *entryList) front() (entryKind, index.Position) {
	if l.first.count == 0 {
		l.decode()
	}
	return l.kinds[l.first.kind], l.first.at
}

// drop removes the message that front returned.
func (l *entryList) drop() {
	l.first.at++
	l.first.count--
	if l.count--; l.count == 0 {
		*l = entryList{}
	}
}

// decode begins to read the next run.
func (l *entryList) decode() {
	if l.read == len(l.encoded) {
		l.first, l.last = l.last, entryRun{}
		l.encoded, l.read = l.encoded[:0], 0
		return
	}
	distance, n := binary.Varint(l.encoded[l.read:])
	l.read += n
	count, n := binary.Uvarint(l.encoded[l.read:])
	l.read += n
	kind, n := binary.Uvarint(l.encoded[l.read:])
	l.read += n
	l.first = entryRun{at: l.readEnd + index.Position(distance), count: int(count), kind: int(kind)}
	l.readEnd = l.first.at + index.Position(count)
	if l.read >= compactThreshold && l.read >= len(l.encoded)/2 {
		l.encoded = l.encoded[:copy(l.encoded, l.encoded[l.read:])]
		l.read = 0
	}
}
