package amqp10

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/server/internal/bridge/spec"
)

// The annotations that the editor knows.
const (
	annotationCopies         = "x-cc"
	annotationOriginalCopies = "x-original-cc"
	annotationTimestamp      = "x-opt-shovelled-timestamp"
)

// Edits are the changes that a destination makes to each message. An entry replaces one with the same key. Sections without edits stay
// as they are, byte for byte.
type Edits struct {
	Properties  wire.Properties // those that are not empty
	Application wire.Map        // with strings as keys
	Annotations wire.Map        // with symbols as keys
	Timestamp   bool            // adds the annotation x-opt-shovelled-timestamp, in milliseconds
	// OnlyUser, unless empty, is the only user-id that the destination accepts. Any other is removed.
	OnlyUser string
}

// EditsOf returns the edits that a shovel's settings ask for. The names are those of the shovel and of its broker's cluster.
func EditsOf(d *spec.Destination, shovel, cluster string) Edits {
	e := Edits{Timestamp: d.AddTimestampHeader}
	for i, name := range wire.PropertyNames {
		if value, ok := d.Properties[strings.ReplaceAll(name, "-", "_")]; ok {
			e.Properties[i] = wire.Encode(propertyValue(i, value))
		}
	}
	for _, key := range slices.Sorted(maps.Keys(d.ApplicationProperties)) {
		e.Application = append(e.Application, wire.Entry{Key: key, Value: d.ApplicationProperties[key]})
	}
	annotations := amqp.Table{}
	maps.Copy(annotations, d.MessageAnnotations)
	if d.AddForwardHeaders {
		maps.Copy(annotations, amqp.Table{"x-opt-shovelled-by": cluster, "x-opt-shovel-name": shovel, "x-opt-shovel-type": "dynamic"})
	}
	for _, key := range slices.Sorted(maps.Keys(annotations)) {
		e.Annotations = append(e.Annotations, wire.Entry{Key: wire.Symbol(key), Value: annotations[key]})
	}
	return e
}

// propertyValue gives a string or an int64 the type that the standard has for a field of the properties.
func propertyValue(field int, value any) any {
	text, _ := value.(string)
	n, _ := value.(int64)
	switch field {
	case wire.UserID:
		return []byte(text)
	case wire.ContentType, wire.ContentEncoding:
		return wire.Symbol(text)
	case wire.AbsoluteExpiryTime, wire.CreationTime:
		return wire.Timestamp(n)
	case wire.GroupSequence:
		return uint32(n)
	}
	return text
}

// editor applies edits. One goroutine uses it.
type editor struct {
	Edits
	// followsCopies leaves x-cc in force. For a queue it is renamed: it would name other queues, perhaps the shovel's own source.
	followsCopies bool

	// For the next message.
	hop         []byte // its section of delivery annotations, or nothing
	unschedules bool   // its own schedule is removed

	edited []byte
}

// apply returns the message to send, which is valid until the next call. Delivery annotations are for one hop, and are removed.
func (e *editor) apply(payload []byte) ([]byte, error) {
	var s wire.Sections
	if err := s.Parse(payload); err != nil {
		return nil, fmt.Errorf("a message is malformed: %w", err)
	}
	annotations := e.Annotations[:len(e.Annotations):len(e.Annotations)]
	if e.Timestamp {
		annotations = append(annotations, wire.Entry{Key: wire.Symbol(annotationTimestamp), Value: time.Now().UnixMilli()})
	}
	if copies := s.MessageAnnotations.Content().Lookup(annotationCopies); copies != nil && !e.followsCopies {
		annotations = append(annotations, wire.Entry{Key: wire.Symbol(annotationOriginalCopies), Value: copies}, wire.Entry{Key: annotationCopies})
	}
	for _, key := range scheduleKeys {
		if e.unschedules && !e.sets(key) && s.MessageAnnotations.Content().Lookup(key) != nil {
			annotations = append(annotations, wire.Entry{Key: key})
		}
	}
	properties, err := e.properties(s.Properties)
	if err != nil {
		return nil, fmt.Errorf("a message is malformed: %w", err)
	}
	if len(annotations)+len(e.Application)+len(s.DeliveryAnnotations)+len(e.hop) == 0 && properties == nil {
		return payload, nil
	}
	if properties == nil {
		properties = s.Properties
	}
	out := appendEdited(append(append(emptied(e.edited), s.Header...), e.hop...), wire.CodeMessageAnnotations, s.MessageAnnotations, annotations)
	out = appendEdited(append(out, properties...), wire.CodeApplicationProperties, s.ApplicationProperties, e.Application)
	e.edited = append(append(out, s.Body...), s.Footer...)
	return e.edited, nil
}

// properties returns the edited section, or nil if it stays as it is.
func (e *editor) properties(section wire.Value) (wire.Value, error) {
	var p wire.Properties
	if err := p.Decode(section); err != nil {
		return nil, err
	}
	edited := e.OnlyUser != "" && p[wire.UserID] != nil && string(p[wire.UserID].Data()) != e.OnlyUser
	if edited {
		p[wire.UserID] = nil
	}
	for i, v := range e.Properties {
		if len(v) > 0 {
			p[i], edited = v, true
		}
	}
	if !edited {
		return nil, nil
	}
	return p.Append(nil), nil
}

// appendEdited appends a section that holds a map. An edit without a value only removes its key.
func appendEdited(dst []byte, code wire.Code, section wire.Value, edits wire.Map) []byte {
	if len(edits) == 0 {
		return append(dst, section...)
	}
	dst, start := wire.BeginCompound(wire.AppendDescriptor(dst, code))
	entries := 0
	for it := section.Content().Items(); it.Len() > 0; {
		key, value := it.Next(), it.Next()
		name, isText := key.Text()
		if _, replaced := edits.Get(string(name)); !isText || !replaced {
			dst, entries = append(append(dst, key...), value...), entries+1
		}
	}
	for _, edit := range edits {
		if edit.Value != nil {
			dst, entries = wire.Append(wire.Append(dst, edit.Key), edit.Value), entries+1
		}
	}
	return wire.EndMap(dst, start, entries)
}
