package selection

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/text/unicode/norm"

	"github.com/millrace-mq/millrace/internal/bodies"
	"github.com/millrace-mq/millrace/internal/message/routingkey"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/router/selector"
	"github.com/millrace-mq/millrace/segment"
)

// keyMatcher matches routing keys as a topic exchange does, by being one.
type keyMatcher struct {
	message router.Message
	// routes reports whether a pattern matches message. It hides the generic router, which every importer would compile again.
	routes func() bool
	topics *keyMatcher // has the patterns that are MQTT topic filters; nil if there are none

	composes bool // see [Filter.composed]
}

// newKeyMatcher takes binding keys. One that is written with slashes, such as plant/+/temperature, also matches as an MQTT topic filter.
func newKeyMatcher(patterns []string) (*keyMatcher, error) {
	var filters []string
	for _, pattern := range patterns {
		if routingkey.IsFilter(pattern) {
			filters = append(filters, routingkey.OfFilter(pattern))
		}
	}
	m, err := bindKeys(patterns)
	if err == nil && len(filters) > 0 {
		m.topics, err = bindKeys(filters)
	}
	return m, err
}

func bindKeys(patterns []string) (*keyMatcher, error) {
	const name = "keys"
	r := router.New[int]()
	if _, err := r.Declare(router.Exchange{Name: name, Type: router.Topic}); err != nil {
		return nil, err
	}
	if err := r.AddQueue(name, 1); err != nil {
		return nil, err
	}
	for _, pattern := range patterns {
		if _, err := r.Bind(router.Binding{Source: name, Destination: name, Key: pattern}); err != nil {
			return nil, err
		}
	}
	m := &keyMatcher{message: router.Message{Exchange: []byte(name)}}
	var scratch router.Scratch[int]
	var found []int
	m.routes = func() bool {
		found, _, _ = r.Route(found[:0], &m.message, &scratch) // the exchange is there
		return len(found) > 0
	}
	return m, nil
}

// match reports whether one of the keys that a message was routed by matches.
func (m *keyMatcher) match(p *segment.Publish, flags segment.Flags) bool {
	var topic []byte
	m.message.Key, m.message.ExtraKeys = amqp.Keys(p.Keys).RoutingKey(), nil
	if header, err := amqp.ParseHeader(p.Header); err == nil {
		if m.message.ExtraKeys = routingkey.Further(&header, flags, m.message.Key); m.topics != nil {
			topic = routingkey.Topic(&header, flags, m.message.Key)
		}
	}
	if m.composes {
		m.message.Key, topic = norm.NFC.Bytes(m.message.Key), norm.NFC.Bytes(topic)
	}
	if m.topics == nil {
		return m.routes()
	}
	asTopic := &m.topics.message
	asTopic.Key, asTopic.ExtraKeys = m.message.Key, m.message.ExtraKeys
	if len(topic) > 0 { // its dots separate no levels
		asTopic.Key, asTopic.ExtraKeys = []byte(routingkey.OfFilter(string(topic))), nil
	} else if slices.Contains(asTopic.Key, '/') { // the publisher wrote the key as a topic
		asTopic.ExtraKeys = append(asTopic.ExtraKeys, []byte(routingkey.OfFilter(string(asTopic.Key))))
	}
	return m.topics.routes() || m.routes()
}

func (f *Filter) satisfies(s *selector.Selector, p *segment.Publish, flags segment.Flags) bool {
	_, ok := f.text.Header()
	return ok && f.text.Satisfies(s, &bodies.Envelope{Keys: p.Keys, Flags: flags})
}

// headerTest asks for a header.
type headerTest struct {
	name, value string
	any         bool // the value does not matter
	composes    bool // see [Filter.composed]
}

func parseHeaderTest(text string) (headerTest, error) {
	name, value, valued := strings.Cut(text, "=")
	if name == "" {
		return headerTest{}, fmt.Errorf("--header %q has no header name; use name=value, or only the name", text)
	}
	return headerTest{name: name, value: value, any: !valued}, nil
}

func (f *Filter) matchHeaders(raw []byte) bool {
	header, err := amqp.ParseHeader(raw)
	if err != nil {
		return false
	}
	table, _ := header.Headers()
	for i := range f.headers {
		if !f.headers[i].holds(table) {
			return false
		}
	}
	return true
}

func (t *headerTest) holds(table amqp.RawTable) bool {
	value, found, err := table.Lookup(t.name)
	if err != nil || !found || t.any {
		return err == nil && found
	}
	if text, ok := value.Longstr(); ok {
		return string(text) == t.value || t.composes && string(norm.NFC.Bytes(text)) == t.value
	}
	return t.equals(value)
}

// equals compares a value that is no text with what people write for it.
func (t *headerTest) equals(value amqp.Value) bool {
	decoded, err := value.Decode()
	if err != nil {
		return false
	}
	if n, ok := amqp.Int(decoded); ok {
		return strconv.FormatInt(n, 10) == t.value
	}
	switch v := decoded.(type) {
	case bool:
		return strconv.FormatBool(v) == t.value
	case []byte:
		return string(v) == t.value
	case float32, float64:
		n, err := strconv.ParseFloat(t.value, 64)
		if single, ok := v.(float32); ok {
			return err == nil && float32(n) == single
		}
		return err == nil && v == n
	case amqp.Timestamp:
		return v.Time().Format("2006-01-02T15:04:05Z07:00") == t.value || strconv.FormatUint(uint64(v), 10) == t.value
	}
	return false
}
