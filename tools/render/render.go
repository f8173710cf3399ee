package render

import (
	"cmp"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/bodies"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// Format says how records are shown.
type Format uint8

// The formats.
const (
	Human Format = iota // lines for people
	JSON                // an object a line
	Raw                 // bodies of messages, nothing else
	Hex                 // a line for each record, and a dump of its body or payload
)

// ParseFormat reads a format's name: human, json, raw or hex.
func ParseFormat(name string) (Format, error) {
	if name == "text" { // what programs call it as a rule
		return Human, nil
	}
	for f := Human; f <= Hex; f++ {
		if f.String() == name {
			return f, nil
		}
	}
	return 0, fmt.Errorf("unknown output format %q; choose human, json, raw or hex", name)
}

// String returns the name that ParseFormat reads.
func (f Format) String() string {
	return [...]string{"human", "json", "raw", "hex"}[min(f, Hex)]
}

// Names finds names for the numbers in records; ok is false when one is not known.
type Names interface {
	QueueName(segment.QueueID) (name string, ok bool)
	VHostName(uint32) (name string, ok bool)
}

// Config says how a Renderer works. Zero values are the defaults.
type Config struct {
	Format Format
	Color  bool  // of Human and Hex: escape sequences for a terminal
	Names  Names // nil: numbers are shown
	// Decode undoes the content encoding of bodies, and shows JSON as such.
	Decode bool
	// Formats makes Decode show binary formats as JSON too. It may be nil.
	Formats *bodies.Formats
	// MaxDecoded is how many octets a decoded body may have; what is longer is cut. The default is 16 MiB.
	MaxDecoded int
	// MaxShown is how many octets of a body Human and Hex show, 0 all.
	MaxShown int
	// Width is that of the terminal that Human and Hex are shown on; 0: none, and lines are as long as they are.
	Width int
	// Terminal says that Raw is looked at and not read by a program: controls in bodies are escaped.
	Terminal bool
	// Separator stands behind each body of Raw.
	Separator string
	// Zone is that of Human's times; nil is UTC.
	Zone *time.Location
}

// Entry is a record to be shown. It is borrowed for the call.
type Entry struct {
	Record segment.Record
	Time   time.Time // when the log took it in
	// VHostDeleted says that the record's virtual host was deleted, and that another has its name now.
	VHostDeleted bool
	Queues       []segment.QueueID // of a publish: where it went
	// Branch says that the record belongs to a prepared transaction, although the log stores it as a publish.
	Branch bool
	// Bookkeeping is the result of [history.Topology.Bookkeeping]. If it is set, only Hex shows the record's content.
	Bookkeeping string
	// Originals are the records of which a message is a copy, the nearest first. Only JSON shows them.
	Originals []segment.LSN
	// HeldBy names the queue whose contents are listed. Only JSON shows it.
	HeldBy string
}

// kind returns the name of the entry's kind, given the one that the record has by itself.
func (e *Entry) kind(own string) string {
	switch {
	case e.Branch:
		return history.TransactionKind
	case e.Bookkeeping != "":
		return history.InternalKind
	}
	return own
}

// Renderer writes records to a stream.
type Renderer struct {
	cfg     Config
	out     terminal.Terminal // with colours as the configuration says
	buffer  []byte            // scratch of one record
	decoder bodies.Decoder

	properties []byte    // scratch of one message
	time       time.Time // of the last record; all records of a batch have the same
	timeText   []byte    // that time in JSON
}

// New makes a Renderer. It writes once a record; who wants fewer writes gives it a buffered stream.
func New(out io.Writer, cfg Config) *Renderer {
	cfg.Zone = cmp.Or(cfg.Zone, time.UTC)
	return &Renderer{cfg: cfg, out: terminal.Of(out).Coloured(cfg.Color), decoder: bodies.Decoder{Formats: cfg.Formats, Limit: cfg.MaxDecoded}}
}

// Write shows a record. What of the record is malformed is shown as that: the error is the stream's.
func (r *Renderer) Write(e Entry) error {
	r.buffer, e.Record = r.buffer[:0], history.MaskBody(e.Record)
	switch r.cfg.Format {
	case JSON:
		r.json(&e)
	case Raw:
		r.raw(&e)
	case Hex:
		r.hex(&e)
	default:
		r.human(&e)
	}
	if r.cfg.Width > 0 && (r.cfg.Format == Human || r.cfg.Format == Hex) {
		r.buffer = append(r.buffer[:0], terminal.Fold(string(r.buffer), r.cfg.Width)...)
	}
	if len(r.buffer) == 0 {
		return nil
	}
	_, err := r.out.Write(r.buffer)
	if cap(r.buffer) > 4<<20 { // a single message should not stay
		r.buffer = nil
	}
	return err
}

func (r *Renderer) raw(e *Entry) {
	p, err := e.Record.Publish()
	if err != nil || e.Branch || e.Bookkeeping != "" { // another kind
		return
	}
	b := r.body(&p, e.Record.Flags())
	if r.cfg.Terminal {
		for line := range strings.Lines(string(b.data)) {
			text := strings.TrimSuffix(line, "\n")
			r.print(safe(text) + line[len(text):])
		}
	} else {
		r.buffer = append(r.buffer, b.data...)
	}
	r.print(r.cfg.Separator)
}

func (r *Renderer) queueName(id segment.QueueID) string {
	if r.cfg.Names != nil {
		if name, ok := r.cfg.Names.QueueName(id); ok {
			return name
		}
	}
	return "#" + strconv.FormatUint(uint64(id), 10)
}

func (r *Renderer) vhostName(id uint32) string {
	if r.cfg.Names != nil {
		if name, ok := r.cfg.Names.VHostName(id); ok {
			return name
		}
	}
	return "#" + strconv.FormatUint(uint64(id), 10)
}

// OffsetOf returns a message's offset if it went to one stream and nowhere else, and otherwise nil. The offset tells the messages of a
// bundle apart.
func OffsetOf(p *segment.Publish) *uint64 {
	stream, offset := p.StreamOffsets().First()
	if stream == 0 {
		return nil
	}
	if queues, _ := p.AppendQueues(nil); len(queues) != 1 {
		return nil
	}
	return new(offset)
}
