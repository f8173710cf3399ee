package render

import (
	"encoding/hex"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/millrace-mq/millrace/internal/bodies"
	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/terminal"
)

func (r *Renderer) print(text string) { r.buffer = append(r.buffer, text...) }

func (r *Renderer) printf(format string, args ...any) {
	r.buffer = fmt.Appendf(r.buffer, format, args...)
}

func (r *Renderer) paint(colour terminal.Colour, text string) { r.print(r.out.Paint(colour, text)) }

// head prints what all records have, without the end of the line.
func (r *Renderer) head(e *Entry) {
	r.paint(terminal.Bold, strconv.FormatUint(uint64(e.Record.LSN()), 10))
	r.print("  ")
	r.paint(terminal.Dim, e.Time.In(r.cfg.Zone).Format(TimeFormat))
	r.print("  ")
	r.paint(terminal.Cyan, e.kind(history.KindOf(e.Record)))
}

func (r *Renderer) human(e *Entry) {
	r.head(e)
	if e.Bookkeeping != "" {
		r.printf("  %s in vhost %s\n", safe(e.Bookkeeping), safe(r.vhostName(e.Record.VHost())))
		return
	}
	var err error
	switch e.Record.Kind() {
	case segment.KindPublish:
		err = r.humanPublish(e)
	case segment.KindSettle:
		err = r.humanSettle(e)
	case segment.KindRestore:
		var restore segment.Restore
		if restore, err = e.Record.Restore(); err == nil {
			span := restore.Messages.Span()
			r.printf("  %s: %d of the records %d to %d\n", safe(r.queueName(restore.Queue)), restore.Messages.Len(), span.From, span.To)
		}
	case segment.KindHorizon:
		var h segment.Horizon
		if h, err = e.Record.Horizon(); err == nil && h.LSN == math.MaxUint64 {
			r.printf("  %s: all messages from here on may have been delivered\n", safe(r.queueName(h.Queue)))
		} else if err == nil {
			r.printf("  %s: messages up to %d may have been delivered\n", safe(r.queueName(h.Queue)), h.LSN)
		}
	case segment.KindTopology, segment.KindConsumer, segment.KindStart, segment.KindMembers:
		var change amqp.Table
		if change, err = decodeChange(e.Record.Payload()); err == nil {
			r.print("  ")
			r.change(change)
		}
	case segment.KindTopologySnapshot:
		var entries []any
		if entries, err = decodeCatalogue(e.Record.Payload()); err == nil {
			r.printf("  %s\n", units.Count(len(entries), "entry"))
			const few = 20 // for who looks; a pipe gets all
			for i, entry := range entries {
				if r.cfg.Width > 0 && i == few {
					r.printf("    … %d more; --json shows all\n", len(entries)-few)
					break
				}
				r.print("    ")
				r.change(entry.(amqp.Table))
			}
		}
	case segment.KindPublishers:
		var all []segment.Publisher
		if all, err = e.Record.Publishers(); err == nil {
			r.printf("  %s\n", units.Count(len(all), "connection"))
		}
	case segment.KindErasure:
		var listed []segment.Erased
		if listed, err = e.Record.Erasure(); err == nil {
			r.printf("  of %s\n", units.Count(len(listed), "record"))
		}
	case segment.KindRouteSet:
		err = r.humanSet(e)
	default:
		r.print("\n")
	}
	if err != nil {
		r.printf("  malformed: %s\n", safe(err.Error()))
		r.dump(maskedPayload(e.Record), "    ")
	}
}

func (r *Renderer) humanPublish(e *Entry) error {
	if e.Branch {
		return r.humanBranch(e)
	}
	p, err := e.Record.Publish()
	if err != nil {
		return err
	}
	return r.humanMessage(e, &p, e.Record.Flags(), e.Queues)
}

// humanMessage prints a published or held message.
func (r *Renderer) humanMessage(e *Entry, p *segment.Publish, flags segment.Flags, queues []segment.QueueID) error {
	header, err := amqp.ParseHeader(p.Header)
	if err != nil {
		return err
	}
	headers, err := decodeHeaders(header, flags)
	if err != nil {
		return err
	}
	r.route(e, p, flags, queues)
	r.print("\n")
	for _, property := range &message.NamedProperties {
		switch {
		case !header.Has(property.Bit):
		case property.Bit != amqp.PropertyHeaders:
			r.fieldName("    ", property.Name)
			r.buffer = append(appendProperty(r.buffer, &header, property.Bit), '\n')
		case headers != nil:
			r.print("    headers:\n")
			for _, key := range slices.Sorted(maps.Keys(headers)) {
				r.fieldName("      ", key)
				r.buffer = append(appendValue(r.buffer, headers[key]), '\n')
			}
		}
	}
	r.humanBody(p, flags)
	return nil
}

// route prints from where a message came and where it went.
func (r *Renderer) route(e *Entry, p *segment.Publish, flags segment.Flags, queues []segment.QueueID) {
	exchange, key := amqp.Keys(p.Keys).Split()
	host := safe(r.vhostName(e.Record.VHost()))
	if e.VHostDeleted {
		host += " (deleted)"
	}
	r.printf("  vhost %s, exchange %s, key %s -> ", host, strconv.Quote(string(exchange)), strconv.Quote(string(key)))
	if len(queues) == 0 {
		r.print("nowhere")
	}
	for i, id := range queues {
		if i > 0 {
			r.print(", ")
		}
		r.print(safe(r.queueName(id)))
	}
	r.print("; " + units.Count(len(p.Body), "byte"))
	if offset := OffsetOf(p); offset != nil {
		r.printf(", offset %d", *offset)
	}
	if flags&segment.FlagAMQP1 != 0 {
		r.print(", AMQP 1.0")
	}
	if flags&segment.FlagTransient != 0 {
		r.print(", transient")
	}
	if flags&segment.FlagDeadLettered != 0 {
		r.print(", dead-lettered")
	}
	if due := p.Due(); due != 0 {
		r.print(", due " + time.UnixMilli(due).In(r.cfg.Zone).Format(TimeFormat))
	}
}

func (r *Renderer) fieldName(indent, name string) {
	r.print(indent)
	r.paint(terminal.Dim, safe(name)+":")
	r.print(" ")
}

func (r *Renderer) humanBody(p *segment.Publish, flags segment.Flags) {
	b := r.body(p, flags)
	if b.note != "" {
		r.printf("    (%s)\n", safe(b.note))
	}
	data := b.data
	if b.json {
		if indented, ok := bodies.Indent(data); ok {
			data = indented
		}
	}
	left, text := 0, utf8.Valid(data)
	if most := r.cfg.MaxShown; most > 0 && len(data) > most {
		if text {
			for most > 0 && !utf8.RuneStart(data[most]) { // characters are not cut
				most--
			}
		}
		data, left = data[:most], len(data)-most
	}
	switch {
	case len(data) == 0:
	case text:
		for line := range strings.SplitSeq(strings.TrimSuffix(string(data), "\n"), "\n") {
			r.print("    " + safe(line) + "\n")
		}
	default:
		r.dump(data, "    ")
	}
	if left > 0 {
		r.printf("    … %s more\n", units.Count(left, "byte"))
	}
}

func (r *Renderer) humanSettle(e *Entry) error {
	s, err := e.Record.Settle()
	if err != nil {
		return err
	}
	r.printf("  %s: ", safe(r.queueName(s.Queue)))
	first := true
	for at := range s.Ranges() {
		if !first {
			r.print(", ")
		}
		first = false
		r.printf("%d", at.From)
		if at.To > at.From {
			r.printf("-%d", at.To)
		}
	}
	if s.Reason == segment.SettleNoAck {
		r.print(", automatically")
	}
	if s.Reason.Removes() && s.Mark != 0 {
		r.print(", " + s.Cause().String())
	}
	if s.Reason == segment.SettleWait {
		r.humanWait(history.WaitOf(e.Record, &s))
	}
	if s.Consumer != 0 {
		r.printf(", by consumer %d", s.Consumer)
	}
	if s.Successor != 0 {
		r.printf(", republished as %d", s.Successor)
	}
	r.print("\n")
	return nil
}

func (r *Renderer) humanWait(w history.Wait) {
	r.print(", " + string(w.What))
	if w.What == history.Retrying && w.Retries > 0 {
		r.printf(" %d", w.Retries)
	}
	if !w.Until.IsZero() {
		r.print(", due " + w.Until.In(r.cfg.Zone).Format(TimeFormat))
	}
}

func (r *Renderer) humanSet(e *Entry) error {
	id, err := e.Record.RouteSetID()
	if err != nil {
		return err
	}
	queues, err := e.Record.AppendRouteSet(nil)
	if err != nil {
		return err
	}
	r.printf("  %d: %s:", id, units.Count(len(queues), "queue"))
	for _, q := range queues {
		r.print(" " + safe(r.queueName(q)))
	}
	r.print("\n")
	return nil
}

// change prints a change of the topology: what it does, then its fields.
func (r *Renderer) change(change amqp.Table) {
	op, _ := change["op"].(string)
	r.paint(terminal.Bold, safe(op))
	for _, key := range slices.Sorted(maps.Keys(change)) {
		switch value := change[key].(type) {
		case uint32, int64, uint64, int32:
			number, ok := amqp.Int(value)
			if ok && key == "queue" && op == schema.StartConsumer {
				r.print(" queue=")
				r.buffer = appendString(r.buffer, r.queueName(segment.QueueID(number)))
				continue
			}
			if ok && key == "vhost" && number >= 0 && number < 1<<32 && op != schema.PutVHost {
				r.print(" vhost=")
				r.buffer = appendString(r.buffer, r.vhostName(uint32(number)))
				continue
			}
		case string:
			if key == "op" {
				continue
			}
		}
		r.print(" " + safe(key) + "=")
		r.buffer = appendValue(r.buffer, change[key])
	}
	r.print("\n")
}

func (r *Renderer) hex(e *Entry) {
	r.head(e)
	data := maskedPayload(e.Record)
	if p, err := e.Record.Publish(); err == nil {
		r.route(e, &p, e.Record.Flags(), e.Queues)
		b := r.body(&p, e.Record.Flags())
		if data = b.data; b.note != "" {
			r.printf(" (%s)", safe(b.note))
		}
	}
	r.print("\n")
	left := 0
	if most := r.cfg.MaxShown; most > 0 && len(data) > most {
		data, left = data[:most], len(data)-most
	}
	r.dump(data, "")
	if left > 0 {
		r.printf("… %s more\n", units.Count(left, "byte"))
	}
}

// dump prints data in the manner of hexdump -C.
func (r *Renderer) dump(data []byte, indent string) {
	const columns = 78
	if r.cfg.Width > 0 {
		indent = indent[:min(len(indent), max(0, r.cfg.Width-columns))]
	}
	for line := range strings.Lines(hex.Dump(data)) {
		r.print(indent + line)
	}
}

// safe is text that does nothing to a terminal.
func safe(text string) string { return terminal.Safe(text) }
