package inspect

import (
	"bytes"
	"fmt"
	"hash/maphash"
	"time"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/wal/lookup"
)

// unlinked is the part of a [family] that recognizes records without a link. Those are older, have passed through a client, or are the
// trace of a publish in a transaction, which precedes its message.
type unlinked struct {
	twins  map[twinKey]twin
	stamps map[stamp]twinOf // of the members, and of the originals that their headers name
}

// twinKey is the content of a message in its virtual host.
type twinKey struct {
	vhost   uint32
	content uint64
}

// twin describes the members with one content.
type twin struct {
	lsn segment.LSN // of the first
	// copied is the last of them that is an unlinked copy with an id, or 0. Without an id, any message with that body could be its original.
	// A selected trace counts even so, because it must not pass for erased while its message stays.
	copied segment.LSN
	traced bool // the firehose may have been on
	shared bool // a message outside the family has the content too, so a trace may be of either

	address  uint64 // of the first: see [storedMessage.address]
	rivalled bool   // a message outside the family has that address too
}

// stamp identifies a message as the headers of its replay do. Any client can set those, so the content is part of it.
type stamp struct {
	lsn     segment.LSN
	time    int64
	content uint64
}

type twinOf struct {
	lsn   segment.LSN
	vhost uint32
}

// addTwin notes the content of a member. It returns the record from which on that may concern earlier messages, or 0.
func (u *unlinked) addTwin(m *storedMessage, traced, selected bool) (from segment.LSN) {
	key, member := twinKey{m.VHost(), m.content()}, twinOf{m.LSN(), m.VHost()}
	before := u.twins[key]
	t := before
	if t.traced = t.traced || traced; t.lsn == 0 {
		t.lsn, t.address = m.LSN(), m.address()
	}
	named, isStamped := m.stamp(key.content)
	switch {
	case m.isLinked():
	case isStamped && u.stamps[named].lsn == 0:
		u.stamps[named], from = member, named.lsn
	case isStamped:
	case m.isTrace() && (selected || before.lsn == 0): // otherwise its message has led to it
		t.copied = anyRecord
	case m.isCopy() && !m.isTrace() && len(m.id()) > 0:
		t.copied = max(t.copied, m.LSN())
	}
	if u.twins[key] = t; t.traced != before.traced || t.copied != before.copied {
		from = 1
	}
	if !m.ref.inBundle { // the headers have no offset
		u.stamps[stamp{m.LSN(), m.Time(), key.content}], u.stamps[stamp{m.LSN(), m.logged, key.content}] = member, member
	}
	return from
}

const anyRecord = ^segment.LSN(0)

// addStranger notes a message that is not known to be a member. It reports whether that turns earlier traces into guesses.
func (u *unlinked) addStranger(m *storedMessage) bool {
	if m.isTrace() || m.isLinked() && m.isCopy() {
		return false
	}
	key := twinKey{m.VHost(), m.content()}
	t := u.twins[key]
	if t.lsn == 0 || t.shared && (t.rivalled || m.address() != t.address) {
		return false
	}
	t.shared, t.rivalled = true, m.address() == t.address
	u.twins[key] = t
	return t.traced
}

// unlinkedAs says what its headers or its content make of a message without a link.
func (u *unlinked) unlinkedAs(m *storedMessage) (_ kinship, related bool) {
	content := m.content()
	for _, at := range [...]int64{m.Time(), m.logged} {
		if copied := u.stamps[stamp{m.LSN(), at, content}]; copied.lsn > m.LSN() && copied.vhost == m.VHost() && !m.ref.inBundle {
			return kinship{why: fmt.Sprint("original of ", copied.lsn)}, true
		}
	}
	named, isStamped := m.stamp(content)
	if isStamped && u.stamps[named].lsn != 0 {
		return kinship{why: fmt.Sprint("copy of ", named.lsn)}, true
	}
	switch t := u.twins[twinKey{m.VHost(), content}]; {
	case t.lsn == 0, isStamped && named.lsn != t.lsn:
		return kinship{}, false
	case m.isTrace():
		return kinship{fmt.Sprint("trace of ", t.lsn), t.shared && (t.rivalled || m.address() != t.address)}, true
	case m.isCopy(), isStamped:
		return kinship{fmt.Sprint("copy of ", t.lsn), true}, true
	default:
		return kinship{fmt.Sprint("original of ", t.lsn), true}, m.LSN() < t.copied
	}
}

func (m *storedMessage) isLinked() bool { return m.link.Original != 0 }

func (m *storedMessage) isCopy() bool {
	return m.flags&(segment.FlagMoved|segment.FlagDeadLettered|segment.FlagForwarded) != 0
}

func (m *storedMessage) isTrace() bool {
	return string(amqp.Keys(m.parts.Keys).Exchange()) == router.TraceExchange
}

// id returns the id of the message, or of the one that it is a trace of.
func (m *storedMessage) id() []byte {
	if m.isTrace() {
		return lookup.TracedID(m.parts.Keys, &m.header)
	}
	return m.header.Shortstr(amqp.PropertyMessageID)
}

// address hashes the exchange and the routing key of the message, or of the one that it is a trace of.
func (m *storedMessage) address() uint64 {
	exchange, key := amqp.Keys(m.parts.Keys).Split()
	if m.isTrace() {
		table, _ := m.header.Headers()
		name, _, _ := table.Lookup("exchange_name")
		exchange, _ = name.Longstr()
		value, _, _ := table.Lookup("routing_keys")
		if keys, ok := value.Array(); ok && keys.Next() {
			key, _ = keys.Value().Longstr()
		}
	}
	return maphash.Comparable(contentSeed, [2]uint64{maphash.Bytes(contentSeed, exchange), maphash.Bytes(contentSeed, key)})
}

var contentSeed = maphash.MakeSeed()

// content hashes the body and the id. Without an id it takes the application's headers, which may be all that tells two commands apart.
func (m *storedMessage) content() uint64 {
	if m.hashed == 0 {
		m.hashed = m.hashContent()
	}
	return m.hashed
}

func (m *storedMessage) hashContent() uint64 {
	hash := func(a, b []byte) uint64 {
		return maphash.Comparable(contentSeed, [2]uint64{maphash.Bytes(contentSeed, a), maphash.Bytes(contentSeed, b)})
	}
	sum := hash(m.id(), m.parts.Body)
	if len(m.id()) > 0 {
		return sum
	}
	table, _ := m.header.Headers()
	if m.isTrace() {
		for _, name := range [...]string{"properties", "headers"} {
			value, _, _ := table.Lookup(name)
			table, _ = value.Table()
		}
	}
	for s := table.Scan(); s.Next(); {
		if name := s.Key(); !bytes.HasPrefix(name, []byte("x-")) && string(name) != "CC" && string(name) != "BCC" {
			sum += hash(name, s.Value().Data)
		}
	}
	return sum
}

// stamp returns the original that the headers of a replay name.
func (m *storedMessage) stamp(content uint64) (_ stamp, ok bool) {
	table, _ := m.header.Headers()
	value, _, _ := table.Lookup(message.HeaderReplayLSN)
	lsn, ok := value.Int()
	if !ok || lsn <= 0 {
		return stamp{}, false
	}
	value, _, _ = table.Lookup(message.HeaderReplayTime)
	text, _ := value.Longstr()
	at, _ := time.Parse(time.RFC3339, string(text)) // no record has the zero time
	return stamp{segment.LSN(lsn), at.UnixMilli(), content}, true
}
