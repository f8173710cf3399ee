package message

import (
	"bytes"
	"errors"
	"fmt"

	"github.com/millrace-mq/millrace/internal/bundle"
	"github.com/millrace-mq/millrace/internal/erasure"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/segment"
)

// Unbundler presents each message of a bundle as an ordinary publish record, so that code which reads messages needs no second path.
// Such a record has the bundle's number, and states the message's own offset. The zero value is ready for use, by one goroutine.
type Unbundler struct {
	record segment.Record // a copy, which stays valid and verified between calls
	bundle bundle.Bundle
	hidden *erasure.Set // see Recheck

	// The position. Reading the messages in order takes constant time for each.
	next    uint64 // the offset of the first message in current, or else in rest
	entries int    // how many were taken from the body
	rest    []byte // the other entries
	current []byte // the remaining messages of the last entry taken

	unpacked  bytes.Buffer
	converter AMQP1
	message   Message
	batch     segment.Batch
}

// Load makes a bundle the current one.
func (u *Unbundler) Load(r segment.Record) (err error) {
	u.bundle = bundle.Bundle{} // in case reading r faults
	u.record = append(u.record[:0], r...)
	u.bundle, err = bundle.Of(u.record)
	u.rewind()
	return err
}

func (u *Unbundler) rewind() {
	u.next, u.entries, u.rest, u.current = u.bundle.First, 0, u.bundle.Body, nil
}

// Recheck forgets the current bundle if the log has hidden further messages since the last call. Call it before Has and before the read.
func (u *Unbundler) Recheck(hidden *erasure.Set) {
	if u.hidden != hidden {
		u.hidden, u.bundle = hidden, bundle.Bundle{}
	}
}

// Has reports whether a record is the current bundle.
func (u *Unbundler) Has(lsn segment.LSN) bool { return u.bundle.Messages > 0 && u.record.LSN() == lsn }

// Offsets returns the offset of the current bundle's first message, and the one after its last.
func (u *Unbundler) Offsets() (first, end uint64) {
	return u.bundle.First, u.bundle.First + uint64(u.bundle.Messages)
}

// Memory estimates the bytes that u keeps.
func (u *Unbundler) Memory() int { return cap(u.record) + u.unpacked.Cap() + u.batch.Cap() }

// Each calls visit for each message in a bundle that is not erased, or once with any other record, until visit returns false.
func (u *Unbundler) Each(r segment.Record, visit func(segment.Record) bool) error {
	if !r.IsBundle() {
		visit(r)
		return nil
	}
	err := u.Load(r)
	for offset, end := u.Offsets(); offset < end; offset++ {
		if r, err = u.At(offset); errors.Is(err, segment.ErrErased) {
			err = nil
		} else if err != nil || !visit(r) {
			break
		}
	}
	return err
}

// At returns the current bundle's message with an offset. The record is valid until the next call. Errors match
// [segment.ErrErased] or [segment.ErrCorrupt].
func (u *Unbundler) At(offset uint64) (segment.Record, error) {
	encoded, err := u.seek(offset)
	if errors.Is(err, segment.ErrErased) {
		return nil, err
	} else if err != nil {
		u.rewind()
		return nil, fmt.Errorf("record %d, offset %d: %w: %w", u.record.LSN(), offset, segment.ErrCorrupt, err)
	}
	p, _ := u.record.Publish() // Load has decoded it
	m, filter := &u.message, filterAnnotation(u.bundle.Filter(u.entries-1))
	if u.convert(encoded, p.Keys, filter) != nil { // the stream protocol takes any bytes
		*m = Message{Body: append(m.Body[:0], encoded)}
		m.Header.Raw = amqp.AppendHeader(nil, uint64(len(encoded)), &amqp.Properties{DeliveryMode: amqp.Persistent})
		m.Header.Raw = WithAnnotations(m.Header.Raw, filter)
	}
	stream, b := []segment.QueueID{u.bundle.Stream}, &u.batch
	b.Reset()
	b.BeginPublish(&segment.PublishHead{
		Time: u.record.Time(), Flags: m.Flags, VHost: u.record.VHost(), Queues: stream, Streams: stream, Keys: p.Keys, Header: m.Header.Raw,
		BodySize: m.Size(),
	})
	for _, piece := range m.Body {
		b.AppendBody(piece)
	}
	b.EndPublish()
	if b.Err() != nil {
		return nil, fmt.Errorf("%w: %w", segment.ErrCorrupt, b.Err())
	}
	b.SetStreamOffsets(0, []uint64{offset})
	b.Seal(u.record.LSN(), 0, 0, 0)
	return b.Record(0), nil
}

// filterAnnotation returns a section with the filter value that a publisher sent beside a message, or nil if there is none. Other protocols
// have the value inside the message, where its copies keep it.
func filterAnnotation(value []byte) wire.Value {
	if value == nil {
		return nil
	}
	w := beginMap(nil, wire.CodeMessageAnnotations)
	w.buf = wire.AppendString(w.symbol(headerFilterValue), string(value))
	return w.end()
}

var errNoSuchMessage = errors.New("the bundle has no such message")

// seek returns a message as it was published, and moves past it.
func (u *Unbundler) seek(offset uint64) (entry []byte, err error) {
	if offset < u.next {
		u.rewind()
	}
	for u.next <= offset {
		if len(u.current) > 0 {
			if entry, u.current = bundle.CutEntry(u.current); entry == nil {
				break
			}
			if u.next++; u.next > offset {
				return entry[bundle.MessageHead:], nil
			}
			continue
		}
		before := u.rest
		if entry, u.rest = bundle.CutEntry(u.rest); entry == nil {
			break
		}
		u.entries++
		if end := u.next + uint64(bundle.Count(entry)); end <= offset {
			u.next = end
		} else if bundle.IsErased(entry) {
			u.rest, u.entries = before, u.entries-1 // it may stand for the next offset too
			return nil, segment.ErrErased
		} else if u.current, err = bundle.Unpack(entry, &u.unpacked); err != nil {
			return nil, err
		}
	}
	return nil, errNoSuchMessage
}

// convert fills u.message from AMQP 1.0. The publish has not checked the user-id, so one that names another user is dropped.
func (u *Unbundler) convert(encoded []byte, keys amqp.Keys, filter wire.Value) error {
	var s wire.Sections
	if err := s.Parse(encoded); err != nil {
		return err
	}
	if len(s.Properties) > 0 {
		var p wire.Properties
		if err := p.Decode(s.Properties); err != nil {
			return err
		}
		if name := p[wire.UserID]; len(name) > 0 && !bytes.Equal(name.Data(), u.bundle.User) {
			p[wire.UserID] = nil
			s.Properties = p.Append(nil)
		}
	}
	if filter != nil {
		s.MessageAnnotations = AddAnnotations(s.MessageAnnotations, filter)
	}
	u.converter.DurableDefault = true
	return u.converter.Message(&u.message, &s, keys, "", u.record.Time())
}
