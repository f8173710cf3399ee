package render

import (
	"strconv"
	"time"

	"github.com/millrace-mq/millrace/internal/message/copies"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/outcome"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// AppendOutcomeJSON appends the line of a message's outcome. Every line has the same fields, and only the two of the ending's time can be
// null, so that a reader which guesses types from the first lines is right.
func AppendOutcomeJSON(dst []byte, r segment.Record, vhost string, of *outcome.Outcome) []byte {
	p, _ := r.Publish() // it has an outcome
	o := object{buffer: dst}
	o.open()
	o.number("lsn", uint64(r.LSN()))
	o.key("offset")
	o.buffer = strconv.AppendInt(o.buffer, offsetIn(&p, of.QueueID), 10)
	o.text("vhost", vhost)
	o.text("queue", of.QueueName())
	exchange, key := amqp.Keys(p.Keys).Split()
	o.bytes("exchange", exchange)
	o.bytes("routing_key", key)
	o.bytes("message_id", messageID(&p))
	o.number("size", uint64(len(p.Body)))
	o.time("published", of.Published)
	publisher, consumer := of.Publisher.OrEmpty(), of.Consumer.OrEmpty()
	o.text("publisher_user", publisher.User)
	o.text("publisher_connection", publisher.Connection)
	o.text("publisher_address", publisher.Address)
	o.text("result", of.Result.String())
	o.text("cause", of.CauseName())
	o.text("consumer_user", consumer.User)
	o.text("consumer_connection", consumer.Connection)
	o.text("consumer_address", consumer.Address)
	o.text("consumer_tag", consumer.Tag)
	o.number("returns", uint64(of.Returns))
	o.number("restores", uint64(of.Restores))
	if d, ended := of.Duration(); ended {
		o.time("ended", of.At.Time)
		o.number("duration_ms", uint64(d.Milliseconds()))
	} else {
		o.buffer = append(o.buffer, `,"ended":null,"duration_ms":null`...)
	}
	o.number("original", uint64(copies.OriginalOf(r)))
	o.number("successor", uint64(of.Successor))
	o.close()
	return append(o.buffer, '\n')
}

// offsetIn returns a message's offset in a queue, or -1 if that is not a stream.
func offsetIn(p *segment.Publish, queue segment.QueueID) int64 {
	offsets := p.StreamOffsets()
	if offset, ok := offsets.Seek(queue); ok {
		return int64(offset)
	}
	return -1
}

func messageID(p *segment.Publish) []byte {
	header, err := amqp.ParseHeader(p.Header)
	if err != nil {
		return nil
	}
	return header.Shortstr(amqp.PropertyMessageID)
}

// AppendOutcomeText appends a message's outcome as one line for people.
func AppendOutcomeText(dst []byte, out terminal.Terminal, r segment.Record, vhost string, of *outcome.Outcome) []byte {
	p, _ := r.Publish() // it has an outcome
	line := textLine(of.Published.UTC().AppendFormat(dst, TimeFormat))
	line.add(" ", strconv.FormatUint(uint64(r.LSN()), 10))
	if offset := offsetIn(&p, of.QueueID); offset >= 0 {
		line.add(" offset ", strconv.FormatInt(offset, 10))
	}
	line.add(" ", of.QueueName())
	if vhost != "/" {
		line.add(" in ", vhost)
	}
	line = append(append(line, ": "...), out.Paint(resultColour(of.Result), of.Result.String())...)
	if cause := of.CauseName(); cause != "" && cause != of.Result.String() && of.Cause != segment.RemovedWithQueue {
		line.add(" ", "("+cause+")")
	}
	if d, ended := of.Duration(); ended {
		line.add(" after ", d.Round(time.Millisecond).String())
	}
	line.party(" by ", of.Consumer)
	if of.Successor != 0 {
		line.add("; continues as ", strconv.FormatUint(uint64(of.Successor), 10))
	}
	if of.Returns > 0 {
		line.add("; ", units.Count(of.Returns, "return"))
	}
	if of.Restores > 0 {
		line.add("; ", units.Count(of.Restores, "restore"))
	}
	line.add("; id ", string(messageID(&p)))
	line.party("; published by ", of.Publisher)
	return append(line, '\n')
}

func resultColour(r outcome.Result) terminal.Colour {
	switch r {
	case outcome.Acked:
		return terminal.Green
	case outcome.Unknown, outcome.Queued, outcome.Stored, outcome.Moved:
		return terminal.Cyan
	}
	return terminal.Red
}

type textLine []byte

// add appends a value after a text, unless it is empty.
func (l *textLine) add(before, value string) {
	if value != "" {
		*l = append(append(*l, before...), safe(value)...)
	}
}

// party appends a connection, unless it is nil.
func (l *textLine) party(before string, p *outcome.Party) {
	if p == nil {
		return
	}
	*l = append(append(append(*l, before...), "user "...), safe(p.User)...)
	l.add(", connection ", p.Connection)
	l.add(", ", p.Address)
	l.add(", tag ", p.Tag)
}
