package admin

import (
	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/message/aside"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/rules/triage"
)

// removeNote takes the note off a message that was set aside. A note that travelled on would tell the destination about this broker.
func removeNote(m *message.Message, o *triage.Origin) {
	if o.Witness != triage.Carrier {
		return
	}
	raw, ok := amqp.AppendWithFields(nil, m.Header.Raw, nil, aside.Headers()...)
	if header, err := amqp.ParseHeader(raw); ok && err == nil {
		m.Header = header
	}
}
