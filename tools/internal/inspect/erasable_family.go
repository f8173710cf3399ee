package inspect

import (
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/erasure"
	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
	"github.com/millrace-mq/millrace/wal/lookup"
)

// family knows the selected messages, and recognizes the other records that have their bodies. It follows links of every kind.
//
// A pass shows it the messages in log order, so an original comes before its copies. If a pass teaches it something about earlier
// records, it is stale, and needs another.
type family struct {
	selected map[storedRef]bool
	// originals has the messages that links lead to from the members, each with its copy, or 0 if that is in another group. The log may no
	// longer have them.
	originals map[storedRef]segment.LSN
	// files has the streams with the pieces of files, each with the member that led there.
	files map[segment.QueueID]segment.LSN
	// abroad has the members in other groups. Those that this group's links name are true.
	abroad map[groupRef]bool
	unlinked

	duplicates []duplicateTest // for the first few; there is no index of them
	ids        map[hostID]bool

	keys      []lookup.Key // lead a trail to the family
	needsScan bool         // a member has none of the keys
	from      segment.LSN  // no member is older

	// Of the current pass:
	members map[storedRef]bool // so far; true for a guess
	stale   bool
}

// storedRef names a message of the log.
type storedRef struct {
	lsn      segment.LSN
	offset   uint64 // only with inBundle
	inBundle bool
}

// groupRef names a message of another group's log.
type groupRef struct {
	group int
	storedRef
}

type hostID struct {
	vhost uint32
	id    string
}

type duplicateTest struct {
	vhost uint32
	is    func(*history.Duplicate) bool
}

// kinship says how a message belongs to a family.
type kinship struct {
	why     string // empty if it is selected
	guessed bool
}

// maxDuplicateTests bounds the messages whose duplicates are recognized by other headers than the id.
const maxDuplicateTests = 1000

// maxFollowedKeys bounds the query of a trail. Beyond it, the log is scanned.
const maxFollowedKeys = 100_000

var errTooManyToErase = fmt.Errorf("the selection has over %d messages; erase it in parts, with --from and --to", api.MaxErased)

func newFamily() *family {
	return &family{
		selected: map[storedRef]bool{}, originals: map[storedRef]segment.LSN{}, files: map[segment.QueueID]segment.LSN{}, abroad: map[groupRef]bool{},
		unlinked: unlinked{twins: map[twinKey]twin{}, stamps: map[stamp]twinOf{}}, ids: map[hostID]bool{}, from: math.MaxUint64,
	}
}

func namedBy(l segment.Link) storedRef { return storedRef{l.Original, l.Offset, l.InBundle} }

// refsOf returns the messages of an entry of an erasure.
func refsOf(e segment.Erased) (refs []storedRef) {
	for _, offset := range e.Offsets {
		refs = append(refs, storedRef{e.LSN, offset, true})
	}
	if refs == nil {
		return []storedRef{{lsn: e.LSN}}
	}
	return refs
}

// entry returns the entry of an erasure for a message whose record is not at hand.
func (r storedRef) entry() segment.Erased {
	e := segment.Erased{LSN: r.lsn, Time: segment.UnknownTime}
	if r.inBundle {
		e.Offsets = []uint64{r.offset}
	}
	return e
}

// add selects the reader's current message.
func (f *family) add(m *storedMessage, log *logscan.Reader) error {
	if f.selected[m.ref] = true; len(f.selected) > api.MaxErased {
		return errTooManyToErase
	}
	f.from = min(f.from, m.LSN())
	if m.duplicate != nil {
		return nil
	}
	f.learn(m, log)
	if len(m.id()) > 0 {
		f.ids[hostID{m.VHost(), string(m.id())}] = true
	}
	if len(f.duplicates) < maxDuplicateTests {
		f.duplicates = append(f.duplicates, duplicateTest{m.VHost(), history.DuplicatesOf(m.Record)})
		f.keys = append(f.keys, lookup.Duplicates(&m.header)...)
	}
	return nil
}

// learn notes what a member says about other records.
func (f *family) learn(m *storedMessage, log *logscan.Reader) {
	f.addLink(m.LSN(), m.link)
	for _, id := range m.queues {
		if q := log.Topology.Queue(id); q != nil && q.Stream && q.Arguments[policy.ArgFile] != nil { // a file is of no use without a piece
			f.addFile(q.ID, m.LSN())
		}
	}
	traced := log.Topology.MayHaveTraces(m.VHost()) // the binding may have ended before the commit
	if traced && len(m.id()) == 0 && !f.needsScan { // filters know a trace only by the property message_id
		f.needsScan, f.stale = true, true
	}
	if from := f.addTwin(m, traced, f.selected[m.ref]); from != 0 {
		f.reopen(from)
	}
}

// reopen notes that records from one on may belong to the family, although the current pass has not taken them.
func (f *family) reopen(from segment.LSN) { f.from, f.stale = min(f.from, from), true }

// addLink adds what the link of a member names.
func (f *family) addLink(member segment.LSN, link segment.Link) {
	switch {
	case link.InOtherGroup:
		f.abroad[groupRef{int(link.Group), namedBy(link)}] = true
	case link.Kind == segment.LinkFile:
		f.addFile(segment.QueueID(link.Original), member)
	case link.Original != 0:
		f.addOriginal(namedBy(link), member)
	}
}

func (f *family) addFile(stream segment.QueueID, member segment.LSN) {
	if f.files[stream] == 0 {
		f.files[stream], f.needsScan = member, true // no filter leads to the pieces
		f.reopen(segment.LSN(stream))
	}
}

func (f *family) addOriginal(ref storedRef, copied segment.LSN) {
	_, known := f.originals[ref]
	if guessed, met := f.members[ref]; !known && !f.selected[ref] && (!met || guessed) {
		f.originals[ref] = copied
		f.addKeys(ref.lsn, nil) // for the traces of an original that the log no longer has
		f.reopen(ref.lsn)
	}
}

// followOriginals follows links to the first originals in a log, which spares a pass for each step. visit gets their records.
func (f *family) followOriginals(log *logscan.Reader, among func(storedRef) bool, visit func(segment.Record)) {
	for looked := map[segment.LSN]bool{}; ; {
		wanted := map[segment.LSN]bool{}
		for ref := range f.originals {
			if !looked[ref.lsn] && among(ref) {
				wanted[ref.lsn], looked[ref.lsn] = true, true
			}
		}
		if len(wanted) == 0 {
			return
		}
		for cursor, found := range log.Lookup(slices.Values(slices.Sorted(maps.Keys(wanted)))) {
			if !found {
				continue
			}
			visit(cursor.Record())
			if cursor.Record().IsRouted() {
				p, _ := cursor.Record().Routed() // a malformed one links nothing
				link, _ := p.Link()
				f.addLink(cursor.LSN(), link)
			}
		}
	}
}

// addKeys has a trail stop where a message leaves its queues, because a retry may have given the copy another id, and at its traces.
func (f *family) addKeys(lsn segment.LSN, queues []segment.QueueID) {
	if len(f.keys) < maxFollowedKeys {
		f.keys = lookup.AppendFate(f.keys, lsn, queues)
	} else if !f.needsScan {
		f.needsScan, f.stale = true, true
	}
}

func (f *family) beginPass() { f.members, f.stale = map[storedRef]bool{}, false }

// take reports whether the next message of a pass belongs to the family, and how.
func (f *family) take(m *storedMessage, log *logscan.Reader) (k kinship, related bool) {
	if m.internal {
		if f.selected[m.ref] {
			return k, true
		}
		if m.link.Original != 0 {
			k, related = f.linkedAs(m)
			k.why = fmt.Sprint("an MQTT session's copy of ", m.link.Original)
			return k, related
		}
		return kinship{why: "note of a duplicate"}, m.duplicate != nil && f.hasDuplicate(m)
	}
	if k, related = f.linkedAs(m); !related && !m.isLinked() {
		k, related = f.unlinkedAs(m)
	}
	if related {
		f.members[m.ref] = k.guessed
	}
	if related && !k.guessed {
		f.learn(m, log)
	} else if f.addStranger(m) {
		f.reopen(1)
	}
	return k, related
}

// linkedAs says what the selection or a link makes of a message.
func (f *family) linkedAs(m *storedMessage) (_ kinship, related bool) {
	as := func(format string, args ...any) (kinship, bool) {
		return kinship{why: fmt.Sprintf(format, args...)}, true
	}
	copied, isOriginal := f.originals[m.ref]
	switch {
	case f.selected[m.ref]:
		return kinship{}, true
	case isOriginal && copied == 0:
		return as("original of a copy in another group")
	case isOriginal:
		return as("original of %d", copied)
	}
	what, named := "copy", namedBy(m.link)
	if m.link.Kind == segment.LinkTrace {
		what = "trace"
	}
	_, ofOriginal := f.originals[named]
	_, ofAbroad := f.abroad[groupRef{int(m.link.Group), named}]
	guessed, ofMember := f.members[named]
	switch file := f.files[segment.QueueID(m.link.Original)]; {
	case m.link.InOtherGroup && ofAbroad:
		if !f.needsScan { // its own copies may have nothing but its id
			f.needsScan, f.stale = true, true
		}
		return as("%s of %d in group %d", what, named.lsn, m.link.Group)
	case m.link.InOtherGroup:
	case file != 0 && m.link.Kind == segment.LinkFile:
		return as("announces the file of %d", file)
	case file != 0: // the announcement's link has passed to its trace
		return as("%s of the announcement of the file of %d", what, file)
	case ofOriginal, ofMember && !guessed:
		return as("%s of %d", what, named.lsn)
	}
	for _, id := range m.queues {
		if member := f.files[id.Plain()]; member != 0 {
			return as("piece of the file of %d", member)
		}
	}
	return kinship{fmt.Sprintf("%s of %d", what, named.lsn), true}, ofMember && !m.link.InOtherGroup
}

func (f *family) hasDuplicate(m *storedMessage) bool {
	return f.ids[hostID{m.VHost(), m.duplicate.MessageID}] || len(m.duplicate.Headers) > 0 &&
		slices.ContainsFunc(f.duplicates, func(t duplicateTest) bool { return t.vhost == m.VHost() && t.is(m.duplicate) })
}

// namedAbroad returns the originals in other groups that the members name, by group.
func (f *family) namedAbroad() map[int][]byte {
	entries, encoded := map[int][]segment.Erased{}, map[int][]byte{}
	for ref, named := range f.abroad {
		if named {
			entries[ref.group] = append(entries[ref.group], ref.entry())
		}
	}
	for group, all := range entries {
		encoded[group] = encodeErased(all)
	}
	return encoded
}

// encodeErased returns the payload of an erasure record. The entries may be in any order.
func encodeErased(all []segment.Erased) []byte {
	return segment.AppendErased(nil, (*erasure.Set)(nil).With(all).All())
}
