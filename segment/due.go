package segment

import "encoding/binary"

// routeDue is the first byte of a due time in a route. The time follows as a uvarint.
const routeDue = 7

// Due returns the time before which queues do not deliver the message, in ms since 1970. It is 0 if the message is not scheduled.
func (p Publish) Due() int64 {
	_, route, _ := cutOffsets(p.Route)
	route, _ = skipLink(route)
	due, _, _ := cutDue(route)
	return due
}

func appendDue(dst []byte, due int64) []byte {
	return binary.AppendUvarint(append(dst, routeDue), uint64(min(due, MaxWaitTime)))
}

// cutDue splits a route without offsets and link into its due time, if it has one, and its queues.
func cutDue(route []byte) (due int64, queues []byte, err error) {
	if len(route) == 0 || route[0] != routeDue {
		return 0, route, nil
	}
	at, used := binary.Uvarint(route[1:])
	if used <= 0 || at == 0 || at > MaxWaitTime {
		return 0, nil, corrupt(0, 0, "bad due time")
	}
	return int64(at), route[1+used:], nil
}
