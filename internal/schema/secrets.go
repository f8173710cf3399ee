package schema

import (
	"bytes"
	"encoding/binary"
)

// SecretValue is the field of [SetVHostParameter] that holds the value, with its passwords.
const SecretValue = "secret_value"

// SecretFields are the fields of topology records that no tool shows and the audit trail does not keep. Callers must not modify it.
var SecretFields = []string{"password_hash", SecretValue}

// Masked returns a copy of the payload of a topology record or snapshot, with asterisks in place of its secret fields. It searches
// instead of decoding, so that it also works for a malformed record.
func Masked(payload []byte) []byte {
	payload = bytes.Clone(payload)
	for _, name := range SecretFields {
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
