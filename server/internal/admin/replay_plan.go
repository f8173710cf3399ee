package admin

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"strings"

	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/millrace-mq/millrace/internal/cold"
	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/admin/plan"
)

// replayPlan has the messages of a replay, in order.
type replayPlan struct {
	fragments []plannedFragment         // those that have yet to be read, in order
	passed    int                       // bytes of steps that were taken
	skipTo    replayPlace               // messages are skipped up to and including this one; zero from then on
	upTo      segment.LSN               // later messages are left out
	sent      *messageSet               // and so are these
	repeated  int                       // how many of them were selected
	first     []logquery.PlannedMessage // for samples
	doubts    []string
	found     replayFound
	shown     []byte // JSON lines, for a dry run

	// steps has three varints for each message: its record, offset and due time, less those of the message before. That is about three
	// bytes, and the broker holds the whole plan.
	steps        []byte
	added, taken [3]int64 // the last message of each
}

// replayPlace names a message of a plan: its record, and its offset if it is in a stream.
type replayPlace struct {
	lsn    segment.LSN
	offset uint64
}

// String returns "" for the zero value.
func (p replayPlace) String() string {
	if p.lsn == 0 {
		return ""
	}
	return fmt.Sprintf("%d.%d", p.lsn, p.offset)
}

// parse reverses String, and reports whether it could.
func (p *replayPlace) parse(text string) bool {
	_, _ = fmt.Sscanf(text, "%d.%d", &p.lsn, &p.offset) // the comparison finds all mistakes
	return p.String() == text
}

// replayFound is the line with a replay's totals.
type replayFound struct {
	Kind     string `json:"kind"` // found
	Messages uint64 `json:"messages"`
	Bytes    int64  `json:"bytes"` // of their bodies
	First    uint64 `json:"first,omitzero"`
	Last     uint64 `json:"last,omitzero"`
	logquery.Planned
}

// isComplete reports whether the search could judge every message in its range.
func (f *replayFound) isComplete() bool {
	return !f.Gap.Incomplete() && f.Undecoded.Bodies+f.Untold == 0
}

// messageSet has messages of the log. The zero value is empty.
type messageSet struct {
	records roaring64.Bitmap
	bundles map[uint64]*roaring64.Bitmap // offsets, by record
}

// add adds the original that a link names.
func (s *messageSet) add(link segment.Link) {
	lsn := uint64(link.Original)
	if !link.InBundle {
		s.records.Add(lsn)
		return
	}
	if s.bundles == nil {
		s.bundles = make(map[uint64]*roaring64.Bitmap)
	}
	if s.bundles[lsn] == nil {
		s.bundles[lsn] = roaring64.New()
	}
	s.bundles[lsn].Add(link.Offset)
}

func (s *messageSet) has(m logquery.PlannedMessage) bool {
	offsets := s.bundles[m.LSN]
	return s.records.Contains(m.LSN) || offsets != nil && offsets.Contains(m.Offset)
}

// read takes the plan's next frame.
func (p *replayPlan) read(frame logquery.Frame) error {
	p.shown = append(p.shown, frame.Out...)
	if frame.Fragment != "" {
		o, ok := cold.ParseName(frame.Fragment)
		if !ok {
			return fmt.Errorf("the plan of a replay names the invalid fragment %q", frame.Fragment)
		}
		p.fragments = append(p.fragments, plannedFragment{o, len(p.steps)})
	}
	if w := frame.Warning; w != nil && len(p.doubts) < maxWarnings {
		p.doubts = append(p.doubts, strings.TrimPrefix(w.Text, "warning: "))
	}
	f := &p.found
	for _, m := range frame.Send {
		if p.skipTo != (replayPlace{}) {
			if p.skipTo == (replayPlace{segment.LSN(m.LSN), m.Offset}) {
				p.skipTo = replayPlace{}
			}
			continue
		}
		if segment.LSN(m.LSN) > p.upTo {
			continue
		}
		if p.sent.has(m) {
			p.repeated++
			continue
		}
		if len(p.first) < plan.MaxSamples {
			p.first = append(p.first, m)
		}
		f.Messages, f.Bytes = f.Messages+1, f.Bytes+m.Size
		f.First, f.Last = min(cmp.Or(f.First, m.LSN), m.LSN), max(f.Last, m.LSN)
		for i, n := range [...]int64{int64(m.LSN), int64(m.Offset), m.Due} {
			p.steps, p.added[i] = binary.AppendVarint(p.steps, n-p.added[i]), n
		}
	}
	if frame.Planned != nil {
		f.Planned = *frame.Planned
	}
	return nil
}

// plannedFragment is a fragment of a stream's cold part, which has the messages from a place in the plan's steps on.
type plannedFragment struct {
	cold.Object
	at int
}

func (p *replayPlan) needsFragment() bool {
	return len(p.fragments) > 0 && p.fragments[0].at <= p.passed
}

// takeFragment removes the fragment that the next message needs, if that is a new one.
func (p *replayPlan) takeFragment() (o cold.Object, ok bool) {
	for ; p.needsFragment(); p.fragments = p.fragments[1:] {
		o, ok = p.fragments[0].Object, true
	}
	return o, ok
}

// take removes up to n messages, and stops before those of another fragment. It returns their records and offsets, and the due times that are after now.
func (p *replayPlan) take(n int, now int64) (lsns []segment.LSN, offsets []uint64, dueTimes map[segment.LSN]int64) {
	dueTimes = make(map[segment.LSN]int64)
	for len(lsns) < n && len(p.steps) > 0 && (len(lsns) == 0 || !p.needsFragment()) {
		for i := range p.taken {
			step, size := binary.Varint(p.steps)
			p.steps, p.passed, p.taken[i] = p.steps[size:], p.passed+size, p.taken[i]+step
		}
		lsn, offset, due := segment.LSN(p.taken[0]), uint64(p.taken[1]), p.taken[2]
		lsns, offsets = append(lsns, lsn), append(offsets, offset)
		if due > now {
			dueTimes[lsn] = due
		}
	}
	return lsns, offsets, dueTimes
}
