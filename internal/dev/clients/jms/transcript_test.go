package jms

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/server/millracetest/transcript"
)

// A translator is the [transcript.Protocol] of AMQP 1.0.
type translator struct {
	start     int64    // time of the client's first protocol header, in Unix milliseconds
	generated []string // the values of ${1}, ${2} and so on
}

var linkOrDelivery = regexp.MustCompile(`[( ](handle|first)=\d+`)

// Lane separates the frames of each link, the dispositions of each delivery, and the channel's other frames.
func (*translator) Lane(text string) string { return linkOrDelivery.FindString(text) }

const (
	headerSize     = 8
	protocolHeader = "AMQP %d %d %d %d"
)

func (*translator) ReadFrame(r io.Reader) ([]byte, error) {
	frame := make([]byte, headerSize)
	if _, err := io.ReadFull(r, frame); err != nil || isProtocolHeader(frame) {
		return frame, err
	}
	frame = append(frame, make([]byte, binary.BigEndian.Uint32(frame)-headerSize)...)
	_, err := io.ReadFull(r, frame[headerSize:])
	return frame, err
}

func isProtocolHeader(frame []byte) bool { return string(frame[:4]) == "AMQP" }

var generatedValue = regexp.MustCompile(`declared\(txn-id=(b"(?:[^"\\]|\\.)*")|address="[^"]*amq\.dyn-[^"]*([\w-]{22})"`)

// Decode returns no line for a heartbeat or for the broker's update of a session window, and several for its disposition of a range.
func (t *translator) Decode(conn int, fromClient bool, frame []byte) ([]transcript.Line, error) {
	t.start = cmp.Or(t.start, time.Now().UnixMilli())
	if isProtocolHeader(frame) {
		return []transcript.Line{{Conn: conn, FromClient: fromClient, Text: fmt.Sprintf(protocolHeader, frame[4], frame[5], frame[6], frame[7])}}, nil
	}
	bodies := [][]byte{frame[headerSize:]}
	if len(bodies[0]) == 0 {
		return nil, nil
	}
	if !fromClient {
		bodies = normalize(bodies[0])
	}
	var lines []transcript.Line
	for _, body := range bodies {
		text := formatter{start: t.start, broker: !fromClient}.values(body)
		if found := generatedValue.FindStringSubmatch(text); found != nil && !slices.Contains(t.generated, found[1]+found[2]) {
			t.generated = append(t.generated, found[1]+found[2])
		}
		for i, value := range t.generated {
			field := ""
			if strings.HasPrefix(value, `b"`) {
				field = "txn-id=" // a delivery tag may have the same bytes
			}
			text = strings.ReplaceAll(text, field+value, field+variable(i))
		}
		lines = append(lines, transcript.Line{Conn: conn, Channel: binary.BigEndian.Uint16(frame[6:]), FromClient: fromClient, Text: text})
	}
	if fromClient {
		if again, err := t.Encode(lines[0]); err != nil || !bytes.Equal(again, frame) {
			return lines, fmt.Errorf("the notation cannot express it: %v\n%s\nencoded %x", err, lines[0], again)
		}
	}
	return lines, nil
}

func variable(i int) string { return fmt.Sprintf("${%d}", i+1) }

func normalize(body []byte) (bodies [][]byte) {
	performative, _, _ := amqp1.Decode(body) // the formatter shows what cannot be decoded
	switch p := performative.(type) {
	case *amqp1.Flow:
		if !p.Handle.Set {
			return nil
		}
	case *amqp1.Disposition:
		for id, last := p.First, p.Last.Or(p.First); id <= last; id++ {
			p.First, p.Last = id, amqp1.Optional[uint32]{}
			bodies = append(bodies, p.Append(nil))
		}
		return bodies
	}
	return [][]byte{body}
}

func (t *translator) Encode(l transcript.Line) ([]byte, error) {
	t.start = cmp.Or(t.start, time.Now().UnixMilli())
	if strings.HasPrefix(l.Text, "AMQP") {
		header := []byte("AMQP....")
		_, err := fmt.Sscanf(l.Text, protocolHeader, &header[4], &header[5], &header[6], &header[7])
		return header, err
	}
	text := l.Text
	for i, value := range t.generated {
		text = strings.ReplaceAll(text, variable(i), value)
	}
	body, err := encode(text, t.start)
	frame := append(binary.BigEndian.AppendUint32(nil, uint32(headerSize+len(body))), headerSize/4, 0)
	if strings.HasPrefix(strings.TrimPrefix(text, "+"), "sasl-") {
		frame[5] = 1
	}
	return append(binary.BigEndian.AppendUint16(frame, l.Channel), body...), err
}
