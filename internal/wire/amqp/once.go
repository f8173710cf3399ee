package amqp

import "encoding/binary"

// These additions to the transfer extension let a client forward each message exactly once. docs/spec/transfer.md describes them.
const (
	// OnceProperty is true in the server's properties if it has them.
	OnceProperty = "millrace_once"
	// OriginArgument is an argument of basic.consume, beside [TransferArgument]. It asks for the [Origin] of each delivery.
	OriginArgument = "x-transfer-origin"
	// SettledArgument is an argument of a passive queue.declare, whose queue is ignored. The answer waits until all earlier acknowledgements are safe.
	SettledArgument = "x-transfer-settled"
	// RecordArgument is an argument of basic.consume, beside [OriginArgument]. It asks for [Origin.Record].
	RecordArgument = "x-transfer-record"
	// RewindArgument is an argument of basic.consume. If the stream ends before the consumer's offset, it is read from its first message.
	RewindArgument = "x-transfer-rewind"
)

// Token is an opaque name.
type Token [16]byte

// LogRecord names a record of a cluster or a single node. The zero value names none.
type LogRecord struct {
	LSN   uint64
	Group uint32
}

const logRecordSize = 8 + 4

func (r LogRecord) append(dst []byte) []byte {
	if r.LSN == 0 {
		return dst
	}
	return binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(dst, r.LSN), r.Group)
}

// cutLogRecord takes a LogRecord from the end of p, unless fewer than least bytes would be left.
func cutLogRecord(p []byte, least int) (r LogRecord, before []byte) {
	at := len(p) - logRecordSize
	if at < least || binary.BigEndian.Uint64(p[at:]) == 0 {
		return r, p
	}
	return LogRecord{binary.BigEndian.Uint64(p[at:]), binary.BigEndian.Uint32(p[at+8:])}, p[:at]
}

// Origin follows the fields of basic.deliver, unless it is zero.
type Origin struct {
	// Message is the same each time that a queue delivers a message, until the queue has an undo or a seek. No other message has it.
	Message Token
	// Channel names the channel that holds the delivery, for [StampSettles]. It is a secret. In a replay it is a [PositionToken].
	Channel Token
	// Moved says that a move or dead-lettering brought the message to its queue, not a publisher. See [MovedArgument].
	Moved bool
	// Record has the message. See [RecordArgument].
	Record LogRecord
}

// PositionToken returns the [Origin.Channel] of a delivery that replays a queue. The position is that of the header x-record.
func PositionToken(position uint64) (t Token) {
	binary.BigEndian.PutUint64(t[8:], position)
	return t
}

// Position returns the position in a [PositionToken], or 0 for any other origin.
func (o *Origin) Position() uint64 {
	if binary.BigEndian.Uint64(o.Channel[:8]) != 0 {
		return 0
	}
	return binary.BigEndian.Uint64(o.Channel[8:])
}

const originSize = 2 * len(Token{})

// Append appends the origin to the payload of basic.deliver.
func (o *Origin) Append(dst []byte) []byte {
	if *o == (Origin{}) {
		return dst
	}
	if dst = append(append(dst, o.Message[:]...), o.Channel[:]...); o.Moved {
		dst = append(dst, 1)
	}
	return o.Record.append(dst)
}

func (d *decoder) origin() (o Origin) {
	record, rest := cutLogRecord(d.buf[d.off:], originSize)
	if len(rest) == originSize || len(rest) == originSize+1 && rest[originSize] == 1 {
		if o = (Origin{Token(rest), Token(rest[len(Token{}):]), len(rest) > originSize, record}); o != (Origin{}) {
			d.off = len(d.buf)
		}
	}
	return o
}

// StampKind says what the name and the number of a [Stamp] are.
type StampKind uint8

// The kinds of stamps.
const (
	// StampNumbered has a producer and a sequence number, which are not stored with the message. Each queue drops a pair that it knows.
	StampNumbered StampKind = 1
	// StampSettles has the [Origin.Channel] and the tag of a delivery of the same broker. The publish and the removal of that message are
	// one batch of the log. Nothing is stored if the channel no longer has the message.
	StampSettles StampKind = 2
)

// Stamp follows the fields of a basic.publish with a [Ticket] or of a replay, unless it is zero.
type Stamp struct {
	Number uint64
	Name   Token
	Kind   StampKind // 0 if there are no name and number
	// Follows has the message refused if the channel's previous one was refused or returned, so that it cannot overtake that one.
	Follows bool
	// Original is the [Origin.Record] of the message. A broker that has [ReplayProperty] takes it, and believes only its own bridges.
	Original LogRecord
}

const (
	stampSize    = 1 + len(Token{}) + 8
	stampFollows = 0x80
)

// Present reports whether the stamp says anything.
func (s *Stamp) Present() bool { return s.Kind != 0 || s.Follows }

func (s *Stamp) append(dst []byte) []byte {
	if !s.Present() {
		return dst
	}
	first := byte(s.Kind)
	if s.Follows {
		first |= stampFollows
	}
	return s.Original.append(binary.BigEndian.AppendUint64(append(append(dst, first), s.Name[:]...), s.Number))
}

func (d *decoder) stamp() Stamp {
	original, rest := cutLogRecord(d.buf[d.off:], stampSize)
	if len(rest) != stampSize || rest[0] == 0 {
		return Stamp{}
	}
	d.off = len(d.buf)
	return Stamp{
		Kind: StampKind(rest[0] &^ stampFollows), Follows: rest[0]&stampFollows != 0,
		Name: Token(rest[1:]), Number: binary.BigEndian.Uint64(rest[stampSize-8:]), Original: original,
	}
}
