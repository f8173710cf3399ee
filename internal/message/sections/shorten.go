package sections

import "github.com/millrace-mq/millrace/internal/wire/amqp"

// WithoutCopy returns a content header without the encoded application properties, for a broker that cannot take them twice. It returns
// header itself if the other headers do not say the same. stored is the message's header in the stored form.
func WithoutCopy(header, stored []byte) []byte {
	h, err := amqp.ParseHeader(stored)
	if err != nil {
		return header
	}
	table, _ := h.Headers()
	if s := In(table); !s.Marked || s.Shown&Application != 0 {
		return header
	}
	if shorter, ok := amqp.AppendWithFields(nil, header, nil, HeaderApplication); ok {
		return shorter
	}
	return header
}
