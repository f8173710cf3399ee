package compose

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"text/template"
	"time"
	"uuid"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// MaxOutput limits what one template may produce for one message.
const MaxOutput = 16 << 20

// Spec has the values of the flags.
type Spec struct {
	Keys                []string // used in turn
	Headers, Properties []string // NAME=VALUE
	Body                string   // "" is none
}

// Place is the data of a template.
type Place struct {
	N        uint64 // counts the messages of a run from 0, over all its producers
	Producer int
	turn     uint64
}

// PlaceOf returns the place of a producer's message.
func PlaceOf(producer, producers int, sequence uint64) Place {
	return Place{sequence*uint64(producers) + uint64(producer), producer, sequence}
}

// Message is the result of the templates. Composing it again reuses its memory.
type Message struct {
	Key        string
	Properties amqp.Properties
	Body       []byte

	text limitedBuffer
}

// Composer makes messages. A nil Composer has no templates.
type Composer struct {
	keys, headers, properties []field // keys is nil unless one of them is a template
	body                      *field
}

// field is a text, or a template if the text has an action.
type field struct {
	name, text string
	template   *template.Template
}

// IsTemplate reports whether a text has an action.
func IsTemplate(text string) bool { return strings.Contains(text, "{{") }

var functions = template.FuncMap{
	"random": func(least, most int64) (int64, error) {
		if least > most || most-least+1 <= 0 {
			return 0, fmt.Errorf("%d to %d is not a range", least, most)
		}
		return least + rand.N(most-least+1), nil
	},
	"choice": func(first any, others ...any) any {
		if i := rand.N(len(others) + 1); i < len(others) {
			return others[i]
		}
		return first
	},
	"uuid": func() string { return uuid.New().String() },
	"now":  time.Now,
}

// New parses the templates and tries each of them once. Its errors name the flag and the position. It returns nil if there is nothing to compose.
func New(s Spec) (*Composer, error) {
	c := &Composer{}
	var faults []error
	parse := func(title, name, text string) field {
		f := field{name: name, text: text}
		if IsTemplate(text) {
			var err error
			f.template, err = template.New(title).Funcs(functions).Parse(text)
			faults = append(faults, err)
		}
		return f
	}
	for i := 0; i < len(s.Keys) && slices.ContainsFunc(s.Keys, IsTemplate); i++ {
		c.keys = append(c.keys, parse(fmt.Sprint("--routing-key ", i+1), "", s.Keys[i]))
	}
	for _, pair := range s.Headers {
		name, text, err := Pair("header", pair)
		c.headers = append(c.headers, parse("--header "+name, name, text))
		faults = append(faults, err)
	}
	for _, pair := range s.Properties {
		name, text, err := Pair("property", pair)
		if err == nil {
			name, err = propertyNamed(name)
		}
		c.properties = append(c.properties, parse("--property "+name, name, text))
		faults = append(faults, err)
	}
	if s.Body != "" {
		c.body = new(parse("--body-template", "", s.Body))
	}
	if err := errors.Join(faults...); err != nil || len(c.keys)+len(c.headers)+len(c.properties) == 0 && c.body == nil {
		return nil, err
	}
	for turn := range max(len(c.keys), 1) {
		if err := c.Compose(new(Message), PlaceOf(0, 1, uint64(turn))); err != nil {
			return nil, err
		}
	}
	return c, nil
}

// Varies reports whether messages differ, so that each must be composed.
func (c *Composer) Varies() bool {
	varies := func(f field) bool { return f.template != nil }
	return c != nil && (c.HasKeys() || c.body != nil && varies(*c.body) || slices.ContainsFunc(slices.Concat(c.headers, c.properties), varies))
}

// HasKeys reports whether the Composer makes the routing keys.
func (c *Composer) HasKeys() bool { return c != nil && c.keys != nil }

// HasBody reports whether it makes the bodies.
func (c *Composer) HasBody() bool { return c != nil && c.body != nil }

// HasProperties reports whether it sets a property other than the headers.
func (c *Composer) HasProperties() bool { return c != nil && c.properties != nil }

// Sets reports whether it sets a header or a property with one of these names.
func (c *Composer) Sets(names ...string) bool {
	return c != nil && slices.ContainsFunc(slices.Concat(c.headers, c.properties), func(f field) bool { return slices.Contains(names, f.name) })
}

// Compose fills in the message at a place.
func (c *Composer) Compose(m *Message, at Place) (err error) {
	if c.keys != nil {
		if m.Key, err = c.keys[at.turn%uint64(len(c.keys))].render(m, at); err != nil {
			return err
		}
		if len(m.Key) > maxShort {
			return fmt.Errorf("--routing-key: the key of message %d is longer than %d bytes", at.N, maxShort)
		}
	}
	if m.Properties.Headers == nil {
		m.Properties.Headers = amqp.Table{}
	}
	for _, f := range c.headers {
		text, err := f.render(m, at)
		if err != nil {
			return err
		}
		m.Properties.Headers[f.name] = Value(f.name, text)
	}
	for _, f := range c.properties {
		text, err := f.render(m, at)
		if err != nil {
			return err
		}
		if err := properties[f.name](&m.Properties, text); err != nil {
			return fmt.Errorf("--property %s: %w", f.name, err)
		}
	}
	if c.body != nil {
		var text string
		text, err = c.body.render(m, at)
		m.Body = append(m.Body[:0], text...)
	}
	return err
}

func (f *field) render(m *Message, at Place) (string, error) {
	if f.template == nil {
		return f.text, nil
	}
	m.text.Reset()
	err := f.template.Execute(&m.text, at)
	if errors.Is(err, errTooLong) {
		err = fmt.Errorf("%s: %w", f.template.Name(), err)
	}
	return m.text.String(), err
}

var errTooLong = fmt.Errorf("the result is longer than %d MiB", MaxOutput>>20)

// limitedBuffer refuses more than MaxOutput bytes.
type limitedBuffer struct{ bytes.Buffer }

func (b *limitedBuffer) Write(p []byte) (int, error) {
	if b.Len()+len(p) > MaxOutput {
		return 0, errTooLong
	}
	return b.Buffer.Write(p)
}
