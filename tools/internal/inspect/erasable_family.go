package inspect

import (
	"cmp"
	"fmt"
	"hash/maphash"
	"math"
	"slices"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
	"github.com/millrace-mq/millrace/tools/render"
	"github.com/millrace-mq/millrace/wal/lookup"
)

// family knows the selected messages, and recognizes the other records that have their bodies. It follows links of every kind.
type family struct {
	selected map[storedRef]bool
	// linked has the messages that links connect with a selected one, each with the next on that way. The log may no longer have them.
	linked map[storedRef]segment.LSN
	// files has the streams with the pieces of files, each with the member that led there.
	files map[segment.QueueID]segment.LSN
	// twins has the content of the selected messages, for the copies without a link. Those are in older records, or have passed through a
	// client, as in an import.
	twins map[uint64]twin
	// traced says that a selected message may have been traced. The trace of a publish in a transaction precedes it, and has no link.
	traced bool

	duplicates []func(*history.Duplicate) bool // for the first few; there is no index of them
	ids        map[string]segment.LSN

	keys []lookup.Key // lead a trail to the family
}

// storedRef names a message of the log.
type storedRef struct {
	lsn      segment.LSN
	offset   uint64 // only with inBundle
	inBundle bool
}

// originalOf returns the message of this log that a link names, or zero.
func originalOf(l segment.Link) storedRef {
	if l.InOtherGroup || l.Kind == segment.LinkFile {
		return storedRef{}
	}
	return storedRef{l.Original, l.Offset, l.InBundle}
}

type twin struct {
	lsn   segment.LSN
	vhost uint32
	// seeksOriginal is set for an unlinked copy with an id. Without an id, any earlier message with the same body could be its original.
	seeksOriginal bool
	onlyTraces    bool // it is the piece of a file, and was not selected
}

// maxDuplicateTests bounds the messages whose duplicates are recognized by other headers than the id.
const maxDuplicateTests = 1000

// maxFollowedKeys bounds the query of a trail. Beyond it, only copies that have kept the id are found.
const maxFollowedKeys = 100_000

var errTooManyToErase = fmt.Errorf("the selection has over %d messages; erase it in parts, with --from and --to", api.MaxErased)

var contentSeed = maphash.MakeSeed()

// id returns the id of the message, or of the one that it is a trace of.
func (m *storedMessage) id() []byte {
	if m.isTrace() {
		return lookup.TracedID(m.parts.Keys, &m.header)
	}
	return m.header.Shortstr(amqp.PropertyMessageID)
}

func (m *storedMessage) isTrace() bool {
	return string(amqp.Keys(m.parts.Keys).Exchange()) == router.TraceExchange
}

func (m *storedMessage) content() uint64 {
	return maphash.Comparable(contentSeed, [2]uint64{maphash.Bytes(contentSeed, m.id()), maphash.Bytes(contentSeed, m.parts.Body)})
}

func (m *storedMessage) isUnlinkedCopy() bool {
	return m.flags&segment.FlagMoved != 0 && originalOf(m.link).lsn == 0
}

// offset returns the message's place in its bundle, or nil if it has a record of its own.
func (m *storedMessage) offset(log *logscan.Reader) *uint64 {
	if log.Bundle() == nil {
		return nil
	}
	return render.OffsetOf(&m.parts)
}

func (m *storedMessage) ref(log *logscan.Reader) storedRef {
	if offset := m.offset(log); offset != nil {
		return storedRef{m.LSN(), *offset, true}
	}
	return storedRef{lsn: m.LSN()}
}

// add selects the reader's current message.
func (f *family) add(m *storedMessage, log *logscan.Reader) error {
	if f.selected == nil {
		f.selected, f.linked, f.files = map[storedRef]bool{}, map[storedRef]segment.LSN{}, map[segment.QueueID]segment.LSN{}
		f.twins, f.ids = map[uint64]twin{}, map[string]segment.LSN{}
	}
	if f.selected[m.ref(log)] = true; len(f.selected) > api.MaxErased {
		return errTooManyToErase
	}
	if m.duplicate != nil {
		return nil
	}
	lsn := m.LSN()
	f.addLink(lsn, m.link)
	if routes := log.Topology.Router(m.VHost()); routes != nil && !f.traced {
		f.traced, _ = routes.InUse(router.TraceExchange) // an error means that there is no such exchange
	}
	for _, id := range m.queues {
		if q := log.Topology.Queue(id); q != nil && q.Stream && q.Arguments[policy.ArgFile] != nil { // a file is of no use without a piece
			f.files[q.ID] = lsn
		}
	}
	if key := m.content(); !f.twins[key].seeksOriginal {
		f.twins[key] = twin{lsn: lsn, vhost: m.VHost(), seeksOriginal: m.isUnlinkedCopy() && len(m.id()) > 0}
	}
	if len(m.id()) > 0 {
		f.ids[string(m.id())] = lsn
	}
	if len(f.duplicates) < maxDuplicateTests {
		f.duplicates = append(f.duplicates, history.DuplicatesOf(m.Record))
		f.keys = append(f.keys, lookup.Duplicates(&m.header)...)
	}
	return nil
}

// addLink adds what the link of a member names. It returns the record of an original that was not known, or 0.
func (f *family) addLink(member segment.LSN, link segment.Link) segment.LSN {
	if link.Kind == segment.LinkFile {
		f.files[segment.QueueID(link.Original)] = member
	}
	original := originalOf(link)
	if original.lsn == 0 || f.linked[original] != 0 {
		return 0
	}
	f.linked[original] = member
	return original.lsn
}

// addOriginals follows the links of the selected messages to their first originals.
func (f *family) addOriginals(log *logscan.Reader) {
	var next []segment.LSN
	for ref := range f.linked {
		next = append(next, ref.lsn)
	}
	for len(next) > 0 {
		slices.Sort(next)
		wanted := slices.Compact(next)
		next = nil
		for _, lsn := range wanted {
			f.addKeys(lsn, nil) // for the traces of an original that the log no longer has
		}
		for cursor, found := range log.Lookup(slices.Values(wanted)) {
			if !found || !cursor.Record().IsRouted() {
				continue
			}
			p, _ := cursor.Record().Routed() // a malformed one links nothing
			link, _ := p.Link()
			if original := f.addLink(cursor.LSN(), link); original != 0 {
				next = append(next, original)
			}
		}
	}
}

// addPiece notes the content of a message if it is a piece of one of the files, so that its traces are found.
func (f *family) addPiece(m *storedMessage) error {
	if f.fileOf(m) != 0 && f.twins[m.content()].lsn == 0 {
		f.twins[m.content()] = twin{lsn: m.LSN(), vhost: m.VHost(), onlyTraces: true}
	}
	return nil
}

// fileOf returns the member of whose file a message is a piece, or 0.
func (f *family) fileOf(m *storedMessage) segment.LSN {
	for _, id := range m.queues {
		if member := f.files[id.Plain()]; member != 0 {
			return member
		}
	}
	return 0
}

// first returns the oldest record that may belong to the family.
func (f *family) first() segment.LSN {
	if f.traced {
		return 1
	}
	for _, t := range f.twins {
		if t.seeksOriginal {
			return 1
		}
	}
	first := segment.LSN(math.MaxUint64)
	for ref := range f.selected {
		first = min(first, ref.lsn)
	}
	for ref := range f.linked {
		first = min(first, ref.lsn)
	}
	for stream := range f.files {
		first = min(first, segment.LSN(stream))
	}
	return first
}

// addKeys has a trail stop where a message leaves its queues, because a retry may have given the copy another id, and at its traces.
func (f *family) addKeys(lsn segment.LSN, queues []segment.QueueID) {
	if len(f.keys) < maxFollowedKeys {
		f.keys = lookup.AppendFate(f.keys, lsn, queues)
	}
}

// relation reports whether a message belongs to the family, and how unless it is selected. It must see the messages in log order.
func (f *family) relation(m *storedMessage, ref storedRef) (why string, related bool) {
	switch {
	case f.selected[ref]:
		return "", true
	case m.internal:
		return "note of a duplicate", m.duplicate != nil && f.hasDuplicate(m.duplicate)
	case f.linked[ref] != 0:
		return fmt.Sprint("original of ", f.linked[ref]), true
	}
	if why = cmp.Or(f.linkedAs(m), f.guessedAs(m)); why != "" {
		f.linked[ref] = ref.lsn // for its own copies
	}
	return why, why != ""
}

// linkedAs says what a link makes of a message, or returns "".
func (f *family) linkedAs(m *storedMessage) string {
	if original := originalOf(m.link); f.selected[original] || f.linked[original] != 0 {
		if m.link.Kind == segment.LinkTrace {
			return fmt.Sprint("trace of ", original.lsn)
		}
		return fmt.Sprint("copy of ", original.lsn)
	}
	if member := f.files[segment.QueueID(m.link.Original)]; member != 0 && m.link.Kind == segment.LinkFile {
		return fmt.Sprint("announces the file of ", member)
	}
	if member := f.fileOf(m); member != 0 {
		return fmt.Sprint("piece of the file of ", member)
	}
	return ""
}

// guessedAs says what its id and body make of a message, where a link is missing. It returns "" for all others.
func (f *family) guessedAs(m *storedMessage) string {
	switch t := f.twins[m.content()]; {
	case t.lsn == 0:
	case m.isTrace() && m.link.Original == 0 && m.VHost() == t.vhost:
		return fmt.Sprint("trace of ", t.lsn)
	case m.isUnlinkedCopy() && !t.onlyTraces:
		return fmt.Sprint("copy of ", t.lsn)
	case t.seeksOriginal && m.LSN() < t.lsn:
		return fmt.Sprint("original of ", t.lsn)
	}
	return ""
}

func (f *family) hasDuplicate(d *history.Duplicate) bool {
	return f.ids[d.MessageID] != 0 || len(d.Headers) > 0 && slices.ContainsFunc(f.duplicates, func(is func(*history.Duplicate) bool) bool { return is(d) })
}
