package recording

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/archive"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// Builder makes a Recording, and owns its files. It implements tools.TrafficSink.
type Builder struct {
	recording     Recording
	data, entries spool
	topology      topology
	host          string // of the messages
	rangeNote     string

	messages, leftOut, diverted uint64
	size, bodyBytes             int64
	time                        int64           // of the last message, in ms
	priority                    uint8           // of the last message
	removed                     map[string]bool // the names of the properties and headers that are not sent
	head                        []byte
	entry                       [entrySize]byte
}

// NewBuilder creates its temporary files in a folder; "" is the system's.
func NewBuilder(folder string) (_ *Builder, err error) {
	b := &Builder{recording: Recording{Persistent: true}, removed: map[string]bool{}}
	b.topology = newTopology(&b.recording)
	if b.data, err = newSpool(folder); err == nil {
		b.entries, err = newSpool(folder)
	}
	if err != nil {
		b.Close()
		return nil, spoolError(err)
	}
	return b, nil
}

// Close frees the files. The Recording must no longer be in use.
func (b *Builder) Close() {
	if b.recording.index != nil {
		_ = unix.Munmap(b.recording.index) // it is mapped
	}
	_, _ = b.data.file.Close(), b.entries.file.Close() // their contents are no longer needed
}

func spoolError(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("copy the recording: %w; choose another folder with --data, or a shorter range with --from and --to", err)
}

// Message adds a message if a client has published it.
func (b *Builder) Message(m *archive.Message) error {
	header, err := amqp.ParseHeader(m.Header)
	if err != nil || header.BodySize != uint64(len(m.Body)) || max(len(m.Exchange), len(m.Key)) > math.MaxUint8 {
		return fmt.Errorf("the message of record %d is malformed", m.LSN)
	}
	if !fromClient(m, &header) {
		b.leftOut++
		if m.Flags&segment.FlagForwarded != 0 && m.VHost == b.host { // only the copy of a delayed message names its queues
			b.topology.observe(m)
		}
		return nil
	}
	if b.messages > 0 && m.VHost != b.host {
		return fmt.Errorf("the recording has several virtual hosts, such as %q and %q; choose one with --vhost", b.host, m.VHost)
	}
	b.topology.observe(m)
	route, err := b.topology.routeTo(m.Queues)
	if err != nil {
		return err
	}
	if len(m.Queues) == 0 && m.Flags&segment.FlagUnroutable == 0 && message.DelayOf(&header) > 0 {
		route = undecided
	}
	r := &b.recording
	r.Persistent = r.Persistent && header.DeliveryMode == amqp.Persistent
	r.Prioritized = r.Prioritized || b.messages > 0 && header.Priority != b.priority
	b.host, b.priority = m.VHost, header.Priority
	return b.write(m, route)
}

func (b *Builder) write(m *archive.Message, route uint16) error {
	header, err := playable(m, b.removed)
	if err != nil {
		return fmt.Errorf("the message of record %d is malformed: %w", m.LSN, err)
	}
	if !m.Time.IsZero() {
		b.time = m.Time.Add(-m.Lag).UnixMilli()
	}
	b.head = appendHead(b.head[:0], m.Exchange, m.Key, header)
	size := len(b.head) + len(m.Body)
	index(b.entry[:]).set(0, entry{offset: b.size, time: b.time, size: uint32(size), route: route})
	b.messages, b.size, b.bodyBytes = b.messages+1, b.size+int64(size), b.bodyBytes+int64(len(m.Body))
	_, _ = b.data.Write(b.head) // the next write repeats an error
	if _, err = b.data.Write(m.Body); err == nil {
		_, err = b.entries.Write(b.entry[:])
	}
	return spoolError(err)
}

// Note takes a remark on the range that is read.
func (b *Builder) Note(text string) { b.rangeNote = text }

// Topology adds the queues, exchanges and bindings of a log.
func (b *Builder) Topology(t *history.Topology) { b.topology.logs = append(b.topology.logs, t) }

// Declared adds the queues that an archive describes.
func (b *Builder) Declared(queues []archive.Declaration) { b.topology.declared = queues }

// Finish returns the recording, or an error if it has nothing to play.
func (b *Builder) Finish(ctx context.Context) (_ *Recording, err error) {
	if b.messages == 0 {
		return nil, errors.New(strings.TrimSuffix("the recording is empty: the selected range has no message that a client published; "+b.rangeNote, "; "))
	}
	r := &b.recording
	if err = cmp.Or(b.data.Flush(), b.entries.Flush()); err == nil {
		r.index, err = unix.Mmap(int(b.entries.file.Fd()), 0, int(b.messages)*entrySize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	}
	if err != nil {
		return nil, spoolError(err)
	}
	r.data, r.MeanSize = b.data.file, int(b.bodyBytes/int64(b.messages))
	b.topology.build(b.host)
	if err := b.route(ctx); err != nil {
		return nil, err
	}
	b.topology.finish()
	if r.Active == 0 {
		return nil, errors.New("no message of the recording has reached a queue")
	}
	r.period = r.index.schedule()
	r.Notes = b.notes()
	b.topology = topology{}
	return r, nil
}

// route diverts the messages that the played topology would not bring to their recorded queues.
func (b *Builder) route(ctx context.Context) error {
	r, t := &b.recording, &b.topology
	reader := r.NewReader()
	for i := range r.index.Len() {
		m, err := reader.Read(uint64(i))
		if err = cmp.Or(err, ctx.Err()); err != nil {
			return err
		}
		e := r.index.at(i)
		queues, ok := t.predict(m)
		if e.route == undecided {
			if e.route, err = t.routeTo(queues); err != nil {
				return err
			}
		}
		if e.diverted = !ok || !t.leadsTo(e.route, queues); e.diverted {
			b.diverted++
			t.needStandIn(e.route)
		}
		r.index.set(i, e)
	}
	return nil
}

func (b *Builder) notes() (notes []string) {
	if b.rangeNote != "" {
		notes = append(notes, b.rangeNote)
	}
	if share := b.recording.index.longestPause(); share > 0.5 && b.messages > 100 && b.recording.period > time.Minute {
		notes = append(notes, fmt.Sprintf("one pause takes %.0f %% of the recording, so its mean rate is far below that of its traffic; choose a range with --from and --to", 100*share))
	}
	if b.leftOut > 0 {
		notes = append(notes, units.Count(b.leftOut, "message")+" left out: dead letters, copies and the broker's own messages")
	}
	if b.diverted > 0 {
		notes = append(notes, units.Count(b.diverted, "message")+" sent through stand-in fanout exchanges, to reach the recorded queues")
	}
	list := func(what string, names map[string]bool) {
		const most = 12
		sorted := slices.Sorted(maps.Keys(names))
		if len(sorted) > most {
			sorted = append(sorted[:most], "…")
		}
		if len(sorted) > 0 {
			notes = append(notes, what+": "+terminal.Safe(strings.Join(sorted, ", ")))
		}
	}
	list("exchanges whose bindings are inferred from the messages", b.topology.inferred)
	list("exchange types and arguments left out", b.topology.removed)
	list("properties and headers left out", b.removed)
	if b.topology.guessed > 0 {
		notes = append(notes, units.Count(b.topology.guessed, "queue")+" of unknown type; --queue-arg x-queue-type=quorum sets one")
	}
	return notes
}
