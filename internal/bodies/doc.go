// Package bodies makes message bodies readable. It decompresses them, converts text to UTF-8, and turns Protobuf, Avro, MessagePack and
// CBOR into JSON. Every command and page that shows or searches a body uses it. Routing and delivery never do.
//
// There is one view of a body, [Decoder.Decode]. A filter that looks for text tries each reading of it, with and without JSON's escapes:
// see [Decoder.Holds]. [Matcher] applies such tests and selectors, and says when a body was needed but could not be read.
//
//	formats, err := bodies.Flags(flags).Load() // after the flags are parsed; nil unless they ask for decoding
//	d := bodies.Decoder{Formats: formats}
//	shown := d.Decode(&header, body)
//
// [Formats] and [Schemas] are immutable. A [Decoder] belongs to one goroutine. The package starts none.
//
// # Limits
//
// Any publisher can write a body, and a few bytes can claim a billion elements. The libraries limit single arrays at most, not their sum.
// So this package walks the arrays, maps and records, counts them, and writes JSON as it goes; the libraries parse the schemas and decode
// the values. A Protobuf message is counted first, and then decoded whole by its library.
//
// The libraries' own JSON does not suit selectors: protojson quotes 64-bit integers, and the others fail on NaN or on keys that are not
// strings. docs/reference/bodies.md describes ours.
package bodies
