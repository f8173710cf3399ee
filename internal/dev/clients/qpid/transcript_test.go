package qpid

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"io"
	"reflect"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/wire/amqp010"
	"github.com/millrace-mq/millrace/server/millracetest/transcript"
)

// beforeBytes separates the text of a client's line from the bytes that it sent.
const beforeBytes = " | "

// A translator is the [transcript.Protocol] of AMQP 0-10. It makes one line of all frames of an assembly.
type translator struct {
	streams  map[direction]*stream
	sessions map[[2]int]*commands // by connection and channel
}

func newTranslator() translator { return translator{map[direction]*stream{}, map[[2]int]*commands{}} }

type direction struct {
	conn       int
	fromClient bool
}

// A stream is one direction of a connection.
type stream struct {
	assembler amqp010.Assembler
	raw       []byte // the frames since the last complete assembly
}

// commands tracks the client's commands in one session.
type commands struct {
	next     uint32
	awaiting []uint32 // have the sync bit and are not complete
}

// Lane separates a channel's completions, its controls and its commands.
func (translator) Lane(text string) string {
	for _, kind := range []string{"completed", "Connection", "Session"} {
		if strings.HasPrefix(text, kind) {
			return kind
		}
	}
	return ""
}

func (translator) ReadFrame(r io.Reader) ([]byte, error) {
	const protocolHeaderSize = 8 // a frame is longer
	frame := make([]byte, protocolHeaderSize)
	if _, err := io.ReadFull(r, frame); err != nil || string(frame[:4]) == "AMQP" {
		return frame, err
	}
	frame = append(frame, make([]byte, max(0, int(binary.BigEndian.Uint16(frame[2:]))-protocolHeaderSize))...)
	_, err := io.ReadFull(r, frame[protocolHeaderSize:])
	return frame, err
}

// Encode also decodes the line's bytes, to count the client's commands.
func (t translator) Encode(l transcript.Line) ([]byte, error) {
	sent, err := hex.DecodeString(l.Text[strings.LastIndex(l.Text, beforeBytes)+len(beforeBytes):])
	for r := bytes.NewReader(sent); err == nil && r.Len() > 0; {
		var frame []byte
		if frame, err = t.ReadFrame(r); err == nil {
			_, err = t.Decode(l.Conn, true, frame)
		}
	}
	return sent, err
}

func (t translator) Decode(conn int, fromClient bool, frame []byte) (lines []transcript.Line, err error) {
	const limit = 1 << 20
	l, s := transcript.Line{Conn: conn, FromClient: fromClient}, t.streams[direction{conn, fromClient}]
	if s == nil { // the frame is the protocol header
		s = &stream{amqp010.Assembler{MaxSegmentSize: limit, MaxBodySize: limit, MaxPending: limit}, frame}
		t.streams[direction{conn, fromClient}] = s
		l.Text = fmt.Sprintf("%q", frame)
		lines = append(lines, l)
	} else {
		s.raw = append(s.raw, frame...)
		var a *amqp010.Assembly
		if a, _, err = s.assembler.Next(frame); a == nil || err != nil {
			return nil, err
		}
		lines, err = t.lines(l, a)
	}
	if fromClient && len(lines) > 0 {
		lines[0].Text += beforeBytes + hex.EncodeToString(s.raw)
	}
	s.raw = nil
	return lines, err
}

// lines describes an assembly in lines with the connection and direction of l.
func (t translator) lines(l transcript.Line, a *amqp010.Assembly) ([]transcript.Line, error) {
	m, sync, err := a.Decode()
	if err != nil {
		return nil, err
	}
	l.Channel = a.Channel
	key := [2]int{l.Conn, int(a.Channel)}
	if point, ok := m.(*amqp010.SessionCommandPoint); ok && l.FromClient {
		t.sessions[key] = &commands{next: point.CommandID}
	}
	if c := t.sessions[key]; l.FromClient && a.Type == amqp010.SegmentCommand {
		if sync {
			c.awaiting = append(c.awaiting, c.next)
		}
		c.next++
	}
	if !l.FromClient {
		switch m := m.(type) {
		case *amqp010.SessionCompleted:
			return t.sessions[key].complete(l, m.Commands), nil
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
	if l.Text = describe(reflect.ValueOf(m)); sync && l.FromClient {
		l.Text += " sync"
	}
	if a.IsTransfer() {
		var h amqp010.Header
		if err = h.Decode(a.Header); !l.FromClient {
			h.Delivery.TTL.Value = 0
		}
		l.Text += fmt.Sprintf(" %s %s %q", describe(reflect.ValueOf(h.Delivery)), describe(reflect.ValueOf(h.Message)), a.Body)
	}
	return []transcript.Line{l}, err
}

// complete returns a line like l for each awaited command in the set.
func (c *commands) complete(l transcript.Line, set amqp010.SequenceSet) (lines []transcript.Line) {
	if c != nil {
		c.awaiting = slices.DeleteFunc(c.awaiting, func(id uint32) bool {
			if set.Contains(id) {
				l.Text = fmt.Sprint("completed ", id)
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
