package pins

import (
	"fmt"
	"math"

	"github.com/millrace-mq/millrace/internal/wire/uvarint"
	"github.com/millrace-mq/millrace/segment"
)

// Field is the field of a history floor that holds an encoded Change. In a topology snapshot, that change applies to the empty set.
const Field = "pins"

// Encode returns the value of [Field]. docs/spec/format.md has the layout.
func (c *Change) Encode() string {
	var e encoder
	e.edge(c.Audit)
	e.edge(c.Undo)
	e.numbers(uint64(c.UndoCut), uint64(len(c.Queues)))
	for i := range c.Queues {
		q := &c.Queues[i]
		e.numbers(uint64(q.ID), uint64(q.VHost), uint64(q.Keep))
		e.text(q.Name)
		e.edge(q.From)
		e.edge(q.Began)
		e.edge(q.Deleted)
	}
	e.numbers(uint64(len(c.Losses)))
	for i := range c.Losses {
		l := &c.Losses[i]
		e.numbers(uint64(l.Kind), uint64(l.Record), uint64(l.VHost), uint64(l.Queue), uint64(l.Span.From), uint64(l.Span.To), uint64(l.Cut), uint64(l.Time))
		e.text(l.Name)
		e.numbers(l.flags())
		if l.Command != 0 {
			e.numbers(uint64(l.Command))
		}
	}
	e.numbers(uint64(len(c.Cuts)))
	for _, cut := range c.Cuts {
		e.numbers(uint64(cut.Queue), uint64(cut.Record))
	}
	return string(e)
}

// Decode is the inverse of [Change.Encode]. It returns nil for the empty string. An error matches segment.ErrCorrupt.
func Decode(encoded string) (*Change, error) {
	if encoded == "" {
		return nil, nil
	}
	d := &decoder{uvarint.Reader{Rest: []byte(encoded)}}
	c := &Change{Set: Set{Audit: d.edge(), Undo: d.edge(), UndoCut: d.time()}}
	for n := d.Count(); n > 0 && !d.Failed(); n-- {
		c.Queues = append(c.Queues, Queue{ID: d.queue(), VHost: d.vhost(), Keep: d.time(), Name: d.text(), From: d.edge(), Began: d.edge(), Deleted: d.edge()})
	}
	for n, last := d.Count(), segment.LSN(0); n > 0 && !d.Failed(); n-- {
		l := Loss{
			Kind: Kind(d.Number(uint64(kinds - 1))), Record: d.record(), VHost: d.vhost(), Queue: d.queue(),
			Span: segment.Range{From: d.record(), To: d.record()}, Cut: d.record(), Time: d.time(), Name: d.text(),
		}
		flags := d.Number(routineFlag | coldFlag | commandFlag)
		l.Routine, l.Cold = flags&routineFlag != 0, flags&coldFlag != 0
		if flags&commandFlag != 0 {
			l.Command = d.time()
		}
		if l.Record <= last {
			d.Fail()
		}
		c.Losses, last = append(c.Losses, l), l.Record
	}
	for n := d.Count(); n > 0 && !d.Failed(); n-- {
		c.Cuts = append(c.Cuts, Cut{d.queue(), d.record()})
	}
	if !d.Complete() {
		return nil, fmt.Errorf("list of pins: %w", segment.ErrCorrupt)
	}
	return c, nil
}

// The flags of an encoded loss.
const (
	routineFlag = 1 << iota
	coldFlag
	commandFlag
)

func (l *Loss) flags() (flags uint64) {
	if l.Routine {
		flags |= routineFlag
	}
	if l.Cold {
		flags |= coldFlag
	}
	if l.Command != 0 {
		flags |= commandFlag
	}
	return flags
}

type encoder []byte

func (e *encoder) numbers(all ...uint64) { *e = uvarint.Append(*e, all...) }
func (e *encoder) text(s string)         { *e = uvarint.AppendBytes(*e, s) }

func (e *encoder) edge(at Edge) {
	e.numbers(uint64(at.Record), uint64(at.Time))
	e.flag(at.Short)
}

func (e *encoder) flag(set bool) {
	if set {
		e.numbers(1)
	} else {
		e.numbers(0)
	}
}

type decoder struct{ uvarint.Reader }

func (d *decoder) time() int64            { return int64(d.Number(math.MaxUint64)) }
func (d *decoder) vhost() uint32          { return uint32(d.Number(math.MaxUint32)) }
func (d *decoder) record() segment.LSN    { return segment.LSN(d.Number(math.MaxInt64)) }
func (d *decoder) queue() segment.QueueID { return segment.QueueID(d.record()) }
func (d *decoder) edge() Edge             { return Edge{d.record(), d.time(), d.flag()} }
func (d *decoder) flag() bool             { return d.Number(1) == 1 }
func (d *decoder) text() string           { return string(d.Bytes()) }
