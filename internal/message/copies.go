package message

import (
	"errors"

	"github.com/millrace-mq/millrace/internal/message/routingkey"
	"github.com/millrace-mq/millrace/internal/message/xnative"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
)

// The headers that name further routing keys.
const (
	HeaderCopies      = "CC"
	HeaderBlindCopies = "BCC"
)

// hidden are the flags of messages with headers that clients of AMQP 0-9-1 must not see.
const hidden = segment.FlagBlindCopies | segment.FlagNative | segment.FlagAMQP1

// HasHidden reports whether a message has headers that clients of AMQP 0-9-1 must not see.
func HasHidden(flags segment.Flags) bool { return flags&hidden != 0 }

// VisibleHeader is the header as clients of AMQP 0-9-1 may see it.
func (m *Message) VisibleHeader() []byte { return Visible(m.Header.Raw, m.Flags) }

// Visible returns the payload of a content header without BCC (CC-02) and the headers of other protocols. A table that becomes empty is
// kept if an AMQP 0-9-1 client sent it. A header that cannot be decoded is returned unchanged.
func Visible(raw []byte, flags segment.Flags) []byte {
	if !HasHidden(flags) {
		return raw
	}
	header, err := amqp.ParseHeader(raw)
	if err != nil {
		return raw
	}
	table, _ := header.Headers()
	names := make([]string, 0, 10)
	if flags&segment.FlagAMQP1 != 0 {
		names = append(names, storedHeaders...)
	}
	if flags&segment.FlagBlindCopies != 0 {
		names = append(names, HeaderBlindCopies)
	}
	if flags&segment.FlagNative != 0 {
		names = append(names, headerNative)
	}
	rest, err := table.AppendWithout(make([]byte, 0, 512), names...)
	if err != nil {
		return raw
	}
	if flags&segment.FlagAMQP1 != 0 {
		rest = appendShown(rest, &header)
	}
	visible := make([]byte, 0, len(raw)-len(table)+len(rest)+4)
	if len(rest) == 0 && flags&(segment.FlagNative|segment.FlagAMQP1) != 0 {
		return header.AppendWithout(visible, amqp.PropertyHeaders)
	}
	return header.AppendWithHeaders(visible, rest)
}

// ForBroker is like [Visible], for a consumer that moves the message to another broker. It keeps what that broker needs to give clients of
// MQTT, AMQP 1.0 and 0-10 the message as it was published.
func ForBroker(raw []byte, flags segment.Flags) []byte {
	var added amqp.RawTable
	if h, err := amqp.ParseHeader(raw); err == nil && xnative.FromMQTT(&h, flags) {
		if topic := routingkey.ExactTopic(&h); topic != "" {
			added = amqp.AppendTextField(added, routingkey.TopicHeader, topic)
		}
		added = appendOriginal(added, &h)
	} else if err == nil {
		flags &^= segment.FlagNative
	}
	visible := Visible(raw, flags&^segment.FlagAMQP1)
	if len(added) == 0 {
		return visible
	}
	if extended, ok := amqp.AppendWithFields(nil, visible, added, carrierHeaders...); ok {
		return extended
	}
	return visible
}

// ForReader returns a content header as a user may read it in the log who may consume the message. It lacks BCC, and what identifies an
// MQTT publisher. The rest of the stored form stays, so that a replay or an import of it gives the same message.
func ForReader(raw []byte, flags segment.Flags) []byte {
	raw = Visible(raw, flags&segment.FlagBlindCopies)
	h, err := amqp.ParseHeader(raw)
	if err != nil || !xnative.FromMQTT(&h, flags) {
		return raw
	}
	native, _ := NativeOf(&h, flags)
	if shown, ok := amqp.AppendWithFields(nil, raw, Native{Data: withoutOrigin(native.Data)}.AppendTo(nil), headerNative); ok {
		return shown
	}
	return Visible(raw, segment.FlagNative)
}

// RoutedCopies returns the keys of the CC and BCC headers by which a stored message is routed. A moved message has none, and in other protocols
// headers of these names mean nothing.
func (m *Message) RoutedCopies() ([][]byte, error) {
	if m.Flags&(segment.FlagMoved|segment.FlagNative) != 0 {
		return nil, nil
	}
	table, _ := m.Header.Headers()
	keys, _, err := AppendCopies(nil, table, HeaderCopies)
	if err == nil {
		keys, _, err = AppendCopies(keys, table, HeaderBlindCopies)
	}
	return keys, err
}

// AppendCopies appends the keys that a header names, borrowed from the table. found reports whether the header exists.
func AppendCopies(keys [][]byte, table amqp.RawTable, name string) (_ [][]byte, found bool, err error) {
	value, found, err := table.Lookup(name)
	if err != nil {
		return keys, false, Undecodable(err)
	}
	if !found {
		return keys, false, nil
	}
	array, ok := value.Array()
	if !ok {
		return keys, true, refusal.InvalidMessage.Errorf(
			"invalid message: {unacceptable_type_in_header,%q,%s}", name, value.TypeName())
	}
	for array.Next() {
		if key, ok := array.Value().Longstr(); ok { // other types are ignored
			keys = append(keys, key)
		}
	}
	if err := array.Err(); err != nil {
		return keys, true, Undecodable(err)
	}
	return keys, true, nil
}

// Undecodable returns the error for headers that the broker needs but cannot decode (WIRE-14).
func Undecodable(err error) *refusal.Error {
	text := err.Error()
	if protocol, ok := errors.AsType[*refusal.Error](err); ok {
		text = protocol.Text
	}
	return refusal.Errorf(refusal.Malformed, "headers of the message cannot be decoded: %s", text)
}
