package cold

import (
	"cmp"
	"encoding/binary"
	"errors"
	"slices"

	"github.com/millrace-mq/millrace/segment"
)

// Point is a place between two records of a stream.
type Point struct {
	Offset uint64      // of the next message, or of a gap before it
	Record segment.LSN // no later message has this record or an earlier one
	Time   int64       // no later message is older, in ms
	// Messages and Bytes are running totals. Only their differences have a meaning. Bytes counts as max-length-bytes does.
	Messages, Bytes int64
}

func later(a, b Point) Point {
	if cmp.Or(cmp.Compare(a.Offset, b.Offset), cmp.Compare(a.Record, b.Record), cmp.Compare(a.Time, b.Time)) < 0 {
		return b
	}
	return a
}

// Run is a folder of consecutive fragments.
type Run struct {
	Folder    string // see [NewFolder]
	From, End Point
}

// Part is what the log says about the uploaded messages of a stream. It is immutable, and nil has none.
type Part struct {
	// Retention has removed the messages before First, and those before Local have left the disks.
	First, Local Point
	Runs         []Run // oldest first; each ends after First
	// Undos counts the undos that have moved First back, or replaced lost fragments.
	Undos uint64
}

// With returns the part after a change, which sets only the points and runs that have moved. No point moves back, so a replay may apply
// old changes to a newer snapshot. The exception is a change with more Undos: it replaces First and the runs, and outdates earlier changes.
//
// A run may begin before the end of an earlier one, whose objects were lost while the disks still had their messages. It replaces those.
func (p *Part) With(change *Part) *Part {
	if change == nil {
		return p
	}
	p = cmp.Or(p, &Part{})
	if change.Undos != p.Undos {
		newer := *p
		if change.Undos > p.Undos {
			newer = *change
		}
		newer.Local = later(p.Local, change.Local)
		return &newer
	}
	next := &Part{First: later(p.First, change.First), Local: later(p.Local, change.Local), Runs: slices.Clone(p.Runs), Undos: p.Undos}
	for _, run := range change.Runs {
		if i := slices.IndexFunc(next.Runs, func(r Run) bool { return r.Folder == run.Folder }); i >= 0 {
			next.Runs[i].End = later(next.Runs[i].End, run.End)
		} else if p.Undos == 0 || run.End.Offset > next.First.Offset { // an undo's run is newer than its successors, and must not replace them
			at := len(next.Runs)
			for at > 0 && Begun(next.Runs[at-1].Folder) > Begun(run.Folder) {
				at--
			}
			next.Runs = slices.Insert(next.Runs, at, run)
		}
	}
	for i := len(next.Runs) - 2; i >= 0; i-- {
		run, successor := &next.Runs[i], next.Runs[i+1].From
		if run.End.Offset > successor.Offset {
			run.End = successor
		}
		if run.From.Offset > successor.Offset {
			run.From = successor
		}
	}
	next.Runs = slices.DeleteFunc(next.Runs, func(r Run) bool { return r.End.Offset <= max(next.First.Offset, r.From.Offset) })
	return next
}

// Since returns the part with the messages that retention has removed since an earlier state, as far as the two know their runs. Either
// may be nil.
func (p *Part) Since(earlier *Part) *Part {
	if p == nil || earlier == nil || earlier.First.Offset >= p.First.Offset {
		return cmp.Or(p, earlier)
	}
	whole := &Part{First: earlier.First, Local: p.Local, Undos: p.Undos}
	for _, run := range earlier.Runs {
		if len(p.Runs) > 0 && run.End.Offset > p.Runs[0].From.Offset {
			run.End = p.Runs[0].From
		}
		if run.End.Offset > max(run.From.Offset, whole.First.Offset) {
			whole.Runs = append(whole.Runs, run)
		}
	}
	whole.Runs = append(whole.Runs, p.Runs...)
	return whole
}

// Replace returns runs with a new one in its place. It has the only copy of its offsets, so it may cut another run in two. A part with
// such runs must have Undos, because With would otherwise sort them by age.
func Replace(runs []Run, newer Run) []Run {
	var before, after []Run
	for _, run := range runs {
		if head := run; run.From.Offset < newer.From.Offset {
			if head.End.Offset > newer.From.Offset {
				head.End = newer.From
			}
			before = append(before, head)
		}
		if tail := run; run.End.Offset > newer.End.Offset {
			if tail.From.Offset < newer.End.Offset {
				tail.From = newer.End
			}
			after = append(after, tail)
		}
	}
	return slices.Concat(before, []Run{newer}, after)
}

// Start returns the point before the first message. The part must have a run.
func (p *Part) Start() Point {
	if from := p.Runs[0].From; from.Offset > p.First.Offset {
		return from
	}
	return p.First
}

// Last returns the newest run, or nil.
func (p *Part) Last() *Run {
	if p == nil || len(p.Runs) == 0 {
		return nil
	}
	return &p.Runs[len(p.Runs)-1]
}

// RunAt returns the first run that ends after an offset, or nil.
func (p *Part) RunAt(offset uint64) *Run {
	for i := 0; p != nil && i < len(p.Runs); i++ {
		if p.Runs[i].End.Offset > offset {
			return &p.Runs[i]
		}
	}
	return nil
}

// Size returns the messages and bytes that only the bucket has.
func (p *Part) Size() (messages, bytes int64) {
	if p.Last() == nil || p.Local.Offset <= p.First.Offset {
		return 0, 0
	}
	return max(p.Local.Messages-p.First.Messages, 0), max(p.Local.Bytes-p.First.Bytes, 0)
}

// Copied returns the bytes that both the bucket and the disks have.
func (p *Part) Copied() int64 {
	if run := p.Last(); run != nil {
		return max(run.End.Bytes-p.Local.Bytes, 0)
	}
	return 0
}

// Field is the field of a stream's note in the log that has an encoded Part.
const Field = "cold"

// Encode returns the value for [Field].
func (p *Part) Encode() string {
	dst := appendPoint(appendPoint(nil, p.First), p.Local)
	for _, run := range p.Runs {
		dst = append(binary.AppendUvarint(dst, uint64(len(run.Folder))), run.Folder...)
		dst = appendPoint(appendPoint(dst, run.From), run.End)
	}
	if p.Undos > 0 {
		dst = binary.AppendUvarint(append(dst, 0), p.Undos)
	}
	return string(dst)
}

func appendPoint(dst []byte, p Point) []byte {
	for _, n := range [...]uint64{p.Offset, uint64(p.Record), uint64(p.Time), uint64(p.Messages), uint64(p.Bytes)} {
		dst = binary.AppendUvarint(dst, n)
	}
	return dst
}

// DecodePart decodes a value of [Field].
func DecodePart(encoded string) (*Part, error) {
	d := decoder{rest: []byte(encoded)}
	p := &Part{First: d.point(), Local: d.point()}
	for len(d.rest) > 0 && d.rest[0] != 0 {
		run := Run{Folder: string(d.bytes()), From: d.point(), End: d.point()}
		if _, ok := ParseFolder(run.Folder); !ok {
			d.fail()
		}
		p.Runs = append(p.Runs, run)
	}
	if len(d.rest) > 0 {
		d.rest = d.rest[1:]
		if p.Undos = d.number(); p.Undos == 0 || len(d.rest) > 0 {
			d.fail()
		}
	}
	if d.failed {
		return nil, errors.New("invalid description of a stream's cold part")
	}
	return p, nil
}

// decoder reads numbers and byte strings. After a failure it has no bytes left.
type decoder struct {
	rest   []byte
	failed bool
}

func (d *decoder) fail() { d.rest, d.failed = nil, true }

func (d *decoder) number() uint64 {
	n, used := binary.Uvarint(d.rest)
	if used <= 0 {
		d.fail()
		return 0
	}
	d.rest = d.rest[used:]
	return n
}

func (d *decoder) bytes() (b []byte) {
	n := d.number()
	if n > uint64(len(d.rest)) {
		d.fail()
		return nil
	}
	b, d.rest = d.rest[:n:n], d.rest[n:]
	return b
}

func (d *decoder) point() Point {
	return Point{d.number(), segment.LSN(d.number()), int64(d.number()), int64(d.number()), int64(d.number())}
}
