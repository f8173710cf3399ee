package recording

import (
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router"
)

// Recording is an endless sequence of messages, numbered from 0: after the last recorded one it starts again. It is immutable, and valid
// until its Builder is closed.
type Recording struct {
	Queues    []Queue // those that get messages come first
	Active    int     // how many queues get messages
	Exchanges []router.Exchange
	Bindings  []router.Binding
	Routes    []Route

	MeanSize    int      // of a body
	Persistent  bool     // all messages are
	Prioritized bool     // the messages differ in priority
	Notes       []string // how the load differs from the recorded traffic

	data   *os.File
	index  index
	period time.Duration
}

// Queue is a durable queue to declare.
type Queue struct {
	Name      string
	Arguments amqp.Table
}

// IsStream reports whether the queue keeps its messages after their delivery.
func (q *Queue) IsStream() bool { return q.Arguments[queueType] == "stream" }

// Route is a set of queues that some messages reach.
type Route struct {
	Queues  []int  // ascending indexes of Recording.Queues
	standIn string // the fanout exchange for these queues, if any message needs it
}

// Message is a message to publish.
type Message struct {
	Keys         amqp.Keys
	Header, Body []byte
}

// Len returns the number of recorded messages.
func (r *Recording) Len() uint64 { return uint64(r.index.Len()) }

// Period returns how long the recording takes at its own speed, until it repeats.
func (r *Recording) Period() time.Duration { return r.period }

// Rate returns the mean number of messages per second at the recorded speed.
func (r *Recording) Rate() float64 { return float64(r.Len()) / r.period.Seconds() }

// At returns how many nanoseconds after the first message the nth is due, at the recorded speed. Many repeats of a long recording would
// overflow a Duration.
func (r *Recording) At(n uint64) float64 {
	return float64(n/r.Len())*float64(r.period) + float64(r.entry(n).time)
}

// RouteOf returns the index in Routes for the nth message.
func (r *Recording) RouteOf(n uint64) int { return int(r.entry(n).route) }

func (r *Recording) entry(n uint64) entry { return r.index.at(int(n % r.Len())) }

// readAhead is the most that a Reader reads at once, unless a message is larger.
const readAhead = 128 << 10

// Reader reads the messages of a recording for one goroutine.
type Reader struct {
	recording *Recording
	buf       []byte
	offset    int64 // of buf in the file
	keys      []byte
}

// NewReader returns a reader, which needs no closing.
func (r *Recording) NewReader() *Reader { return &Reader{recording: r} }

// Read returns the nth message, which is valid until the next call.
func (r *Reader) Read(n uint64) (Message, error) {
	e := r.recording.entry(n)
	if e.offset < r.offset || e.offset+int64(e.size) > r.offset+int64(len(r.buf)) {
		if err := r.fill(e); err != nil {
			return Message{}, err
		}
	}
	m := parseMessage(r.buf[e.offset-r.offset:][:e.size])
	if e.diverted {
		encodedKey := m.Keys[1+len(m.Keys.Exchange()):]
		r.keys = append(amqp.AppendShortstr(r.keys[:0], r.recording.Routes[e.route].standIn), encodedKey...)
		m.Keys = r.keys
	}
	return m, nil
}

// fill reads a message. It reads ahead only near the last one, because the messages of several shards alternate between distant places.
func (r *Reader) fill(e entry) error {
	size := int(e.size)
	if e.offset >= r.offset && e.offset < r.offset+int64(len(r.buf))+readAhead/16 {
		size = max(size, readAhead)
	}
	r.buf = slices.Grow(r.buf[:0], size)[:size]
	n, err := r.recording.data.ReadAt(r.buf, e.offset)
	r.buf, r.offset = r.buf[:n], e.offset
	if n < int(e.size) {
		return fmt.Errorf("read the copy of the recording: %w", err)
	}
	return nil
}
