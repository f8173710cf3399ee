package lookup

import (
	"encoding/binary"
	"maps"
	"slices"

	"github.com/cespare/xxhash/v2"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
)

// Key is a fact about a record. From the top, it has 4 bits for its class, 48 of a hash, and 12 in which a filter stores the part.
type Key uint64

const (
	classShift = 60
	// anyPart stands for the whole file. It spares a look-up with many keys the test of each part. Ids are too many to be stored twice.
	anyPart = 1<<12 - 1
)

// class keeps similar keys in the same shards.
type class uint8

const (
	classID class = iota
	classFixed
	classQueue
	classHost
	classSettled
	classTransaction
	classDuplicate
)

// The keys that have no argument.
const (
	// Topology marks snapshots, and changes of what they hold.
	Topology Key = Key(classFixed)<<classShift + iota*(anyPart+1)
	// Start marks the starts of the broker.
	Start
	// ExchangeLoss marks the records that may delete the messages which an exchange holds, unless that exchange is auto-delete.
	ExchangeLoss
	// unknown marks the records that this version cannot describe. Every query finds them.
	unknown
)

func (k Key) class() class { return class(k >> classShift) }

func makeKey(c class, text []byte, numbers ...uint64) Key {
	var room [32]byte
	b := binary.LittleEndian.AppendUint64(room[:0], xxhash.Sum64(text))
	for _, n := range numbers {
		b = binary.LittleEndian.AppendUint64(b, n)
	}
	return Key(c)<<classShift | Key(xxhash.Sum64(b)>>(64-classShift))&^anyPart
}

// QueueDeletion marks the deletion of a queue.
func QueueDeletion(q segment.QueueID) Key { return makeKey(classQueue, nil, 0, uint64(q)) }

// Waits marks the records that begin or end the wait of a queue's messages.
func Waits(q segment.QueueID) Key { return makeKey(classQueue, nil, 1, uint64(q)) }

// GroupRetries marks those of [Waits] that block a group.
func GroupRetries(q segment.QueueID) Key { return makeKey(classQueue, nil, 2, uint64(q)) }

// HostCreation marks the records that give a virtual host its name.
func HostCreation(vhost uint32) Key { return makeKey(classHost, nil, 0, uint64(vhost)) }

// HostDeletion marks the deletion of a virtual host.
func HostDeletion(name string) Key { return makeKey(classHost, []byte(name), 1) }

// Publishers marks a virtual host's lists of publishers.
func Publishers(vhost uint32) Key { return makeKey(classHost, nil, 2, uint64(vhost)) }

// Transaction marks the steps of a prepared transaction.
func Transaction(id schema.BranchID) Key { return makeKey(classTransaction, []byte(id.String())) }

// A range of records is stored as the one or two aligned cells that cover it. Cells have 2^shift records.
const (
	leastShift = 6
	shiftStep  = 3
)

// cell ignores the queue in the smallest cells, so that the acks of many queues share a key.
func cell(q segment.QueueID, shift int, lsn segment.LSN) Key {
	if shift == leastShift {
		q = 0
	}
	return makeKey(classSettled, nil, uint64(q), uint64(shift), uint64(lsn>>shift))
}

// AppendFate appends the keys of the records that restore a message, acknowledge it in a transaction, or settle it in one of the queues.
func AppendFate(keys []Key, lsn segment.LSN, queues []segment.QueueID) []Key {
	keys = append(keys, cell(0, leastShift, lsn))
	for _, q := range queues {
		for shift := leastShift + shiftStep; shift < 64; shift += shiftStep {
			keys = append(keys, cell(q, shift, lsn))
		}
	}
	return keys
}

// Derived marks the records whose link names a message and is not plain, such as its traces. It is one of the keys of [AppendFate].
func Derived(lsn segment.LSN) Key { return cell(0, leastShift, lsn) }

// Duplicates returns the keys of the notes that the broker logs when it drops a duplicate of a message.
func Duplicates(h *amqp.Header) []Key {
	keys := []Key{duplicateByID(h)}
	table, _ := h.Headers()
	headers, _ := table.Decode() // a malformed table has no duplicates
	for name, value := range headers {
		keys = append(keys, duplicateByHeader(name, value))
	}
	return keys
}

// duplicateNote returns the key of a note. Of a producer and a sequence number it takes the second, which is the rarer.
func duplicateNote(h *amqp.Header) Key {
	table, _ := h.Headers()
	headers, _ := table.Decode()
	by, _ := headers["by"].(amqp.Table)
	if len(by) == 0 {
		return duplicateByID(h)
	}
	name := slices.Max(slices.Collect(maps.Keys(by)))
	if by[name] == nil { // it matches the messages that lack the header
		return unknown
	}
	return duplicateByHeader(name, by[name])
}

func duplicateByID(h *amqp.Header) Key {
	return makeKey(classDuplicate, h.Shortstr(amqp.PropertyMessageID))
}

// duplicateByHeader ignores values other than integers, text and bytes.
func duplicateByHeader(name string, value any) Key {
	n, _ := amqp.Int(value)
	text, _ := value.([]byte)
	if s, ok := value.(string); ok {
		text = []byte(s)
	}
	return makeKey(classDuplicate, text, xxhash.Sum64String(name), uint64(n))
}
