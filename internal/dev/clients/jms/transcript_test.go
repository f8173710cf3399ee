package jms

import (
	"encoding/binary"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/amqp1"
)

// A line of a transcript is a frame or a protocol header.
type line struct {
	conn       int
	channel    uint16
	fromClient bool
	text       string
}

func (l line) String() string {
	direction := "<"
	if l.fromClient {
		direction = ">"
	}
	return fmt.Sprintf("%d.%d %s %s", l.conn, l.channel, direction, l.text)
}

func parseLine(text string) (l line, err error) {
	var direction string
	if _, err := fmt.Sscanf(text, "%d.%d %s", &l.conn, &l.channel, &direction); err != nil {
		return l, err
	}
	l.fromClient = direction == ">"
	_, l.text, _ = strings.Cut(text, direction+" ")
	return l, nil
}

var linkOrDelivery = regexp.MustCompile(`[( ](handle|first)=\d+`)

// lane names the frames that must keep their order: those of one link, the dispositions of one delivery, or the rest of a channel's.
func (l line) lane() string {
	return fmt.Sprint(l.conn, ".", l.channel, linkOrDelivery.FindString(l.text))
}

const (
	headerSize     = 8
	protocolHeader = "AMQP %d %d %d %d"
)

// readFrame reads a frame or a protocol header.
func readFrame(r io.Reader) ([]byte, error) {
	frame := make([]byte, headerSize)
	if _, err := io.ReadFull(r, frame); err != nil || isProtocolHeader(frame) {
		return frame, err
	}
	frame = append(frame, make([]byte, binary.BigEndian.Uint32(frame)-headerSize)...)
	_, err := io.ReadFull(r, frame[headerSize:])
	return frame, err
}

func isProtocolHeader(frame []byte) bool { return string(frame[:4]) == "AMQP" }

// A translator converts between the frames of one run of a scenario and lines that are the same in every run.
type translator struct {
	start     int64    // Unix milliseconds
	generated []string // what ${1}, ${2} and so on stand for
}

var generatedValue = regexp.MustCompile(`declared\(txn-id=(b"(?:[^"\\]|\\.)*")|address="[^"]*amq\.dyn-[^"]*([\w-]{22})"`)

// lines returns no line for a heartbeat or for the broker's update of a session window, and several for its disposition of a range.
func (t *translator) lines(conn int, fromClient bool, frame []byte) []line {
	if isProtocolHeader(frame) {
		return []line{{conn, 0, fromClient, fmt.Sprintf(protocolHeader, frame[4], frame[5], frame[6], frame[7])}}
	}
	bodies := [][]byte{frame[headerSize:]}
	if len(bodies[0]) == 0 {
		return nil
	}
	if !fromClient {
		bodies = normalize(bodies[0])
	}
	var lines []line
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
		lines = append(lines, line{conn, binary.BigEndian.Uint16(frame[6:]), fromClient, text})
	}
	return lines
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

// frame encodes a client's line.
func (t *translator) frame(l line) ([]byte, error) {
	if strings.HasPrefix(l.text, "AMQP") {
		header := []byte("AMQP....")
		_, err := fmt.Sscanf(l.text, protocolHeader, &header[4], &header[5], &header[6], &header[7])
		return header, err
	}
	text := l.text
	for i, value := range t.generated {
		text = strings.ReplaceAll(text, variable(i), value)
	}
	body, err := encode(text, t.start)
	frame := append(binary.BigEndian.AppendUint32(nil, uint32(headerSize+len(body))), headerSize/4, 0)
	if strings.HasPrefix(strings.TrimPrefix(text, "+"), "sasl-") {
		frame[5] = 1
	}
	return append(binary.BigEndian.AppendUint16(frame, l.channel), body...), err
}
