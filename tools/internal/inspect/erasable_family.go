package inspect

import (
	"fmt"
	"hash/maphash"
	"maps"
	"slices"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
	"github.com/millrace-mq/millrace/tools/render"
	"github.com/millrace-mq/millrace/wal/lookup"
)

// family knows the selected messages, and recognizes the other records that are the same messages.
type family struct {
	selected map[segment.LSN][]uint64 // with the offsets in a bundle
	messages int
	// linked has the records that links connect with a selected one, each with the next on that way. The log may no longer have them.
	linked map[segment.LSN]segment.LSN
	// twins has the content of the selected messages. A move or a replay links no copy to a message in a bundle or in another queue's past.
	twins map[uint64]twin

	duplicates []func(*history.Duplicate) bool // for the first few; there is no index of them
	ids        map[string]segment.LSN

	keys []lookup.Key // lead a trail to the family
}

type twin struct {
	lsn segment.LSN
	// seeksOriginal is set for an unlinked copy with an id. Without an id, any earlier message with the same body could be its original.
	seeksOriginal bool
}

// maxDuplicateTests bounds the messages whose duplicates are recognized by other headers than the id.
const maxDuplicateTests = 1000

// maxFollowedKeys bounds the query of a trail. Beyond it, only copies that have kept the id are found.
const maxFollowedKeys = 100_000

var errTooManyToErase = fmt.Errorf("the selection has over %d messages; erase it in parts, with --from and --to", api.MaxErased)

var contentSeed = maphash.MakeSeed()

func (m *storedMessage) id() []byte { return m.header.Shortstr(amqp.PropertyMessageID) }

func (m *storedMessage) content() uint64 {
	return maphash.Comparable(contentSeed, [2]uint64{maphash.Bytes(contentSeed, m.id()), maphash.Bytes(contentSeed, m.parts.Body)})
}

func (m *storedMessage) isUnlinkedCopy() bool {
	return m.flags&segment.FlagMoved != 0 && m.original == 0
}

// offset returns the message's place in its bundle, or nil if it has a record of its own.
func (m *storedMessage) offset(log *logscan.Reader) *uint64 {
	if log.Bundle() == nil {
		return nil
	}
	return render.OffsetOf(&m.parts)
}

func (f *family) add(m *storedMessage, offset *uint64) error {
	if f.selected == nil {
		f.selected, f.linked, f.twins, f.ids = map[segment.LSN][]uint64{}, map[segment.LSN]segment.LSN{}, map[uint64]twin{}, map[string]segment.LSN{}
	}
	if f.messages++; f.messages > api.MaxErased {
		return errTooManyToErase
	}
	lsn := m.LSN()
	if offset == nil {
		f.selected[lsn] = nil
	} else {
		f.selected[lsn] = append(f.selected[lsn], *offset)
	}
	if m.duplicate != nil {
		return nil
	}
	if m.original != 0 {
		f.linked[m.original] = lsn
	}
	if key := m.content(); !f.twins[key].seeksOriginal {
		f.twins[key] = twin{lsn, m.isUnlinkedCopy() && len(m.id()) > 0}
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

// addOriginals follows the links of the selected messages to their first originals.
func (f *family) addOriginals(log *logscan.Reader) {
	for next := slices.Sorted(maps.Keys(f.linked)); len(next) > 0; slices.Sort(next) {
		wanted := next
		next = nil
		for cursor, found := range log.Lookup(slices.Values(wanted)) {
			if !found || !cursor.Record().IsRouted() {
				continue
			}
			p, _ := cursor.Record().Routed() // a malformed one links nothing
			if link, _ := p.Link(); link.Original != 0 && f.linked[link.Original] == 0 {
				f.linked[link.Original], next = cursor.LSN(), append(next, link.Original)
			}
		}
	}
}

// first returns the oldest record that may belong to the family.
func (f *family) first() segment.LSN {
	for _, t := range f.twins {
		if t.seeksOriginal {
			return 1
		}
	}
	return slices.Min(slices.AppendSeq(slices.Collect(maps.Keys(f.selected)), maps.Keys(f.linked)))
}

// follow has a trail stop where a message leaves its queues, because a retry may have given the copy another id.
func (f *family) follow(m *storedMessage) {
	if len(f.keys) < maxFollowedKeys {
		f.keys = lookup.AppendFate(f.keys, m.LSN(), m.queues)
	}
}

// relation reports whether a message belongs to the family, and how unless it is selected. It must see the messages in log order.
func (f *family) relation(m *storedMessage, offset *uint64) (why string, related bool) {
	lsn := m.LSN()
	if offsets, has := f.selected[lsn]; has && offset == nil {
		return "", true
	} else if has {
		if _, found := slices.BinarySearch(offsets, *offset); found {
			return "", true
		}
	}
	if m.internal {
		return "note of a duplicate", m.duplicate != nil && f.hasDuplicate(m.duplicate)
	}
	if of := f.linked[lsn]; of != 0 && offset == nil {
		return fmt.Sprint("original of ", of), true
	}
	offsets, ofSelected := f.selected[m.original]
	switch t := f.twins[m.content()]; {
	case ofSelected && offsets == nil || f.linked[m.original] != 0:
		why = fmt.Sprint("copy of ", m.original)
	case t.lsn != 0 && m.isUnlinkedCopy():
		why = fmt.Sprint("copy of ", t.lsn)
	case t.seeksOriginal && lsn < t.lsn:
		why = fmt.Sprint("original of ", t.lsn)
	default:
		return "", false
	}
	if offset == nil {
		f.linked[lsn] = lsn // for its own copies
	}
	return why, true
}

func (f *family) hasDuplicate(d *history.Duplicate) bool {
	return f.ids[d.MessageID] != 0 || len(d.Headers) > 0 && slices.ContainsFunc(f.duplicates, func(is func(*history.Duplicate) bool) bool { return is(d) })
}
