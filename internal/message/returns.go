package message

import (
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// The headers that count earlier deliveries (QQ-02).
const (
	headerDeliveryCount = "x-delivery-count"
	headerAcquiredCount = "x-acquired-count"
)

// headerRetryCount counts the retry steps that a rejected message has waited for.
const headerRetryCount = "x-retry-count"

// WithRetries is like WithReturns, for the number of retries.
func WithRetries(stored []byte, retries uint8) []byte {
	header, _ := withFields(nil, stored, amqp.AppendInt64Field(make([]byte, 0, fieldsSize), headerRetryCount, int64(retries)), headerRetryCount)
	return header
}

// WithReturns returns a copy of a stored content header that says how often the message was requeued. A header that cannot be decoded is
// returned unchanged (WIRE-14).
func WithReturns(stored []byte, acquisitions, failures int64) []byte {
	fields := amqp.AppendField(nil, headerAcquiredCount, acquisitions)
	if failures > 0 {
		fields = amqp.AppendField(fields, headerDeliveryCount, failures)
	}
	header, _ := withFields(nil, stored, fields, headerDeliveryCount, headerAcquiredCount)
	return header
}
