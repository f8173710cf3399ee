package archive

import (
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/millrace-mq/millrace/segment"
)

// Message is one message of an archive.
type Message struct {
	LSN      segment.LSN   // of its record in the log that it comes from; 0: it comes from no log
	Time     time.Time     // when that log took it in, to the millisecond; zero: not known
	Flags    segment.Flags // of its record
	VHost    string        // virtual host's name
	Exchange string        // that it was published to; empty is the default exchange
	Key      string        // routing key
	Queues   []string      // that it was routed or restored to, by name
	Header   []byte        // payload of the content header's frame, as it was on the wire
	Body     []byte
	// Released names those of Queues in which the message does not wait, whatever its headers say.
	Released []string
	// Original is the record of which a moved, forwarded or dead-lettered message is a copy, perhaps through others; 0 if none is known.
	Original segment.LSN
	// Due is when the message is due, if its headers do not say: it was rescued from a deleted delayed exchange. Otherwise it is zero.
	Due time.Time
	// Following is how many messages follow it in its record. Only those of the stream protocol share one.
	Following int
	// Ready is when a scheduled message takes its place in its queue: when it is due, or was released. Otherwise it is zero.
	Ready time.Time
	// Lag is how long before Time the broker received the message. A queue compares that moment with the Ready of others.
	Lag time.Duration
	// Part is one more than the stream offset of a message in a bundle. It is 0 if the message has a record of its own.
	Part uint64
	// Replays is the record that one or more replays have made this copy from, and ReplaysPart the Part of that message. Both are 0 for other messages.
	Replays     segment.LSN
	ReplaysPart uint64
}

// The fields of a message, in the order in which they are written; docs/spec/archive.md.
const (
	messageLSN         protowire.Number = 1
	messageTime        protowire.Number = 2
	messageFlags       protowire.Number = 3
	messageVHost       protowire.Number = 4
	messageExchange    protowire.Number = 5
	messageKey         protowire.Number = 6
	messageQueue       protowire.Number = 7
	messageHeader      protowire.Number = 8
	messageBody        protowire.Number = 9
	messageReleased    protowire.Number = 10
	messageOriginal    protowire.Number = 11
	messageDue         protowire.Number = 12
	messageFollowing   protowire.Number = 13
	messageReady       protowire.Number = 14
	messageLag         protowire.Number = 15
	messagePart        protowire.Number = 16
	messageReplays     protowire.Number = 17
	messageReplaysPart protowire.Number = 18
)

// AppendMessage appends a message as it is encoded in an archive.
func AppendMessage(dst []byte, m *Message) []byte { return m.append(dst) }

// ParseMessage reads the result of [AppendMessage]. The message borrows its header and body from data.
func ParseMessage(data []byte) (*Message, error) {
	m := new(Message)
	return m, m.decode(data, names{})
}

// append appends the message's fields. What is zero or empty is left out.
func (m *Message) append(dst []byte) []byte {
	dst = appendNumber(dst, messageLSN, uint64(m.LSN))
	dst = appendTime(dst, messageTime, m.Time)
	dst = appendNumber(dst, messageFlags, uint64(m.Flags))
	dst = appendText(dst, messageVHost, m.VHost)
	dst = appendText(dst, messageExchange, m.Exchange)
	dst = appendText(dst, messageKey, m.Key)
	for _, name := range m.Queues { // one without a name would count, too
		dst = protowire.AppendTag(dst, messageQueue, protowire.BytesType)
		dst = protowire.AppendString(dst, name)
	}
	dst = appendText(dst, messageHeader, m.Header)
	dst = appendText(dst, messageBody, m.Body)
	for _, name := range m.Released {
		dst = protowire.AppendString(protowire.AppendTag(dst, messageReleased, protowire.BytesType), name)
	}
	dst = appendNumber(dst, messageOriginal, uint64(m.Original))
	dst = appendTime(dst, messageDue, m.Due)
	dst = appendNumber(dst, messageFollowing, uint64(m.Following))
	dst = appendTime(dst, messageReady, m.Ready)
	dst = appendNumber(dst, messageLag, uint64(m.Lag.Milliseconds()))
	dst = appendNumber(dst, messagePart, m.Part)
	dst = appendNumber(dst, messageReplays, uint64(m.Replays))
	return appendNumber(dst, messageReplaysPart, m.ReplaysPart)
}

// size is about how many bytes append appends, and no fewer.
func (m *Message) size() int {
	const fields = 168 // tags, lengths and numbers
	n := fields + len(m.VHost) + len(m.Exchange) + len(m.Key) + len(m.Header) + len(m.Body)
	for _, name := range m.Queues {
		n += len(name) + 8
	}
	for _, name := range m.Released {
		n += len(name) + 8
	}
	return n
}

// decode reads a message's fields. Header and body are borrowed from data; names are kept in known, for most messages
// have the same.
func (m *Message) decode(data []byte, known names) error {
	*m = Message{Queues: m.Queues[:0]}
	return eachField(data, func(f field) error {
		switch f.number {
		case messageLSN:
			m.LSN = segment.LSN(f.uint())
		case messageTime:
			m.Time = f.time()
		case messageFlags:
			m.Flags = segment.Flags(f.uint())
		case messageVHost:
			m.VHost = known.of(f.bytes())
		case messageExchange:
			m.Exchange = known.of(f.bytes())
		case messageKey:
			m.Key = known.of(f.bytes())
		case messageQueue:
			m.Queues = append(m.Queues, known.of(f.bytes()))
		case messageReleased:
			m.Released = append(m.Released, known.of(f.bytes()))
		case messageOriginal:
			m.Original = segment.LSN(f.uint())
		case messageFollowing:
			m.Following = int(f.uint())
		case messageReady:
			m.Ready = f.time()
		case messageLag:
			m.Lag = time.Duration(f.uint()) * time.Millisecond
		case messagePart:
			m.Part = f.uint()
		case messageReplays:
			m.Replays = segment.LSN(f.uint())
		case messageReplaysPart:
			m.ReplaysPart = f.uint()
		case messageDue:
			m.Due = f.time()
		case messageHeader:
			m.Header = f.bytes()
		case messageBody:
			m.Body = f.bytes()
		}
		return f.err
	})
}

// names are strings that were seen.
type names map[string]string

// manyNames bounds them: routing keys may be different in each message.
const manyNames = 10_000

func (n names) of(text []byte) string {
	if known, ok := n[string(text)]; ok {
		return known
	}
	if len(n) >= manyNames {
		clear(n)
	}
	made := string(text)
	n[made] = made
	return made
}
