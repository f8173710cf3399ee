package schema

import (
	"errors"
	"math"

	"github.com/millrace-mq/millrace/internal/wire/uvarint"
)

// BranchPurpose is the purpose of the hidden queue that has a virtual host's branch records. Versions that do not know it quote it when
// they refuse to start.
const BranchPurpose = "prepared transactions"

// BranchKind says what a branch record does.
type BranchKind uint8

// The kinds of branch records.
const (
	BranchPrepared   BranchKind = 1 + iota // opens an XA branch; its held messages follow in the same batch
	BranchHeld                             // a message that waits for the outcome; it opens a transactional message's branch, or joins it
	BranchChecked                          // the producer has been asked for the outcome
	BranchCommitted                        // the copies of the held messages precede it in the same batch
	BranchRolledBack                       // the held messages are dropped
	BranchForgotten                        // an operator's outcome of an XA branch is no longer needed
)

// BranchVoid is the routing key of the transient, empty records in the queue of branch records. They mean nothing.
const BranchVoid = "void"

// String returns the routing key of such a record.
func (k BranchKind) String() string {
	if k < BranchPrepared || k > BranchForgotten {
		return BranchVoid
	}
	return [...]string{"prepare", "held", "check", "commit", "rollback", "forget"}[k-BranchPrepared]
}

// BranchRecord is the body of a publish to the queue of branch records. docs/spec/format.md has the layout.
type BranchRecord struct {
	Kind BranchKind
	ID   BranchID

	// User owns the branch. Decode sets it in a prepare, in an outcome, and in every record of a transactional message.
	User BranchUser
	// Accepted are the entries that a prepare takes from their queues.
	Accepted []AcceptedEntry

	HeldMessage

	// Messages counts the branch's messages. In a prepare and a held record it is the number that the writer knew of, so that a reader
	// can tell when records are missing.
	Messages uint64
	// Checks counts the check-backs so far, in a check and in an outcome.
	Checks uint64

	// An outcome describes the branch that it ends. First is the branch's first record. If that is in the same batch, the writer sets
	// Back, the distance to it, instead.
	First, Back uint64
	Began       int64
	Acks, Bytes uint64
	// Operator is who decided, and Peer from where. Both are empty if the owner did.
	Operator, Peer string
}

// AcceptedEntry is a message of a queue that a branch has acknowledged.
type AcceptedEntry struct{ Queue, Record uint64 }

// HeldMessage is a message as it was published and routed. After Decode, Keys, Header and Body borrow from the record.
type HeldMessage struct {
	CheckQueue string // where the producer wants to be asked
	// Queues are the IDs of its queues, followed by those of the exchanges that delay or remember it.
	Queues  []uint64
	Filters []HeldFilter
	Flags   uint8 // of its record
	// Scheduled and Sequenced say that its headers have a delivery time or delay, and a producer's sequence number.
	Scheduled, Sequenced bool
	Keys, Header, Body   []byte
}

// Erased reports whether an erasure has zeroed the message: see [BranchRecord.BeforeMessage].
func (m *HeldMessage) Erased() bool { return len(m.Header) == 0 }

// BeforeMessage returns how many bytes of a held record precede its message. With zeros after them, the record still counts for its
// branch, but has no queues, keys or header.
func (r *BranchRecord) BeforeMessage() int {
	return len(uvarint.AppendBytes(uvarint.Append(uvarint.AppendBytes([]byte{byte(r.Kind)}, r.ID.key), r.Messages), r.CheckQueue))
}

// HeldFilter is an exchange on a held message's way that drops duplicates.
type HeldFilter struct {
	Scope  uint64   // the ID of the queue that stands for the exchange
	Entry  bool     // the routing began there
	Behind []uint64 // the queues reached through it
}

// AppendTo appends the record, except for the Body of a held message, which is the rest of it.
func (r *BranchRecord) AppendTo(dst []byte) []byte {
	dst = uvarint.AppendBytes(append(dst, byte(r.Kind)), r.ID.key)
	switch r.Kind {
	case BranchPrepared:
		dst = uvarint.Append(r.appendUser(dst), r.Messages, uint64(len(r.Accepted)))
		for _, a := range r.Accepted {
			dst = uvarint.Append(dst, a.Queue, a.Record)
		}
	case BranchHeld:
		dst = uvarint.Append(uvarint.AppendBytes(uvarint.Append(dst, r.Messages), r.CheckQueue), uint64(r.Flags), bit(r.Scheduled)|bit(r.Sequenced)<<1)
		dst = uvarint.Append(appendList(dst, r.Queues), uint64(len(r.Filters)))
		for _, f := range r.Filters {
			dst = appendList(uvarint.Append(dst, f.Scope, bit(f.Entry)), f.Behind)
		}
		dst = uvarint.AppendBytes(uvarint.AppendBytes(dst, r.Keys), r.Header)
	case BranchChecked:
		dst = uvarint.Append(dst, r.Checks)
	case BranchCommitted, BranchRolledBack:
		first := r.First << 1
		if r.First == 0 {
			first = r.Back<<1 | 1
		}
		dst = uvarint.Append(r.appendUser(dst), first, uint64(r.Began), r.Messages, r.Acks, r.Bytes, r.Checks)
		dst = uvarint.AppendBytes(uvarint.AppendBytes(dst, r.Operator), r.Peer)
	}
	return dst
}

// appendUser appends the owner, unless the ID names it.
func (r *BranchRecord) appendUser(dst []byte) []byte {
	if !r.ID.IsXA() {
		return dst
	}
	return uvarint.Append(uvarint.AppendBytes(uvarint.AppendBytes(dst, r.User.Name), r.User.Backend), r.User.ID)
}

func bit(set bool) uint64 {
	if set {
		return 1
	}
	return 0
}

func appendList(dst []byte, numbers []uint64) []byte {
	return uvarint.Append(uvarint.Append(dst, uint64(len(numbers))), numbers...)
}

var errBranchRecord = errors.New("malformed record of a prepared transaction")

// Decode replaces r by the body of the publish with the given record number. It reuses the memory of Queues, and of an
// ID and a CheckQueue that stay the same.
func (r *BranchRecord) Decode(body []byte, record uint64) error {
	d := branchDecoder{uvarint.Reader{Rest: body}}
	kind, id, checkQueue := BranchKind(d.Number(uint64(BranchForgotten))), BranchID{d.text(r.ID.key)}, r.CheckQueue
	*r = BranchRecord{Kind: kind, ID: id, HeldMessage: HeldMessage{Queues: r.Queues[:0]}}
	number, name, backend, _, ok := id.parts()
	if !id.IsXA() {
		r.User = BranchUser{name, backend, number}
	}
	switch kind {
	case BranchPrepared:
		r.decodeUser(&d)
		r.Messages = d.Number(math.MaxInt32)
		for n := d.Count(); n > 0 && !d.Failed(); n-- {
			r.Accepted = append(r.Accepted, AcceptedEntry{d.Number(math.MaxInt64), d.Number(math.MaxInt64)})
		}
		ok = ok && id.IsXA()
	case BranchHeld:
		r.Messages, r.CheckQueue = d.Number(math.MaxInt32), d.text(checkQueue)
		r.HeldMessage.decode(&d)
	case BranchChecked:
		r.Checks = d.Number(math.MaxInt32)
	case BranchCommitted, BranchRolledBack:
		r.decodeOutcome(&d, record)
	case BranchForgotten:
	default:
		ok = false
	}
	if !ok || !d.Complete() {
		return errBranchRecord
	}
	return nil
}

func (r *BranchRecord) decodeUser(d *branchDecoder) {
	if r.ID.IsXA() {
		r.User = BranchUser{string(d.Bytes()), string(d.Bytes()), d.Number(math.MaxUint64)}
	}
}

func (r *BranchRecord) decodeOutcome(d *branchDecoder, record uint64) {
	r.decodeUser(d)
	first := d.Number(math.MaxUint64)
	if r.First = first >> 1; first&1 != 0 {
		r.First = record - r.First
	}
	if r.First == 0 || r.First > record {
		d.Fail()
	}
	r.Began = int64(d.Number(math.MaxInt64))
	r.Messages, r.Acks, r.Bytes, r.Checks = d.Number(math.MaxInt32), d.Number(math.MaxInt32), d.Number(math.MaxInt64), d.Number(math.MaxInt32)
	r.Operator, r.Peer = string(d.Bytes()), string(d.Bytes())
}

func (m *HeldMessage) decode(d *branchDecoder) {
	m.Flags = uint8(d.Number(math.MaxUint8))
	bits := d.Number(3)
	m.Scheduled, m.Sequenced = bits&1 != 0, bits&2 != 0
	m.Queues = d.list(m.Queues)
	for n := d.Count(); n > 0 && !d.Failed(); n-- {
		m.Filters = append(m.Filters, HeldFilter{d.Number(math.MaxInt64), d.Number(1) != 0, d.list(nil)})
	}
	m.Keys, m.Header = d.Bytes(), d.Bytes()
	if m.Body, d.Rest = d.Rest, nil; m.Erased() && len(m.Keys) == 0 {
		m.Body = nil
		return
	}
	names := m.Keys
	for range 2 { // the exchange and the routing key
		if len(names) == 0 || int(names[0]) >= len(names) {
			d.Fail()
			return
		}
		names = names[1+int(names[0]):]
	}
	if len(names) > 0 {
		d.Fail()
	}
}

// branchDecoder reads the parts of a record.
type branchDecoder struct{ uvarint.Reader }

// text reads a text, without allocating if it is the likely one.
func (d *branchDecoder) text(likely string) string {
	if text := d.Bytes(); string(text) != likely {
		return string(text)
	}
	return likely
}

func (d *branchDecoder) list(dst []uint64) []uint64 {
	for n := d.Count(); n > 0 && !d.Failed(); n-- {
		dst = append(dst, d.Number(math.MaxInt64))
	}
	return dst
}
