package aside

import (
	"errors"
	"fmt"
	"hash/crc32"
	"math"
	"strings"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

const queuePrefix, mqttPrefix = "set-aside.", "mqtt."

// Queue returns the name of a carrier's queue.
func Queue(carrier string) string {
	name := queuePrefix + carrier
	if len(name) > math.MaxUint8 {
		return fmt.Sprintf("%s-%08x", shorten(name, 240), crc32.ChecksumIEEE([]byte(name)))
	}
	return name
}

// MQTTQueue is Queue for an MQTT bridge. Like a session's queue, it is open only to users who may read all topics.
func MQTTQueue(bridge string) string { return Queue(mqttPrefix + bridge) }

// MoveQueue is Queue for a move from a queue. It is open only to users who may read that queue.
func MoveQueue(source string) string { return Queue("move." + source) }

// IsMQTTQueue reports whether a name is one that [MQTTQueue] returns.
func IsMQTTQueue(name string) bool { return strings.HasPrefix(name, queuePrefix+mqttPrefix) }

// IsQueue reports whether a name is one that [Queue] returns.
func IsQueue(name string) bool { return strings.HasPrefix(name, queuePrefix) }

// Arguments returns the arguments of the queue. With them, no policy of Millrace drops a message.
func Arguments() amqp.Table {
	return amqp.Table{"x-queue-type": "classic", "x-overflow": "reject-publish"}
}

// The headers of a note.
const (
	causeHeader      = "x-set-aside-cause"
	queueHeader      = "x-set-aside-queue"
	exchangeHeader   = "x-set-aside-exchange"
	keyHeader        = "x-set-aside-routing-key"
	expirationHeader = "x-original-expiration" // stays after a retry
)

// maxCause is the length of the longest cause, in bytes.
const maxCause = 500

// Note says why a message was set aside, and where in the same virtual host a retry sends it. Without a queue, that is every queue to
// which the exchange routes the key. Without an exchange too, the operator must name a destination.
type Note struct {
	Cause         string
	Queue         string
	Exchange, Key string
}

// AppendTo appends a content header with the note added. The message becomes persistent and loses its expiration, so that it waits for an
// operator.
func (n Note) AppendTo(dst, header []byte) ([]byte, error) {
	h, err := amqp.ParseHeader(header)
	if err == nil {
		h, err = amqp.ParseHeader(h.AppendWithEncoded(nil, amqp.PropertyDeliveryMode, []byte{byte(amqp.Persistent)}))
	}
	if err != nil {
		return dst, fmt.Errorf("a message's properties: %w", err)
	}
	fields := amqp.Table{causeHeader: shorten(n.Cause, maxCause), queueHeader: n.Queue, exchangeHeader: n.Exchange, keyHeader: n.Key}
	replaced := Headers()
	header = h.Raw
	if h.Has(amqp.PropertyExpiration) {
		fields[expirationHeader], replaced = string(h.Expiration()), append(replaced, expirationHeader)
		header = h.AppendWithout(nil, amqp.PropertyExpiration)
	}
	noted, ok := amqp.AppendWithFields(dst, header, fields.Raw(), replaced...)
	if !ok {
		return dst, errors.New("a message has a malformed headers table")
	}
	return noted, nil
}

// Headers returns the names of the headers that a retry removes.
func Headers() []string { return []string{causeHeader, queueHeader, exchangeHeader, keyHeader} }

// NoteIn returns the note in a headers table.
func NoteIn(headers amqp.RawTable) (n Note, found bool) {
	text := func(name string) string {
		value, _, _ := headers.Lookup(name)
		text, _ := value.Longstr()
		return string(text)
	}
	n = Note{Cause: text(causeHeader), Queue: text(queueHeader), Exchange: text(exchangeHeader), Key: text(keyHeader)}
	return n, n.Cause != ""
}

func shorten(text string, bytes int) string {
	return strings.ToValidUTF8(text[:min(len(text), bytes)], "")
}
