package amqp1test

import (
	"fmt"

	"github.com/millrace-mq/millrace/internal/wire/amqp1"
)

// Message is a message to send. Sections that are empty are left out.
type Message struct {
	Header      *amqp1.Header
	Annotations amqp1.Map
	// Properties is indexed by amqp1.To and the like, and holds values for [amqp1.Append].
	Properties  map[int]any
	Application amqp1.Map
	// The body is one data section or one value.
	Data  string
	Value any
}

// Encode returns the message's sections.
func (m Message) Encode() (b []byte) {
	if m.Header != nil {
		b = m.Header.Append(b)
	}
	if m.Annotations != nil {
		b = append(b, Section(amqp1.CodeMessageAnnotations, m.Annotations)...)
	}
	if m.Properties != nil {
		var p amqp1.Properties
		for i, v := range m.Properties {
			p[i] = amqp1.Encode(v)
		}
		b = p.Append(b)
	}
	if m.Application != nil {
		b = append(b, Section(amqp1.CodeApplicationProperties, m.Application)...)
	}
	if m.Data != "" {
		b = append(b, Section(amqp1.CodeData, []byte(m.Data))...)
	} else if m.Value != nil {
		b = append(b, Section(amqp1.CodeValue, m.Value)...)
	}
	return b
}

// Section returns one section of a message, or any other described value.
func Section(code amqp1.Code, content any) []byte {
	return amqp1.Append(amqp1.AppendDescriptor(nil, code), content)
}

// Data returns a durable message with one data section.
func Data(body string) []byte {
	return Message{Header: &amqp1.Header{Durable: true}, Data: body}.Encode()
}

// Strings returns a map of alternating keys and values, whose keys are strings.
func Strings(pairs ...any) amqp1.Map {
	m := amqp1.Map{}
	for i := 0; i < len(pairs); i += 2 {
		m = append(m, amqp1.Entry{Key: pairs[i], Value: pairs[i+1]})
	}
	return m
}

// Symbols is like Strings, but makes the keys symbols.
func Symbols(pairs ...any) amqp1.Map {
	m := Strings(pairs...)
	for i := range m {
		m[i].Key = amqp1.Symbol(m[i].Key.(string))
	}
	return m
}

// Delivery is a message from the broker.
type Delivery struct {
	Link      *Link
	ID        uint32
	Transfers []*amqp1.Transfer
	Payload   []byte
	Sections  amqp1.Sections
	Header    amqp1.Header

	properties amqp1.Properties
}

// Parse decodes a message that has come without a link, as over the stream protocol.
func Parse(message []byte) (*Delivery, error) {
	d := &Delivery{Payload: message}
	return d, d.parse()
}

func (d *Delivery) parse() error {
	err := d.Sections.Parse(d.Payload)
	if err == nil {
		err = d.Header.Decode(d.Sections.Header)
	}
	if err == nil {
		err = d.properties.Decode(d.Sections.Properties)
	}
	if err != nil {
		return fmt.Errorf("cannot decode the message %.200x: %v", d.Payload, err)
	}
	return nil
}

// Body returns the content of the data sections, or the text of a value.
func (d *Delivery) Body() string {
	var body []byte
	for rest := d.Sections.Body; len(rest) > 0; {
		var section amqp1.Value
		section, rest, _ = amqp1.Split(rest) // parse has checked it
		body = append(body, section.Content().Data()...)
	}
	return string(body)
}

// Value returns the content of the body's only section.
func (d *Delivery) Value() any { return decode(amqp1.Value(d.Sections.Body).Content()) }

// Bare returns the bare message: the sections from the properties to the body.
func (d *Delivery) Bare() []byte {
	s := &d.Sections
	return d.Payload[len(s.Header)+len(s.DeliveryAnnotations)+len(s.MessageAnnotations) : len(d.Payload)-len(s.Footer)]
}

// Annotation returns a message annotation, or nil.
func (d *Delivery) Annotation(key string) any {
	return decode(d.Sections.MessageAnnotations.Content().Lookup(key))
}

// Application returns an application property, or nil.
func (d *Delivery) Application(key string) any {
	return decode(d.Sections.ApplicationProperties.Content().Lookup(key))
}

// Property returns the field of the properties that has the given index, such as amqp1.Subject, or nil.
func (d *Delivery) Property(index int) any { return decode(d.properties[index]) }

func decode(v amqp1.Value) any {
	result, _ := v.Decode() // parse has checked it
	return result
}

// Settle settles the delivery. The state may name a transaction.
func (d *Delivery) Settle(state amqp1.State) { d.Link.Session.Settle(d.ID, d.ID, state) }

// Accept settles the delivery as accepted.
func (d *Delivery) Accept() { d.Settle(amqp1.State{Code: amqp1.CodeAccepted}) }
