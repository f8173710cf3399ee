package transfer

import (
	"cmp"
	"fmt"
	"hash/maphash"
	"slices"

	"github.com/millrace-mq/millrace/tools/internal/display"
)

// No count can translate an offset. Retention shortens both streams, the offsets of both may have gaps, and others may publish to the
// target. So both streams are read backwards from the copy's recorded position, and each entry of the target is paired with its original.
// A consumer resumes at the oldest message of the target that it has not had.

// entryMark stands for an entry in a comparison.
type entryMark struct {
	offsetRange
	hash uint64
}

var markSeed = maphash.MakeSeed()

func markOf(at offsetRange, entry []byte) entryMark {
	return entryMark{at, maphash.Bytes(markSeed, entry)}
}

// backwardReader returns the entries of a stream that begin before an offset, newest first.
type backwardReader struct {
	stream *remoteStream
	end    uint64 // of the next window
	window uint64 // offsets that were read last
	marks  []entryMark
	err    error
}

// The bounds of a window, in offsets.
const (
	minWindow = 64
	maxWindow = 1 << 18
)

// previous returns false at the start of the stream, and after an error.
func (b *backwardReader) previous() (entryMark, bool) {
	for limit := uint64(maxWindow); len(b.marks) == 0 && b.end > 0 && b.err == nil; limit = b.end { // only a gap needs a larger window
		b.window = min(max(8*b.window, minWindow), limit, b.end)
		b.err = b.readWindow()
	}
	if len(b.marks) == 0 || b.err != nil {
		return entryMark{}, false
	}
	last := b.marks[len(b.marks)-1]
	b.marks, b.end = b.marks[:len(b.marks)-1], last.first
	return last, true
}

func (b *backwardReader) readWindow() error {
	first, err := b.stream.first()
	if err != nil || first < 0 || uint64(first) >= b.end {
		b.end = 0
		return err
	}
	want := offsetRange{max(b.end-b.window, uint64(first)), b.end}
	b.end = want.first
	return b.stream.read(want, func(at offsetRange, entry []byte) error {
		if len(b.marks) == 2*maxWindow { // the older half is read again later
			b.marks = slices.Delete(b.marks, 0, maxWindow)
		}
		b.marks = append(b.marks, markOf(at, entry))
		return nil
	}, nil)
}

// copiedConsumer is a consumer whose stored offset is translated.
type copiedConsumer struct {
	name   string
	stored uint64 // at the source

	// Offsets of the target, each after the last message that the consumer has had. Zero means none.
	before uint64 // as it is stored there
	next   uint64 // as it is translated
	latest uint64 // like next, but ignoring older messages that the consumer has not had

	estimated bool // the source no longer has the message after stored
}

// pair takes the next older entry of the target, and the source's offsets for it. Those are empty if the entry is no copy.
func (c *copiedConsumer) pair(copied, original offsetRange) {
	switch {
	case original.end == 0 || original.first > c.stored:
		c.next = 0
	case c.next == 0 || original.end-1 > c.stored:
		c.next = copied.first + min(original.end-1, c.stored) + 1 - original.first
	}
	c.latest = max(c.latest, c.next)
}

// originals finds the source's offsets for the entries of the target, newest first.
type originals struct {
	*streamCopy
	reader  backwardReader
	next    entryMark // the newest entry of the source that has no copy yet
	hasNext bool
	oldest  uint64 // the lowest offset that has been paired in order
}

func (o *originals) advance() {
	for o.next, o.hasNext = o.reader.previous(); o.hasNext && o.wasRefused(o.next.first); {
		o.next, o.hasNext = o.reader.previous()
	}
}

// of returns an empty range for an entry that is no copy. For one that is older than the source, it returns the highest offsets that are possible.
func (o *originals) of(e entryMark) offsetRange {
	if original := o.next; o.hasNext && original.hash == e.hash {
		o.oldest = original.first
		o.advance()
		return original.offsetRange
	}
	for _, retried := range slices.Backward(o.refused) {
		if retried.hash == e.hash {
			return retried.offsetRange
		}
	}
	if o.hasNext {
		return offsetRange{}
	}
	for _, gap := range slices.Backward(o.missing) {
		if gap.first < o.oldest && o.oldest <= gap.end {
			o.oldest = gap.first
		}
	}
	messages := e.end - e.first
	if messages > o.oldest {
		return offsetRange{}
	}
	o.oldest -= messages
	return offsetRange{o.oldest, o.oldest + messages}
}

// pairMargin is how many more entries are compared than the consumers need. A message of another publisher may equal the last copy, and
// only older entries then show that the two were confused.
const pairMargin = 32

// pairEntries sets the consumers' places on the target.
func (s *streamCopy) pairEntries() error {
	end, err := s.target.end()
	if err != nil {
		return err
	}
	needed := slices.MinFunc(s.consumers, func(a, b *copiedConsumer) int { return cmp.Compare(a.before, b.before) }).before
	target := backwardReader{stream: &s.target, end: end}
	source := originals{streamCopy: s, reader: backwardReader{stream: &s.source, end: s.done}, oldest: s.done}
	source.advance()
	for margin := pairMargin; margin > 0 && source.reader.err == nil; {
		e, ok := target.previous()
		if !ok {
			break
		}
		estimate, original := !source.hasNext, source.of(e)
		for _, c := range s.consumers {
			if e.end > c.before || original.end == 0 || c.next == 0 {
				c.pair(e.offsetRange, original)
				c.estimated = c.estimated || estimate && original.first > c.stored
			}
		}
		if end = e.first; e.end <= needed {
			margin--
		}
	}
	if err := cmp.Or(source.reader.err, target.err); err != nil {
		return err
	}
	for _, c := range s.consumers {
		if source.hasNext && source.next.end-1 > c.stored && c.before < end {
			s.gaps = append(s.gaps, fmt.Errorf("the target's retention has removed messages that %s has not read; "+
				"let it catch up on the source, and run the command again", display.Name(c.name)))
		}
	}
	return nil
}

// translateOffsets stores the consumers' offsets on the target. It takes no consumer back that has read further there.
func (s *streamCopy) translateOffsets() error {
	if len(s.consumers) == 0 {
		return nil
	}
	if err := s.readTargetOffsets(); err != nil {
		return err
	}
	if err := s.pairEntries(); err != nil {
		return err
	}
	if err := s.readTargetOffsets(); err != nil { // a consumer may have gone on meanwhile
		return err
	}
	for _, c := range s.consumers {
		if err := s.storeTranslated(c); err != nil {
			return err
		}
	}
	return nil
}

func (s *streamCopy) readTargetOffsets() error {
	for _, c := range s.consumers {
		if offset, found, err := s.target.stored(c.name); err != nil {
			return err
		} else if found {
			c.before = offset + 1
		}
	}
	return nil
}

func (s *streamCopy) storeTranslated(c *copiedConsumer) error {
	name := display.Name(c.name)
	if c.latest > max(c.next, c.before) {
		s.warn("%s will repeat messages up to offset %d, because the target has others before them that it has not read", name, c.latest-1)
	} else if c.estimated {
		s.warn("the source's retention has overtaken %s, so its new offset may be too low", name)
	}
	switch {
	case c.before > c.next:
		return s.printf("  %s: keeps its later offset %d\n", name, c.before-1)
	case c.next == 0:
		display.Warn(s.command, "%s has not read the target's first message, so it gets no stored offset", name)
		return nil
	}
	if err := s.target.store(c.name, c.next-1); err != nil {
		return err
	}
	return s.printf("  %s: offset %d is now %d\n", name, c.stored, c.next-1)
}
