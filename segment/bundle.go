package segment

import "encoding/binary"

// A bundle is a publish whose body holds several messages for one stream. Its route describes them after the offset, which is that of
// the first message: the byte routeBundle, the length of the description as a uvarint, and the description. Package internal/bundle
// encodes the description and the body.
const routeBundle = 9

// Bundle returns the description of a bundle, or nil if the publish is one message.
func (p Publish) Bundle() []byte {
	_, route, _ := cutPart(p.Route, routeOffsets)
	description, _, _ := cutPart(route, routeBundle)
	return description
}

// IsBundle reports whether the record is a publish that holds a bundle.
func (r Record) IsBundle() bool {
	const route = RecordHeaderSize + publishFixed
	if r.Kind() != KindPublish || len(r) <= route || r[route] != routeOffsets {
		return false
	}
	if _, next, _ := cutPart(r[route:], routeOffsets); len(next) == 0 || next[0] != routeBundle { // each delivery of a stream asks
		return false
	}
	p, _ := r.Publish()
	return p.Bundle() != nil
}

func appendBundle(dst, description []byte) []byte {
	return append(binary.AppendUvarint(append(dst, routeBundle), uint64(len(description))), description...)
}
