package modeltest

import (
	"fmt"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/dev/amqp1test"
	"github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/server/internal/rigs/modeltest/model"
)

func addressOf(m *model.Message) string {
	if m.Exchange == "" {
		return amqp1test.Queue(m.Key)
	}
	return "/exchanges/" + m.Exchange + "/" + m.Key
}

// messageAMQP1 makes a message as an AMQP 1.0 client does. Some have fields and encodings that AMQP 0-9-1 cannot express.
func (r *run) messageAMQP1(h *model.Host) model.Message {
	m := r.message(h)
	bare := amqp1test.Message{Properties: map[int]any{amqp1.To: addressOf(&m)}}
	if id := publishing(&m).MessageId; id != "" {
		bare.Properties[amqp1.MessageID] = id
	}
	if m.Group != "" {
		bare.Properties[amqp1.GroupID] = m.Group
	}
	if m.Color != "" {
		bare.Application = amqp1test.Strings("color", m.Color)
	}
	if r.oneIn(3) {
		bare.Properties[amqp1.Subject], bare.Properties[amqp1.CreationTime] = "a subject", amqp1.Timestamp(1_700_000_000_123)
		bare.Application = append(bare.Application, amqp1test.Strings("id", amqp1.UUID{1, 2, 3}, "count", uint64(1<<63))...)
	}
	encoded, data := bare.Encode(), func(part string) []byte { return amqp1test.Section(amqp1.CodeData, []byte(part)) }
	switch pick(r, "shortest", "shortest", "long form", "two sections", "footer") {
	case "shortest":
		encoded = append(encoded, data(m.Body)...)
	case "long form":
		const binary32 = 0xb0
		encoded = append(amqp1.AppendDescriptor(encoded, amqp1.CodeData), binary32)
		encoded = append(append(encoded, 0, 0, byte(len(m.Body)>>8), byte(len(m.Body))), m.Body...)
	case "two sections":
		encoded = slices.Concat(encoded, data(m.Body[:1]), data(m.Body[1:]))
	case "footer":
		encoded = slices.Concat(encoded, data(m.Body), amqp1test.Section(amqp1.CodeFooter, amqp1test.Symbols("x-sum", int32(len(m.Body)))))
	}
	m.Bare = string(encoded)
	return m
}

// encodeAMQP1 puts a header and annotations before the bare message. The annotations are the headers x-… of AMQP 0-9-1.
func encodeAMQP1(m *model.Message) []byte { return encodeWithHeaders(m, publishing(m).Headers) }

func encodeWithHeaders(m *model.Message, headers map[string]any) []byte {
	head := amqp1test.Message{Header: &amqp1.Header{Durable: m.Persistent}}
	if m.Priority != 0 {
		head.Header.Priority = amqp1.Some(uint8(m.Priority))
	}
	if m.Expires {
		head.Header.TTL = amqp1.Some[uint32](1)
	}
	if m.CC != "" {
		head.Annotations = amqp1test.Symbols("x-cc", amqp1.List{m.CC})
	}
	for _, name := range keys(headers) {
		value := headers[name]
		if n, ok := value.(int); ok {
			value = int64(n)
		}
		if strings.HasPrefix(name, "x-") && name != "x-group-id" {
			head.Annotations = append(head.Annotations, amqp1test.Symbols(name, value)...)
		}
	}
	return append(head.Encode(), m.Bare...)
}

// expectMessage compares a delivery with a message of any protocol. One of AMQP 1.0 must have the bytes that were published.
func (r *run) expectMessage(got *amqp1test.Delivery, want *model.Message) {
	r.expect("transfer", describe(receivedAMQP1(got)), describe(want))
	if want.Bare != "" {
		r.expect("bytes of "+label(want.Body), fmt.Sprintf("%q", slices.Concat(got.Bare(), got.Sections.Footer)), fmt.Sprintf("%q", want.Bare))
	}
}

func receivedAMQP1(d *amqp1test.Delivery) *model.Message {
	m := &model.Message{
		Exchange: textOf(d.Annotation("x-exchange")), Key: textOf(d.Annotation("x-routing-key")), CC: strings.Join(textsOf(d.Annotation("x-cc")), " "),
		Body: d.Body(), Persistent: d.Header.Durable, Priority: int(d.Header.Priority.Value), Color: textOf(d.Application("color")),
	}
	if m.Group = textOf(d.Property(amqp1.GroupID)); m.Group == "" {
		m.Group = textOf(d.Annotation("x-group-id"))
	}
	deaths, _ := d.Annotation("x-opt-deaths").(amqp1.Array)
	for _, death := range deaths {
		field := func(name string) any {
			value, _ := death.(amqp1.Map).Get(name)
			return value
		}
		count, _ := field("count").(uint64)
		m.Deaths = append(m.Deaths, model.Death{
			Queue: textOf(field("queue")), Reason: textOf(field("reason")), Count: int(count), Keys: textsOf(field("routing-keys")),
		})
	}
	return m
}

func textOf(value any) string {
	text, _ := amqp1.Text(value)
	return text
}

// textsOf returns the items of a list or an array.
func textsOf(value any) (texts []string) {
	list, _ := value.(amqp1.List)
	array, _ := value.(amqp1.Array)
	for _, item := range append(list, array...) {
		texts = append(texts, textOf(item))
	}
	return texts
}
