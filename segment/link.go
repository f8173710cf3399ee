package segment

import (
	"encoding/binary"
	"math"
)

// Link ties a copy to the message that the broker made it from. Dead letters, messages whose delay is over, replays of an exchange's
// history and moved messages are copies. The zero value is no link.
type Link struct {
	// Original is the record that was copied, which may be a copy itself.
	Original LSN
	// Exchange is where the routing of a publish with [FlagForwarded] began; empty if it went straight to a queue.
	Exchange string
}

// routeLinked is the first byte of a link in a route.
const routeLinked = 5

// maxLinkExchange is the longest name that a link can hold.
const maxLinkExchange = math.MaxUint8

// Link returns the link of a copy. It is zero for a message that a client published, and for copies that older versions wrote.
func (p Publish) Link() (Link, error) {
	_, route, _ := cutOffsets(p.Route)
	original, exchange, _, err := cutLink(route)
	return Link{original, string(exchange)}, err
}

func appendLink(dst []byte, l Link) []byte {
	dst = binary.AppendUvarint(append(dst, routeLinked), uint64(l.Original))
	return append(append(dst, byte(len(l.Exchange))), l.Exchange...)
}

// cutLink splits a route without offsets into its link, if it has one, and its queues.
func cutLink(route []byte) (original LSN, exchange, queues []byte, err error) {
	if len(route) == 0 || route[0] != routeLinked {
		return 0, nil, route, nil
	}
	if lsn, used := binary.Uvarint(route[1:]); used > 0 && lsn != 0 {
		if exchange, queues, ok := cutShortString(route[1+used:]); ok {
			return LSN(lsn), exchange, queues, nil
		}
	}
	return 0, nil, nil, corrupt(0, 0, "bad link to an original")
}
