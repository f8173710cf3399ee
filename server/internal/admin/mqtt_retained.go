package admin

import (
	"encoding/base64"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/millrace-mq/millrace/internal/message"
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
	permits  map[string]*access.Cache // by virtual host
}

func listMQTTRetained(r *request) (any, error) {
	query := r.URL.Query()
	l := &retainedList{truncate: retainedPreview, permits: make(map[string]*access.Cache)}
	if query.Has("truncate") {
		var err error
		if l.truncate, err = strconv.Atoi(query.Get("truncate")); err != nil || l.truncate < 0 || l.truncate > maxRetainedPreview {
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

func (l *retainedList) columns() columns[mqtt.RetainedView] {
	return columns[mqtt.RetainedView]{
		"vhost":  func(_ *request, m *mqtt.RetainedView) any { return m.VHost },
		"topic":  func(_ *request, m *mqtt.RetainedView) any { return m.Topic },
		"record": func(_ *request, m *mqtt.RetainedView) any { return int64(m.Record) },
		"bytes": func(r *request, m *mqtt.RetainedView) any {
			return readRetained(r, m, 0, func(p *segment.Publish, _ segment.Record) any { return len(p.Body) })
		},
		"published_at": func(r *request, m *mqtt.RetainedView) any {
			return readRetained(r, m, absent{}, func(_ *segment.Publish, record segment.Record) any { return record.Time() })
		},
		"qos": func(r *request, m *mqtt.RetainedView) any {
			return readRetained(r, m, absent{}, func(p *segment.Publish, record segment.Record) any {
				var terms message.MQTT
				terms.Read(p, record, 0, false)
				return int(terms.QoS)
			})
		},
		"payload": l.payloadColumn(func(preview []byte, isText bool) any {
			if isText {
				return string(preview)
			}
			return base64.StdEncoding.EncodeToString(preview)
		}),
		"payload_encoding": l.payloadColumn(func(_ []byte, isText bool) any {
			if isText {
				return "string"
			}
			return "base64"
		}),
	}
}

// payloadColumn makes a column from the start of the payload. It is absent unless the user could subscribe to the topic.
func (l *retainedList) payloadColumn(of func(preview []byte, isText bool) any) func(*request, *mqtt.RetainedView) any {
	return func(r *request, m *mqtt.RetainedView) any {
		if !l.mayRead(r, m) {
			return absent{}
		}
		return readRetained(r, m, absent{}, func(p *segment.Publish, _ segment.Record) any { return of(previewOf(p.Body, l.truncate)) })
	}
}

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

// readRetained returns a field of a retained message, or missing if the message has been replaced and has left the log.
func readRetained(r *request, m *mqtt.RetainedView, missing any, field func(*segment.Publish, segment.Record) any) any {
	view, value := r.api.Broker.NewView(), missing
	defer view.Release()
	_ = view.Read(m.Record, func(record segment.Record) error {
		p, err := record.Publish()
		if err == nil {
			value = field(&p, record)
		}
		return err
	})
	return value
}
