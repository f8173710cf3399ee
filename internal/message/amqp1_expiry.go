package message

import (
	"time"

	wire "github.com/millrace-mq/millrace/internal/amqp1"
)

// withoutPastExpiry returns a dead letter's properties without an absolute-expiry-time that has passed. JMS clients would not show the
// message to their application.
func withoutPastExpiry(section wire.Value) wire.Value {
	var p wire.Properties
	if len(section) == 0 || p.Decode(section) != nil {
		return section
	}
	if at, ok := p[wire.AbsoluteExpiryTime].Int(); !ok || at <= 0 || at > time.Now().Add(clockTolerance).UnixMilli() {
		return section
	}
	p[wire.AbsoluteExpiryTime] = nil
	return p.Append(nil)
}

// clockTolerance is how far the clocks of clients may be ahead of the broker's.
const clockTolerance = time.Minute
