package qpid

import (
	"encoding/binary"
	"fmt"
	"io"
	"reflect"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/amqp010"
)

// A line of a transcript is a protocol header, a control or a command.
type line struct {
	conn       int
	channel    uint16
	fromClient bool
	text       string
	sent       string // the client's bytes
}

const beforeBytes = " | "

func (l line) String() string {
	if l.fromClient {
		return fmt.Sprintf("%d.%d > %s%s%x", l.conn, l.channel, l.text, beforeBytes, l.sent)
	}
	return fmt.Sprintf("%d.%d < %s", l.conn, l.channel, l.text)
}

func parseLine(text string) (l line, err error) {
	var direction string
	if _, err := fmt.Sscanf(text, "%d.%d %s", &l.conn, &l.channel, &direction); err != nil {
		return l, err
	}
	_, l.text, _ = strings.Cut(text, direction+" ")
	if l.fromClient = direction == ">"; l.fromClient {
		_, err = fmt.Sscanf(text[strings.LastIndex(text, beforeBytes)+len(beforeBytes):], "%x", &l.sent)
	}
	return l, err
}

// lane names the broker's lines that must keep their order: a channel's completions, its controls, or its commands.
func (l line) lane() string {
	for _, kind := range []string{"completed", "Connection", "Session"} {
		if strings.HasPrefix(l.text, kind) {
			return fmt.Sprint(l.conn, ".", l.channel, kind)
		}
	}
	return fmt.Sprint(l.conn, ".", l.channel)
}

const protocolHeader = "AMQP\x01\x01\x00\x0a"

// A stream is one direction of a connection.
type stream struct {
	from      io.Reader
	greeted   bool
	assembler amqp010.Assembler
}

func newStream(from io.Reader) *stream {
	const limit = 1 << 20
	return &stream{from: from, assembler: amqp010.Assembler{MaxSegmentSize: limit, MaxBodySize: limit, MaxPending: limit}}
}

// next reads the frames up to the end of an assembly. The assembly is nil for the protocol header.
func (s *stream) next() (a *amqp010.Assembly, raw []byte, err error) {
	if !s.greeted {
		s.greeted, raw = true, make([]byte, len(protocolHeader))
		_, err = io.ReadFull(s.from, raw)
		return nil, raw, err
	}
	for a == nil && err == nil {
		const sizeEnd = 4 // in a frame
		frame := make([]byte, sizeEnd)
		if _, err := io.ReadFull(s.from, frame); err != nil {
			return nil, nil, err
		}
		frame = append(frame, make([]byte, max(0, int(binary.BigEndian.Uint16(frame[2:]))-sizeEnd))...)
		if _, err = io.ReadFull(s.from, frame[sizeEnd:]); err == nil {
			a, _, err = s.assembler.Next(frame)
		}
		raw = append(raw, frame...)
	}
	return a, raw, err
}

// A translator makes lines that are the same in every run of a scenario.
type translator map[[2]int]*commands // by connection and channel

// commands are those of the client in one session.
type commands struct {
	next     uint32
	awaiting []uint32 // have the sync bit and are not complete
}

func (t translator) lines(conn int, fromClient bool, a *amqp010.Assembly, raw []byte) ([]line, error) {
	l := line{conn: conn, fromClient: fromClient}
	if fromClient {
		l.sent = string(raw)
	}
	if a == nil {
		l.text = fmt.Sprintf("%q", raw)
		return []line{l}, nil
	}
	m, sync, err := a.Decode()
	if err != nil {
		return nil, err
	}
	l.channel = a.Channel
	key := [2]int{conn, int(a.Channel)}
	if point, ok := m.(*amqp010.SessionCommandPoint); ok && fromClient {
		t[key] = &commands{next: point.CommandID}
	}
	if c := t[key]; fromClient && a.Type == amqp010.SegmentCommand {
		if sync {
			c.awaiting = append(c.awaiting, c.next)
		}
		c.next++
	}
	if !fromClient {
		switch m := m.(type) {
		case *amqp010.SessionCompleted:
			return t[key].complete(l, m.Commands), nil
		case *amqp010.SessionKnownCompleted, *amqp010.SessionFlush, *amqp010.ConnectionHeartbeat:
			return nil, nil
		case *amqp010.ConnectionStart:
			*m = amqp010.ConnectionStart{}
		case *amqp010.ConnectionTune:
			*m = amqp010.ConnectionTune{}
		case *amqp010.ExecutionException:
			m.Description = ""
		}
	}
	if l.text = describe(reflect.ValueOf(m)); sync && fromClient {
		l.text += " sync"
	}
	if a.IsTransfer() {
		var h amqp010.Header
		if err = h.Decode(a.Header); !fromClient {
			h.Delivery.TTL.Value = 0
		}
		l.text += fmt.Sprintf(" %s %s %q", describe(reflect.ValueOf(h.Delivery)), describe(reflect.ValueOf(h.Message)), a.Body)
	}
	return []line{l}, err
}

// complete returns a line like l for each awaited command in the set.
func (c *commands) complete(l line, set amqp010.SequenceSet) (lines []line) {
	if c != nil {
		c.awaiting = slices.DeleteFunc(c.awaiting, func(id uint32) bool {
			if set.Contains(id) {
				l.text = fmt.Sprint("completed ", id)
				lines = append(lines, l)
			}
			return set.Contains(id)
		})
	}
	return lines
}

// describe prints a value without its zero fields.
func describe(v reflect.Value) string {
	switch x := v.Interface().(type) {
	case string, []byte:
		return fmt.Sprintf("%q", x)
	case amqp010.UUID:
		return fmt.Sprintf("%x", x[:])
	case amqp010.Map:
		var entries []string
		for name, value := range x.All() {
			if string(name) == "x-death" { // has the time
				value.Data = nil
			}
			entries = append(entries, fmt.Sprintf("%s=%02x:%q", name, uint8(value.Type), fmt.Sprint(value.Decode())))
		}
		return "{" + strings.Join(entries, " ") + "}"
	}
	var parts []string
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		return describe(v.Elem())
	case reflect.Slice:
		for i := range v.Len() {
			parts = append(parts, describe(v.Index(i)))
		}
		return "[" + strings.Join(parts, " ") + "]"
	case reflect.Struct:
		if strings.HasPrefix(v.Type().Name(), "Optional[") {
			return describe(v.Field(0))
		}
		for i := range v.NumField() {
			if field := v.Type().Field(i); field.IsExported() && !v.Field(i).IsZero() {
				parts = append(parts, field.Name+"="+describe(v.Field(i)))
			}
		}
		return v.Type().Name() + "{" + strings.Join(parts, " ") + "}"
	}
	return fmt.Sprint(v.Interface())
}
