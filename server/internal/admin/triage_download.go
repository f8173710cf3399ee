package admin

import (
	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/message/lossless"
	"github.com/millrace-mq/millrace/internal/message/sections"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
)

// addImportFields adds what 'millrace log import' needs to publish a queue's message unchanged. A truncated message is only marked.
func (s *queueScan) addImportFields(o object, record segment.Record, truncate int64) error {
	p, err := record.Publish()
	if err != nil {
		return err
	}
	if truncate >= 0 && int64(len(p.Body)) > truncate {
		o["payload_truncated"] = true
		return nil
	}
	flags := record.Flags()
	o["vhost"], o["queue"] = s.r.names["vhost"], exactText(s.queue.Name)
	exchange, key := amqp.Keys(p.Keys).Split()
	o["exact_route"] = lossless.Route(string(exchange), string(key))
	if flags&segment.FlagDeadLettered != 0 {
		o["dead_lettered"] = true
	}
	if flags&segment.FlagMoved != 0 {
		o["moved"] = true
	}
	if due := p.Due(); due != 0 && !s.queue.Stream {
		o["due"] = timeText(due)
	}
	return s.r.memory.inTurn(func() error {
		header, err := amqp.ParseHeader(message.ForReader(p.Header, flags))
		if err != nil || message.CheckHeaderSize(&header) != nil { // writeMessage truncates such properties
			return err
		}
		if kept := lossless.AppendProperties(nil, &header, flags); len(kept) > 0 {
			o["exact_properties"] = kept
		}
		if kept := lossless.Body(&header, p.Body); len(kept) > 0 {
			o["exact_body"] = kept
		}
		shown := p.Body
		if value, ok := sections.BodyOf(&header, p.Body); ok {
			shown = value.Data
		}
		if kept := lossless.Numbers(shown); kept != "" {
			o["exact_numbers"] = kept
		}
		return nil
	})
}
