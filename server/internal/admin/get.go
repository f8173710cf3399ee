package admin

import (
	"bufio"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"unicode/utf8"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/bodies"
	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/message/sections"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/wal"
)

// ackMode says what becomes of the messages that a request gets.
type ackMode struct {
	outcome queue.Outcome
	noAck   bool
	browse  bool // they are not taken at all; RabbitMQ has no such mode
}

var ackModes = map[string]ackMode{
	"browse":           {browse: true},
	"ack_requeue_true": {outcome: queue.Shown}, "reject_requeue_true": {outcome: queue.Returned},
	"ack_requeue_false": {noAck: true}, "reject_requeue_false": {outcome: queue.Rejected},
}

const (
	// maxGot is how many messages one request may get. It gets no further one after maxGotBytes.
	maxGot      = 10_000
	maxGotBytes = 64 << 20
	// truncatedHeader is how much is shown of properties that are too large to be decoded.
	truncatedHeader = 128 << 10
	// payloadChunk is how much of a payload is encoded at once. It is a multiple of 3, so base64 pads only the last chunk.
	payloadChunk = 6 << 10
)

// fetch is an answer that gets messages from a queue. It encodes each payload straight from the log, so its memory depends neither on
// the number of messages nor on the size of their payloads.
type fetch struct {
	ackMode
	count    int
	base64   bool            // for text too
	truncate int64           // negative keeps whole payloads
	records  bool            // add each message's record
	inLines  bool            // the caller separates the messages
	formats  *bodies.Formats // may be nil
	decodes  bool            // add payload_decoded even without formats

	r       *request
	out     *bufio.Writer
	taken   int   // messages, even if they could not be written
	written int   // messages
	bytes   int64 // of their payloads, before truncation
	held    int   // the size of the largest encoded properties so far
}

func getMessages(r *request) (any, error) {
	if err := r.mayReadQueue(); err != nil {
		return nil, err
	}
	b, err := r.body()
	if err != nil {
		return nil, err
	}
	b.need("count", "encoding")
	count, truncate := b.number("count", 1), b.size("truncate", -1)
	name := b.text("ackmode")
	if name == "" {
		name = "ack_requeue_true"
		if b.has("requeue") && !b.flag("requeue", true) { // before RabbitMQ 3.7
			name = "ack_requeue_false"
		}
	}
	mode, known := ackModes[name]
	encoding, records := b.text("encoding"), b.flag("with_records", false)
	formats, err := r.formats(b.text)
	switch {
	case err != nil:
		return nil, err
	case b.fault != nil:
		return nil, b.fault
	case !known:
		return nil, badRequest(fmt.Sprintf("ackmode must be ack_requeue_true, ack_requeue_false, reject_requeue_true, reject_requeue_false or browse, not %.100q", name))
	case encoding != "auto" && encoding != "base64":
		return nil, badRequest(fmt.Sprintf("encoding must be auto or base64, not %.100q", encoding))
	case count < 0 || count > maxGot:
		return nil, badRequest(fmt.Sprintf("count must be from 0 to %d, not %d", maxGot, count))
	}
	return &fetch{ackMode: mode, count: int(count), base64: encoding == "base64", records: records, truncate: truncate, formats: formats, r: r}, r.memory.reserve(streamCost)
}

// ackMessages consumes messages that an earlier get has requeued, so that a client can save them before they are gone.
func ackMessages(r *request) (any, error) {
	if err := r.mayReadQueue(); err != nil {
		return nil, err
	}
	b, err := r.body()
	if err != nil {
		return nil, err
	}
	b.need("records")
	records := b.chosenRecords()
	if b.fault != nil {
		return nil, b.fault
	}
	var result broker.MoveResult
	err = r.connected(func(c *connection) error {
		t, err := c.session.Acking(r.names["queue"])
		if err != nil {
			return err
		}
		err = t.Take(records)
		result, _ = t.Result() // these counts rely on the sync for which Take has waited
		return err
	})
	return object{"acked": result.Moved}, err
}

// write implements list. The answer ends only after the messages are settled.
func (f *fetch) write(w http.ResponseWriter, _ *request) error {
	return f.writeArray(w, func(c *connection) error {
		if f.browse {
			return f.browseQueue(c)
		}
		err, outcome := f.take(c), f.outcome
		if err != nil { // the client gets no valid answer, so the end of the session must not count a failed delivery
			outcome = queue.Shown
		}
		f.noteRemoval(c, outcome)
		c.session.Settle(0, 0, true, outcome)
		return cmp.Or(err, c.Flush())
	})
}

// noteRemoval tells the audit trail of the messages that the request has taken for good, or rejects.
func (f *fetch) noteRemoval(c *connection, outcome queue.Outcome) {
	note := state.RemovalNote{How: schema.Taken, Name: router.CleanName(f.r.names["queue"]), Count: f.taken}
	if !f.noAck {
		note.How = schema.Rejected
	}
	if f.taken > 0 && (f.noAck || outcome == queue.Rejected) {
		c.LogRemoval(note)
	}
}

// writeArray writes a JSON array of the messages that fill writes.
func (f *fetch) writeArray(w http.ResponseWriter, fill func(*connection) error) error {
	w.Header().Set("Content-Type", "application/json")
	f.out = bufio.NewWriterSize(w, 32<<10)
	_ = f.out.WriteByte('[')
	if err := f.r.connected(fill); err != nil {
		return err
	}
	_ = f.out.WriteByte(']')
	return f.out.Flush()
}

// wantsMore reports whether to get another message. A user who is short of memory gets fewer messages, or a refusal instead of none.
func (f *fetch) wantsMore() (bool, error) {
	if f.written == f.count || f.bytes > maxGotBytes {
		return false, nil
	}
	err := f.r.memory.checkRoom()
	if err != nil && f.written > 0 {
		return false, nil
	}
	return err == nil, err
}

// preloadedAtOnce bounds the upcoming messages that are looked up in a queue's index.
const preloadedAtOnce = 1024

func (f *fetch) take(c *connection) error {
	var out frontend.Output // only for its accounting: the messages go out as JSON
	out.Bind(&frontend.Conn{Config: &frontend.Config{Broker: f.r.api.Broker}, Client: c.Connection})
	for {
		if more, err := f.wantsMore(); !more {
			return err
		}
		found, err := c.Take(f.r.names["queue"], c.session, f.noAck)
		if err != nil && f.noAck && f.written > 0 {
			return nil // the messages so far have left the queue, so the client must get them
		}
		if err != nil || !found || len(c.deliveries) == 0 {
			return err
		}
		d := c.deliveries[0]
		c.deliveries = c.deliveries[:0]
		if !out.View.InMemory(d.LSN) {
			wanted := make([]segment.LSN, 0, min(f.count-f.written, preloadedAtOnce))
			out.View.Preload(c.FillWithNext(append(wanted, d.LSN), &d))
		}
		err = out.View.Read(d.LSN, func(record segment.Record) error {
			out.Trace(&d, record)
			fields := object{"redelivered": d.Redelivered, "message_count": d.Remaining}
			if f.records {
				fields["record"] = d.LSN
			}
			return f.writeMessage(record, &d, fields)
		})
		if errors.Is(err, segment.ErrErased) {
			c.Connection.SkipErased(&d)
			out.Finish()
			continue
		}
		out.Count(&d)
		if err != nil {
			err = f.r.readError(d.LSN, err)
		}
		stays := d.StillQueued && errors.Is(err, broker.ErrNotLeader) && c.Unreadable(&d, false)
		if !stays {
			f.taken++
		}
		out.Finish()
		if stays && f.written > 0 {
			return nil // as above
		}
		if err != nil {
			return err
		}
	}
}

// browseQueue writes the first messages of the queue without taking them.
func (f *fetch) browseQueue(c *connection) error {
	next, err := c.Browse(f.r.names["queue"], new(queue.Browsing))
	if err != nil {
		return err
	}
	var lsns []segment.LSN
	for {
		if lsns, err = next(lsns[:0]); len(lsns) == 0 {
			return err
		}
		for i, lsn := range lsns {
			if more, err := f.show(c, lsns[i:], object{"record": lsn}); !more {
				return err
			}
		}
		if err != nil {
			return err
		}
	}
}

// show writes the first of some messages, which stays in its queue, together with the fields in o. It reports whether to go on with the
// next.
func (f *fetch) show(c *connection, upcoming []segment.LSN, o object) (more bool, err error) {
	if more, err := f.wantsMore(); !more {
		return false, err
	}
	if err := c.MayUse(access.Read, access.Queue(f.r.names["queue"])); err != nil {
		return false, err
	}
	view, lsn := f.r.api.Broker.NewView(), upcoming[0]
	defer view.Release()
	view.Preload(upcoming[:min(len(upcoming), f.count-f.written)])
	more = true
	err = view.Read(lsn, func(record segment.Record) (err error) {
		if !record.IsBundle() {
			return f.writeMessage(record, &queue.Delivery{}, o)
		}
		unpacking := new(message.Unbundler).Each(record, func(one segment.Record) bool {
			if more, err = f.wantsMore(); more {
				err = f.writeMessage(one, &queue.Delivery{}, maps.Clone(o))
			}
			return more && err == nil
		})
		return cmp.Or(err, unpacking)
	})
	if err != nil && !errors.Is(err, wal.ErrGone) { // unless it has been consumed meanwhile
		return false, f.r.readError(lsn, err)
	}
	return more, nil
}

// unbundle returns one message of a bundle, and its offset. choose derives that from the offset of the bundle's first message.
func unbundle(u *message.Unbundler, bundle segment.Record, choose func(first uint64) uint64) (one segment.Record, offset uint64, err error) {
	if !u.Has(bundle.LSN()) {
		if err := u.Load(bundle); err != nil {
			return nil, 0, err
		}
	}
	first, end := u.Offsets()
	if offset = choose(first); offset < first || offset >= end {
		return nil, 0, badRequest(fmt.Sprintf("record %d is a batch of stream messages; name one of them with offset", bundle.LSN()))
	}
	one, err = u.At(offset)
	return one, offset, err
}

// readError returns the error for a message that could not be read or written. If only this node's copy is damaged, a retry will reach
// another leader.
func (r *request) readError(lsn segment.LSN, err error) error {
	if r.api.Broker.AwaitsRepair(lsn) {
		return broker.ErrNotLeader
	}
	return err
}

// writeMessage writes a message with the counts of its delivery, together with the fields in o.
func (f *fetch) writeMessage(record segment.Record, d *queue.Delivery, o object) error {
	m, err := message.Stored(record)
	if err != nil {
		return err
	}
	var decoded *api.DecodedPayload
	if f.decodes || f.formats != nil {
		decoded = decodedPayload(f.formats, &m.Header, m.Body[0], f.truncate)
	}
	if decoded != nil {
		o["payload_decoded"] = decoded
		if decoded.Text != nil {
			f.bytes += int64(len(*decoded.Text))
		}
	}
	var value sections.Body // of a message from AMQP 1.0
	if m.Flags&segment.FlagAMQP1 != 0 && !f.base64 {
		if err := f.r.memory.inTurn(func() error { value, _ = sections.BodyOf(&m.Header, m.Body[0]); return nil }); err != nil {
			return err
		}
	}
	if value.Section != "" {
		m.Body[0], o["payload_section"] = value.Data, value.Section
	}
	payload := m.Body[0]
	if f.truncate >= 0 && int64(len(payload)) > f.truncate {
		payload = payload[:f.truncate]
	}
	isText := !f.base64 && utf8.Valid(payload)
	if o["payload_encoding"] = "base64"; isText {
		o["payload_encoding"] = "string"
	}
	var fields []byte
	err = f.r.memory.inTurn(func() (err error) {
		fields, err = encodeFields(&m, d, o)
		return err
	})
	if err != nil {
		return err
	}
	if len(fields) > f.held {
		f.r.memory.hold(int64(len(fields) - f.held))
		f.held = len(fields)
	}
	if f.written > 0 && !f.inLines {
		_ = f.out.WriteByte(',') // the writer keeps its first error
	}
	f.written++
	f.bytes += int64(m.Size())
	_, _ = f.out.Write(fields[:len(fields)-1])
	_, _ = f.out.WriteString(`,"payload":"`)
	writePayload(f.out, payload, isText)
	_, err = f.out.WriteString(`"}`)
	return err
}

// encodeFields adds everything about a message but its payload to o, and encodes it.
func encodeFields(m *message.Message, d *queue.Delivery, o object) ([]byte, error) {
	if message.CheckHeaderSize(&m.Header) != nil { // earlier versions had no limit
		shorter, err := amqp.ParseHeader(message.Fit(m.Header.Raw, truncatedHeader))
		if err != nil {
			return nil, err
		}
		m.Header, o["properties_truncated"] = shorter, true
	}
	raw := m.VisibleHeader()
	if d.Annotations != nil {
		raw = message.WithAnnotations(raw, d.Annotations.Encoded)
	}
	if d.Returns > 0 {
		raw = message.WithReturns(raw, d.Returns.Acquisitions(), d.Returns.Failures())
	}
	if d.Retries > 0 {
		raw = message.WithRetries(raw, d.Retries)
	}
	header, err := amqp.ParseHeader(raw)
	if err != nil {
		return nil, err
	}
	p, err := header.Properties()
	if err != nil {
		return nil, err
	}
	if m.Flags&segment.FlagAMQP1 != 0 {
		showSections(&p, &m.Header, o["payload_section"] != nil)
	}
	exchange, key := m.Keys.Split()
	o["payload_bytes"], o["exchange"], o["routing_key"] = m.Size(), string(exchange), exactText(string(key))
	o["properties"] = propertiesObject(&p)
	defer clear(o) // decoded headers are much larger than encoded ones
	return json.Marshal(o)
}

// showSections makes the properties of a message from AMQP 1.0 readable. decoded says that the payload is the content of the body's
// sections, so the type must not announce the sections themselves.
func showSections(p *amqp.Properties, stored *amqp.Header, decoded bool) {
	if decoded {
		p.Present &^= amqp.PropertyType
	}
	if p.Headers == nil {
		p.Headers = amqp.Table{}
	}
	sections.Replace(p.Headers, stored)
	if len(p.Headers) == 0 {
		p.Headers = nil
	}
}

// writePayload writes the contents of a JSON string: valid UTF-8 as text, or anything in base64.
func writePayload(out *bufio.Writer, payload []byte, isText bool) {
	var encoded []byte
	for len(payload) > 0 {
		n := min(len(payload), payloadChunk)
		if isText {
			for n < len(payload) && !utf8.RuneStart(payload[n]) {
				n++
			}
			quoted, _ := json.Marshal(string(payload[:n])) // a string always encodes
			encoded = quoted[1 : len(quoted)-1]
		} else {
			encoded = base64.StdEncoding.AppendEncode(encoded[:0], payload[:n])
		}
		if _, err := out.Write(encoded); err != nil {
			return
		}
		payload = payload[n:]
	}
}
