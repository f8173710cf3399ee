package inspect

import (
	"fmt"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/wal/lookup"
)

// explainLink is the record from which a message was made.
type explainLink struct {
	Kind   string      `json:"kind"`
	LSN    segment.LSN `json:"lsn"`
	Offset *uint64     `json:"offset,omitempty"` // in a bundle
	Group  *uint32     `json:"group,omitempty"`  // if it is another one

	kind segment.LinkKind
}

// linkWords has the name of each kind of link, and the start of its sentence.
var linkWords = [...]struct{ name, sentence string }{
	segment.LinkCopy:   {"copy", "A copy of message"},
	segment.LinkReplay: {"replay", "A replay of message"},
	segment.LinkTrace:  {"trace", "A trace of message"},
	segment.LinkShovel: {"bridge", "A bridge's copy of message"},
	segment.LinkFile:   {"file", "Announces a file, whose pieces are in the stream of record"},
}

// linkOf returns nil if a message names no original.
func linkOf(p *segment.Publish) *explainLink {
	link, _ := p.Link() // a malformed one names none
	if link.Original == 0 {
		return nil
	}
	l := &explainLink{Kind: linkWords[link.Kind].name, LSN: link.Original, kind: link.Kind}
	if link.InBundle {
		l.Offset = &link.Offset
	}
	if link.InOtherGroup {
		l.Group = &link.Group
	}
	return l
}

func (l *explainLink) String() string {
	text := fmt.Sprint(linkWords[l.kind].sentence, " ", l.LSN)
	if l.Offset != nil {
		text += fmt.Sprint(", offset ", *l.Offset)
	}
	if l.Group != nil {
		text += fmt.Sprint(", in group ", *l.Group)
	}
	return text
}

// derived returns the first replays, traces and bridged copies of the message that the user may see. No event names them, as one does a
// dead letter. It moves the reader, so the explanation cannot be printed afterwards.
func (e *explanation) derived() (found []segment.LSN) {
	reader, lsn := e.log, e.record.LSN()
	_, offset := e.publish.StreamOffsets().First()
	trail := e.filters.Trail(lsn, 0, func() lookup.Query { return lookup.Query{Keys: []lookup.Key{lookup.Derived(lsn)}} })
	for len(found) < maxExplained && trail.Next() {
		if reader.Record().Kind() != segment.KindPublish || reader.Hidden() || reader.IsInternal() {
			continue
		}
		p, _ := reader.Record().Publish() // a malformed one has no link
		if link, _ := p.Link(); link.Original == lsn && !link.IsPlain() && !link.InOtherGroup && (!link.InBundle || link.Offset == offset) {
			found = append(found, reader.LSN())
		}
	}
	return found
}
