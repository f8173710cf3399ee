package admin

import (
	"encoding/base64"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/bodies"
	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/frontend/mqtt"
)

// How many bytes of each payload the list of retained messages shows: by default, and at most.
const (
	retainedPreview    = 1 << 10
	maxRetainedPreview = 1 << 20
)

// retainedList holds what the entries of one list share.
type retainedList struct {
	truncate int
	formats  *bodies.Formats
	permits  map[string]*access.Cache // by virtual host
}

func listMQTTRetained(r *request) (any, error) {
	query := r.URL.Query()
	formats, err := r.formats(query.Get)
	if err != nil {
		return nil, err
	}
	l := &retainedList{formats: formats, truncate: retainedPreview, permits: make(map[string]*access.Cache)}
	if query.Has("truncate") {
		n, err := units.ParseSize(query.Get("truncate"))
		if l.truncate = int(n); err != nil || l.truncate > maxRetainedPreview {
			return nil, badRequest(fmt.Sprintf("truncate must be a number of bytes from 0 to %d", maxRetainedPreview))
		}
	}
	if strings.HasPrefix(query.Get("sort"), "payload") { // sorting would hold all payloads in memory
		return nil, badRequest("retained messages cannot be sorted by payload")
	}
	all := ofMQTT(r, (*mqtt.Server).RetainedIn)
	if query.Has("topic") {
		topic := query.Get("topic")
		all = slices.Clone(slices.DeleteFunc(all, func(m mqtt.RetainedView) bool { return m.Topic != topic }))
	}
	return listing[mqtt.RetainedView]{all, l.columns(), func(m *mqtt.RetainedView) string { return m.Topic }}, nil
}

// columns reads the log only for the fields that need it, so that sorting by topic stays cheap.
func (l *retainedList) columns() columns[mqtt.RetainedView] {
	c := columns[mqtt.RetainedView]{}
	for name, field := range columnsOf[api.RetainedMessage]() {
		inLog, ofPayload := name != "vhost" && name != "topic" && name != "record", strings.HasPrefix(name, "payload")
		c[name] = func(r *request, m *mqtt.RetainedView) any {
			row := api.RetainedMessage{VHost: m.VHost, Topic: m.Topic, Record: uint64(m.Record)}
			if inLog && (!ofPayload || l.mayRead(r, m)) {
				l.read(r, &row, name)
			}
			return field(r, &row)
		}
	}
	if l.formats == nil {
		delete(c, "payload_decoded")
	}
	return c
}

// read fills in a row from its record, unless the message has been replaced and has left the log.
func (l *retainedList) read(r *request, row *api.RetainedMessage, column string) {
	view := r.api.Broker.NewView()
	defer view.Release()
	_ = view.Read(segment.LSN(row.Record), func(record segment.Record) error {
		p, err := record.Publish()
		if err != nil {
			return err
		}
		var terms message.MQTT
		terms.Read(&p, record, 0, false)
		row.Bytes, row.PublishedAt, row.QoS = len(p.Body), new(record.Time()), new(int(terms.QoS))
		if column == "payload_decoded" {
			header, err := amqp.ParseHeader(p.Header)
			if err == nil {
				row.Decoded = decodedPayload(l.formats, &header, p.Body, int64(l.truncate))
			}
			return err
		}
		if !strings.HasPrefix(column, "payload") {
			return nil
		}
		if preview, isText := previewOf(p.Body, l.truncate); isText {
			row.Payload, row.Encoding = new(string(preview)), "string"
		} else {
			row.Payload, row.Encoding = new(base64.StdEncoding.EncodeToString(preview)), "base64"
		}
		return nil
	})
}

// mayRead reports whether the user could subscribe to a message's topic.
func (l *retainedList) mayRead(r *request, m *mqtt.RetainedView) bool {
	if !r.mayEnter(m.VHost) || strings.HasPrefix(m.Topic, "$SYS/") && !r.user.MayMonitor() {
		return false
	}
	permits := l.permits[m.VHost]
	if permits == nil {
		permits = r.mqttPermits(m.VHost)
		l.permits[m.VHost] = permits
	}
	exchange := r.api.Broker.Control().TopicExchange()
	return permits.Check(access.Read, access.Exchange(exchange)) == nil &&
		(!permits.RestrictsTopics(exchange) || permits.CheckTopic(access.Read, exchange, message.BindingKey(m.Topic)) == nil)
}

// mqttPermits returns the user's permissions with topic permissions applied as to an MQTT client.
func (r *request) mqttPermits(vhost string) *access.Cache {
	if r.local {
		return r.permits(vhost)
	}
	who := r.user.In(vhost)
	who.ClientID = access.NoClientID
	return access.NewCache(r.api.Broker.Control(), who)
}

// previewOf returns at most limit bytes of a payload. It cuts text between characters.
func previewOf(payload []byte, limit int) (preview []byte, isText bool) {
	preview = payload[:min(len(payload), limit)]
	end := len(preview)
	for end < len(payload) && end > max(0, limit-utf8.UTFMax+1) && !utf8.RuneStart(payload[end]) {
		end--
	}
	if utf8.Valid(payload[:end]) && (end > 0 || len(preview) == 0) {
		return payload[:end], true
	}
	return preview, false
}
