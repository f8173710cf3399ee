package render

import (
	"strconv"

	"github.com/millrace-mq/millrace/internal/message/lossless"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
)

// importFields appends what 'log import' needs, beyond the readable fields, to publish a message unchanged and only once.
func (o *object) importFields(e *Entry, p *segment.Publish) {
	flags := e.Record.Flags()
	if e.HeldBy != "" {
		o.text("queue", e.HeldBy)
		exchange, key := amqp.Keys(p.Keys).Split()
		o.text("exact_route", lossless.Route(string(exchange), string(key)))
	}
	if flags&segment.FlagMoved != 0 {
		o.flag("moved")
	}
	if flags&segment.FlagForwarded != 0 {
		o.flag("forwarded")
	}
	if len(e.Originals) > 0 {
		o.key("originals")
		separator := byte('[')
		for _, lsn := range e.Originals {
			o.buffer, separator = strconv.AppendUint(append(o.buffer, separator), uint64(lsn), 10), ','
		}
		o.buffer = append(o.buffer, ']')
	}
	header, _ := amqp.ParseHeader(p.Header) // its properties have been printed
	o.bytesIfAny("exact_properties", lossless.AppendProperties(nil, &header, flags))
	o.bytesIfAny("exact_body", lossless.Body(&header, p.Body))
}

func (o *object) bytesIfAny(name string, data []byte) {
	if len(data) > 0 {
		o.key(name)
		o.buffer = appendBase64(o.buffer, data)
	}
}
