package message

import (
	"strconv"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// The headers that deduplication reads, apart from the one that a queue or an exchange names.
const (
	HeaderProducer = "x-producer"
	HeaderSequence = "x-sequence"
	headerCacheTTL = "x-cache-ttl"
)

// Producer is the producer's name and sequence number of a message. Name is nil if the message has none, and borrowed otherwise.
type Producer struct {
	Name     []byte
	Sequence int64
}

// ProducerOf reads the headers x-producer and x-sequence. Either alone is an ordinary header. Errors are *refusal.Error.
func ProducerOf(table amqp.RawTable) (Producer, error) {
	name, named, _ := table.Lookup(HeaderProducer)
	sequence, numbered, _ := table.Lookup(HeaderSequence)
	if !named || !numbered {
		return Producer{}, nil
	}
	text, ok := name.Longstr()
	if !ok || len(text) == 0 {
		return Producer{}, invalidHeader(HeaderProducer, "the producer's name, as a string that is not empty")
	}
	n, ok := count(sequence)
	if !ok {
		return Producer{}, invalidHeader(HeaderSequence, "an integer of 0 or more")
	}
	return Producer{text, n}, nil
}

// CacheTTL returns for how many milliseconds the message wants its key to be remembered, or 0 if it does not say. Errors are *refusal.Error.
func CacheTTL(table amqp.RawTable) (int64, error) {
	value, found, _ := table.Lookup(headerCacheTTL)
	if !found {
		return 0, nil
	}
	ms, ok := count(value)
	if !ok {
		return 0, invalidHeader(headerCacheTTL, "milliseconds, as an integer of 0 or more")
	}
	return min(ms, maxExpiration), nil
}

// AppendKey appends the value of a header in a form that is equal for equal values. An integer equals its decimal text, because some
// protocols have only text.
func AppendKey(dst []byte, value amqp.Value) []byte {
	if n, ok := value.Int(); ok {
		return strconv.AppendInt(append(dst, 'S'), n, 10)
	}
	return append(append(dst, value.Type), value.Data...)
}

// count reads an integer of 0 or more, or the text of one.
func count(value amqp.Value) (int64, bool) {
	if text, ok := value.Longstr(); ok {
		n, err := strconv.ParseInt(string(text), 10, 64)
		return n, err == nil && n >= 0
	}
	n, ok := value.Int()
	return n, ok && n >= 0
}

func invalidHeader(name, expected string) error {
	return refusal.InvalidMessage.Errorf("invalid header '%s': expected %s", name, expected)
}
