package render

import (
	"bytes"
	"encoding/binary"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
)

// secretFields are the fields of topology records that no output shows.
var secretFields = []string{"password_hash", schema.SecretValue}

// maskedPayload returns a record's payload with asterisks in place of its secret fields. It searches instead of decoding, so that it also
// works for a malformed record.
func maskedPayload(r segment.Record) []byte {
	if r.Kind() != segment.KindTopology && r.Kind() != segment.KindTopologySnapshot {
		return r.Payload()
	}
	payload := bytes.Clone(r.Payload())
	for _, name := range secretFields {
		head := append(append([]byte{byte(len(name))}, name...), 'S') // a long string follows, after its length
		for _, rest, found := bytes.Cut(payload, head); found && len(rest) >= 4; _, rest, found = bytes.Cut(rest, head) {
			value := rest[4:]
			for i := range min(uint64(binary.BigEndian.Uint32(rest)), uint64(len(value))) {
				value[i] = '*'
			}
		}
	}
	return payload
}
