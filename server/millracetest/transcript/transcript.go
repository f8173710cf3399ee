package transcript

import (
	"fmt"
	"io"
	"strings"
)

// Protocol converts between the frames of one run of a scenario and lines that are the same in every run.
type Protocol interface {
	// ReadFrame reads a frame or a protocol header. It is the only method that is called concurrently.
	ReadFrame(io.Reader) ([]byte, error)
	// Decode returns the lines for a frame. There may be none, or several.
	Decode(conn int, fromClient bool, frame []byte) ([]Line, error)
	// Encode returns the bytes to send for a client's line.
	Encode(Line) ([]byte, error)
	// Lane returns the same name for those of the broker's lines on a channel that must keep their order.
	Lane(text string) string
}

// Line is one line of a transcript.
type Line struct {
	Conn       int
	Channel    uint16
	FromClient bool
	Text       string
}

func (l Line) String() string {
	direction := "<"
	if l.FromClient {
		direction = ">"
	}
	return fmt.Sprintf("%d.%d %s %s", l.Conn, l.Channel, direction, l.Text)
}

func parseLine(text string) (l Line, err error) {
	var direction string
	if _, err := fmt.Sscanf(text, "%d.%d %s", &l.Conn, &l.Channel, &direction); err != nil {
		return l, err
	}
	l.FromClient = direction == ">"
	_, l.Text, _ = strings.Cut(text, direction+" ")
	return l, nil
}
