package message

import (
	"github.com/millrace-mq/millrace/server/amqp"
)

// The headers that tell of the deliveries before this one (QQ-02).
const (
	headerDeliveryCount = "x-delivery-count"
	headerAcquiredCount = "x-acquired-count"
)

// WithReturns returns a copy of a stored content header that says how often the message came back. A header
// that cannot be read goes out as it came (WIRE-14).
func WithReturns(stored []byte, acquisitions, failures int64) []byte {
	fields := amqp.AppendField(nil, headerAcquiredCount, acquisitions)
	if failures > 0 {
		fields = amqp.AppendField(fields, headerDeliveryCount, failures)
	}
	header, _ := withFields(nil, stored, fields, headerDeliveryCount, headerAcquiredCount)
	return header
}
