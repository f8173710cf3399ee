package bundle

import "encoding/binary"

// Entry is what a publisher sends under one publishing id: a message, or a sub-entry that holds several.
type Entry struct {
	ID     uint64
	Data   []byte // with its head, as [CutEntry] returns it
	Filter []byte // empty if it has no filter value
}

// The sizes of the heads of entries. A message has only its length, whose top bit is clear. A sub-entry has a byte with that bit and
// its codec, the number of messages, their unpacked length and its own length.
const (
	MessageHead  = 4
	subEntryHead = 11
)

// IsSubEntry reports whether an entry holds a batch of messages.
func IsSubEntry(entry []byte) bool { return entry[0]&0x80 != 0 }

// CutEntry splits off the first entry. It returns nil if data ends before that entry does.
func CutEntry(data []byte) (entry, rest []byte) {
	head := MessageHead
	if len(data) > 0 && IsSubEntry(data) {
		head = subEntryHead
	}
	if len(data) < head {
		return nil, data
	}
	size := uint64(head) + uint64(binary.BigEndian.Uint32(data[head-4:]))
	if size > uint64(len(data)) {
		return nil, data
	}
	return data[:size], data[size:]
}

// Count returns the number of messages in an entry.
func Count(entry []byte) int {
	if IsSubEntry(entry) {
		return int(binary.BigEndian.Uint16(entry[1:]))
	}
	return 1
}
