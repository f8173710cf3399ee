package load

import (
	"encoding/binary"
	"errors"
)

// Only a few fields of each delivery are read. Decoding all of its method and header would be a third of
// what the generator costs.

var errShortPayload = errors.New("a frame is truncated")

// peekDelivery reads the delivery tag and the redelivered flag of a basic.deliver, which follow class, method and the
// consumer's tag.
func peekDelivery(payload []byte) (tag uint64, redelivered bool, err error) {
	const before = 4
	if len(payload) <= before {
		return 0, false, errShortPayload
	}
	at := before + 1 + int(payload[before])
	if len(payload) < at+9 {
		return 0, false, errShortPayload
	}
	return binary.BigEndian.Uint64(payload[at:]), payload[at+8]&1 != 0, nil
}

// peekBodySize reads the size of the body from the payload of a HEADER frame, behind class and weight.
func peekBodySize(payload []byte) (uint64, error) {
	const before = 4
	if len(payload) < before+8 {
		return 0, errShortPayload
	}
	return binary.BigEndian.Uint64(payload[before:]), nil
}
