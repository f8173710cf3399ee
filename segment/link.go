package segment

import (
	"encoding/binary"
	"math"
)

// LinkKind says what a record is to the one that its [Link] names.
type LinkKind uint8

const (
	// LinkCopy is the message itself, which the broker has passed on: a dead letter, a message whose delay is over, a replay of an
	// exchange's history, or a message that was moved within its virtual host.
	LinkCopy LinkKind = iota
	// LinkReplay is the message itself, which an operator has sent again from the log.
	LinkReplay
	// LinkTrace reports on a message, and has its body. It names no original if the message was not stored first. The packet that
	// an MQTT session keeps of a message has this kind too.
	LinkTrace
	// LinkShovel is the message as a bridge has copied it, or has brought it from another virtual host or group.
	LinkShovel
	// LinkFile announces a file. Its original is the declaration of the stream that has the pieces.
	LinkFile

	linkKinds
)

// Link ties a record to the one that it was made from. The zero value is no link. Package copies decides which links make two records the
// same message.
type Link struct {
	// Original is the record that was copied, which may be a copy itself.
	Original LSN
	// Exchange is where the routing of a publish with [FlagForwarded] began; empty if it went straight to a queue.
	Exchange string
	// Offset is the stream offset of the message in the original. It is set only with InBundle.
	Offset uint64
	// Group is the group whose log has the original. It is set only with InOtherGroup.
	Group uint32
	// Distance, unless 0, is how many records earlier the original is in the same batch. It is stored in place of Original, which is
	// unknown until the log has the batch.
	Distance uint32

	Kind         LinkKind
	InBundle     bool
	InOtherGroup bool
}

// The first byte of a link in a route. The second layout needs [FeatureLinkKinds].
const (
	routeLinked     = 5
	routeLinkedKind = 11
)

// The flags of the second layout.
const (
	linkInBundle = 1 << iota
	linkInOtherGroup
	linkInBatch
)

const (
	// maxLinkExchange is the longest name that a link can hold.
	maxLinkExchange = math.MaxUint8
	// linkFixed bounds the bytes of a link besides that name.
	linkFixed = 4 + 3*binary.MaxVarintLen64
)

// Exists reports whether l is a link.
func (l *Link) Exists() bool { return l.Original != 0 || l.Kind != LinkCopy }

// IsPlain reports whether a version without [FeatureLinkKinds] can read the link.
func (l *Link) IsPlain() bool {
	return l.Kind == LinkCopy && !l.InBundle && !l.InOtherGroup && l.Distance == 0
}

// Link returns the link of a publish. It is zero for a message that a client published, and for some copies that older versions wrote.
func (p Publish) Link() (l Link, _ error) {
	_, route, _ := cutOffsets(p.Route)
	if !beginsWithLink(route) {
		return l, nil
	}
	exchange, _, ok := l.decode(route)
	if !ok {
		return Link{}, errBadLink()
	}
	if l.Exchange = string(exchange); l.Distance != 0 && p.lsn > LSN(l.Distance) {
		l.Original = p.lsn - LSN(l.Distance)
	}
	return l, nil
}

func errBadLink() error { return corrupt(0, 0, "bad link to an original") }

func appendLink(dst []byte, l *Link) []byte {
	if l.IsPlain() {
		dst = binary.AppendUvarint(append(dst, routeLinked), uint64(l.Original))
		return append(append(dst, byte(len(l.Exchange))), l.Exchange...)
	}
	dst = append(dst, routeLinkedKind, byte(l.Kind), 0)
	flags, original := len(dst)-1, uint64(l.Original)
	if l.Distance != 0 {
		dst[flags], original = linkInBatch, uint64(l.Distance)
	}
	dst = binary.AppendUvarint(dst, original)
	if l.InBundle {
		dst[flags] |= linkInBundle
		dst = binary.AppendUvarint(dst, l.Offset)
	}
	if l.InOtherGroup {
		dst[flags] |= linkInOtherGroup
		dst = binary.AppendUvarint(dst, uint64(l.Group))
	}
	return append(append(dst, byte(len(l.Exchange))), l.Exchange...)
}

func beginsWithLink(route []byte) bool {
	return len(route) > 0 && (route[0] == routeLinked || route[0] == routeLinkedKind)
}

// skipLink returns what follows the link, if there is one, in a route without offsets.
func skipLink(route []byte) ([]byte, error) {
	if !beginsWithLink(route) {
		return route, nil
	}
	var l Link
	if _, rest, ok := l.decode(route); ok {
		return rest, nil
	}
	return nil, errBadLink()
}

// decode sets the fields of the link that a route begins with, except Exchange.
func (l *Link) decode(route []byte) (exchange, rest []byte, ok bool) {
	var flags byte
	if rest = route[1:]; route[0] == routeLinkedKind {
		if len(rest) < 2 || rest[0] >= byte(linkKinds) {
			return nil, nil, false
		}
		l.Kind, flags, rest = LinkKind(rest[0]), rest[1], rest[2:]
	}
	ok = true
	number := func(most uint64) uint64 {
		n, used := binary.Uvarint(rest)
		ok, rest = ok && used > 0 && n <= most, rest[max(used, 0):]
		return n
	}
	if flags == linkInBatch {
		l.Distance = uint32(number(math.MaxUint32))
		ok = ok && l.Distance != 0
	} else {
		l.Original = LSN(number(math.MaxUint64))
		ok = ok && flags < linkInBatch
	}
	if l.InBundle = flags&linkInBundle != 0; l.InBundle {
		l.Offset = number(math.MaxUint64)
	}
	if l.InOtherGroup = flags&linkInOtherGroup != 0; l.InOtherGroup {
		l.Group = uint32(number(math.MaxUint32))
	}
	exchange, rest, named := cutShortString(rest)
	return exchange, rest, ok && named && l.isValid()
}

// isValid reports whether the fields of a link fit together.
func (l *Link) isValid() bool {
	switch elsewhere := l.InBundle || l.InOtherGroup; {
	case l.Kind >= linkKinds:
		return false
	case l.Distance != 0:
		return l.Kind != LinkCopy && !elsewhere
	default:
		return l.Original != 0 || l.Kind == LinkTrace && !elsewhere
	}
}
