package message

import (
	"github.com/millrace-mq/millrace/server/amqp"
)

// The headers that tell of the deliveries before this one (QQ-02).
const (
	headerDeliveryCount = "x-delivery-count"
	headerAcquiredCount = "x-acquired-count"
)

// headerRetryCount tells how many retry steps a rejected message has waited for.
const headerRetryCount = "x-retry-count"

// WithRetries is like WithReturns, for the number of retries.
func WithRetries(stored []byte, retries uint8) []byte {
	header, _ := withFields(nil, stored, amqp.AppendInt64Field(make([]byte, 0, fieldsSize), headerRetryCount, int64(retries)), headerRetryCount)
	return header
}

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
