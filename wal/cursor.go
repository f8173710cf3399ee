package wal

import (
	"errors"
	"fmt"

	"github.com/millrace-mq/millrace/segment"
)

// Cursor reads records in order, for one goroutine. It stops at Last, where Next returns false; later calls of Next find records
// that were appended since. Damaged records are skipped, counted and logged; a range of unknown length counts as one. Next may
// wait for a running Retire, so it must not be called with a lock that a callback of Append takes.
type Cursor struct {
	files                *fileList
	view                 View
	next                 segment.LSN
	record               segment.Record
	sets                 map[uint64][]segment.QueueID // defined by the segment setsOf
	setsOf               *segmentFile
	setsLen              int // how many of its route-set records are in sets
	setBytes             int // about how large sets is
	numbers              []segment.LSN
	skipped              int
	missed               uint64
	withoutTopology      *segmentFile // the last file counted in filesWithoutTopology
	filesWithoutTopology int          // see FilesWithoutTopology
	relisted             segment.LSN  // record whose file seemed to be missing, so that the directory was listed again
	batch                batchPlace   // of the record that Time was called for last
	damaged              segment.LSN  // end of the damaged range that was counted last
	skim                 *skimmer     // nil unless Skim was called
	sift                 *sifter      // nil unless Sift was called
	slot                 *slot        // of the present record, if sift has read it
	omit                 segment.Range
	err                  error
}

// Cursor starts before the record from; a number below First starts at First.
func (l *Log) Cursor(from segment.LSN) *Cursor { return l.cursor(from, l) }

// Cursor starts before the record from; a number below First starts at First. Records that another process has removed are
// skipped and counted by Missed. Damaged and unreadable ones are skipped and counted by Skipped.
func (r *Reader) Cursor(from segment.LSN) *Cursor { return r.cursor(from, nil) }

func (f *fileList) cursor(from segment.LSN, l *Log) *Cursor {
	return &Cursor{files: f, view: View{files: f, log: l, oldView: oldView{inOrder: true}}, next: max(from, f.First())}
}

// Next moves to the next record. It returns false if there is none yet, or after an error: see Err.
func (c *Cursor) Next() bool {
	c.record, c.slot = nil, nil
	if c.sift != nil {
		c.sift.dropped = Dropped{}
		if c.sift.serve(c) {
			return true
		}
	}
	for c.err == nil && c.next <= c.files.Last() {
		if c.next <= c.omit.To && c.next >= c.omit.From {
			c.next = c.omit.To + 1
			continue
		}
		if s := c.view.current; s == nil || c.next > s.lastLSN() {
			// One lease at a time: a cursor over the whole log must not keep all of its files from being recycled.
			c.view.Release()
			c.files.tryReleaseRead() // the page releaser does not run before Start
		}
		if next := c.nextKept(); next > c.next {
			c.next = next
			continue
		}
		if c.sift != nil && c.sift.take(c.view.current, c.next) {
			return c.sift.serve(c) // a chunk keeps its first record
		}
		err := c.view.Read(c.next, func(r segment.Record) error { c.record = r; return nil })
		switch {
		case err == nil:
			c.next++
			if c.skim != nil {
				c.skim.inSnapshot = c.record.Kind() == segment.KindTopologySnapshot
			}
			return true
		case c.files.reader != nil && c.findMoved(err):
		case errors.Is(err, segment.ErrCorrupt), errors.Is(err, ErrUnreadable) && c.skipsUnreadable():
			c.skipUnreadable(err)
		default:
			c.err = err
		}
	}
	return false
}

// Omit lets the cursor pass a range of whole files unread.
func (c *Cursor) Omit(files segment.Range) { c.omit = files }

// skipsUnreadable reports whether unreadable records are skipped, or end the cursor.
func (c *Cursor) skipsUnreadable() bool { return c.view.log == nil || c.view.log.cfg.Repair }

// findMoved handles a failed read of a Reader's cursor. If another process has removed the file, the cursor continues in the file
// that has the record now, or behind the removed records, and findMoved returns true.
func (c *Cursor) findMoved(cause error) bool {
	s := c.view.current
	if s != nil && (c.next < s.base || c.next > s.lastLSN()) {
		s = nil // it holds only the record before
	}
	switch {
	case s != nil && s.gone() != nil:
		c.view.Release()
		return c.files.refreshFor(s)
	case s != nil && errors.Is(cause, ErrGone): // compaction has removed the record
		c.missed++
		c.next++
		return true
	case s == nil && errors.Is(cause, ErrGone):
		first := c.files.First()
		c.missed += uint64(max(first, c.next) - c.next)
		c.next = max(first, c.next)
		return len(c.files.list()) > 0
	case s == nil && c.relisted != c.next: // a file is missing: it may have been replaced while the directory was listed
		c.relisted = c.next
		return c.files.refreshFor(nil)
	}
	return false
}

// nextKept returns the number of the next record that compaction has kept, or of one that may have been kept.
func (c *Cursor) nextKept() segment.LSN {
	next := c.next
	s, err := c.view.at(next)
	if err == nil && s.old != nil {
		if s.messagesOnly && s != c.withoutTopology {
			c.withoutTopology = s
			c.filesWithoutTopology++
		}
		// If this cannot be read, Record returns the error.
		_ = s.guarded(func() error { next = s.seek(c.next); return nil })
		c.countLost(s, next)
	}
	if err == nil && c.skim != nil {
		return c.skim.from(s, next)
	}
	return next
}

// countLost counts the damaged records of an old-generation file up to next. They were logged when the damage was found.
func (c *Cursor) countLost(s *segmentFile, next segment.LSN) {
	t := s.old.tables.Load()
	if t == nil || t.rebuilt.hasUnread() { // unreadable is not lost, and skipUnreadable counts it
		return
	}
	for _, d := range t.damages {
		if d.Lost() > 0 && d.From < next && d.To >= c.next && d.To > c.damaged {
			c.skipped++
			c.damaged = d.To
		}
	}
}

// skipUnreadable skips a record that cannot be read. If a whole file is missing, or a part of one is unreadable, it skips all of
// those numbers. They may be many more than there were records.
func (c *Cursor) skipUnreadable(cause error) {
	from := c.next
	c.next++
	if s := c.view.current; s == nil || from > s.lastLSN() {
		c.next = c.files.nextBase(from)
	} else if errors.Is(cause, ErrUnreadable) {
		c.next = s.lastUnknown(from) + 1
		if s.old == nil { // in a segment each number is a record
			c.skipped += int(c.next - from - 1)
		}
	}
	c.skipped++
	if r := c.files.reader; r != nil {
		r.passedOver(c.view.current, from, c.next-1, cause)
		return
	}
	if c.next == from+1 {
		c.files.logger.Error("damaged record skipped", "cause", cause)
		return
	}
	c.files.logger.Error("unreadable records skipped", "from", uint64(from), "to", uint64(c.next-1), "cause", cause)
}

// nextBase returns the first record number of the next file behind lsn.
func (f *fileList) nextBase(lsn segment.LSN) segment.LSN {
	for _, s := range f.listFrom(lsn) {
		if s.base > lsn {
			return s.base
		}
	}
	return f.Last() + 1
}

// Record is the record that Next moved to; it holds until the next call of Next or Close.
func (c *Cursor) Record() segment.Record { return c.record }

// LSN is the number of the present record.
func (c *Cursor) LSN() segment.LSN { return c.next - 1 }

// Use calls fn with the present record. If fn reads a byte that the disk does not deliver, Use returns an error.
func (c *Cursor) Use(fn func(segment.Record) error) error { return c.view.use(c.record, fn) }

// Queues appends the queues that the present record, a publish or an erased one, went to; interned sets are resolved.
func (c *Cursor) Queues(dst []segment.QueueID) ([]segment.QueueID, error) {
	if s := c.slot; s != nil && c.record.Kind() == segment.KindPublish {
		return append(dst, c.sift.chunk.queues[s.queuesFrom:s.queuesTo]...), nil
	}
	publish, err := c.record.Routed()
	if err != nil {
		return dst, err
	}
	id, interned := publish.Set()
	if !interned {
		return publish.AppendQueues(dst)
	}
	if c.files.reader == nil {
		queues, err := c.resolve(id)
		return append(dst, queues...), err
	}
	s := c.view.current
	err = c.Use(func(segment.Record) error {
		queues, err := c.resolve(id)
		if err == nil {
			dst = append(dst, queues...)
		}
		return err
	})
	if err == nil || s.gone() == nil {
		return dst, err
	}
	// The file was overwritten, and the set with it. In the file that has the record now, the record lists its queues itself.
	c.view.Release()
	lsn := c.LSN()
	if !c.files.refreshFor(s) {
		return dst, err
	}
	err = c.view.Read(lsn, func(r segment.Record) (err error) {
		if publish, err = r.Routed(); err == nil {
			dst, err = publish.AppendQueues(dst)
		}
		return err
	})
	return dst, err
}

// Skipped is the number of damaged records that were skipped. A range of unknown length counts as one.
func (c *Cursor) Skipped() int { return c.skipped }

// Missed is how many record numbers a Reader's cursor has skipped because another process had removed their files. Most of these
// records, or all, were not needed by any queue.
func (c *Cursor) Missed() uint64 { return c.missed }

// FilesWithoutTopology is how many files without topology records the cursor has entered. The next topology snapshot tells what
// existed.
func (c *Cursor) FilesWithoutTopology() int { return c.filesWithoutTopology }

// Err is the error that ended the cursor; nil while it can go on. It matches ErrGone if Retire has removed the next record.
func (c *Cursor) Err() error { return c.err }

// maxIdleSetBytes bounds the route sets that a closed cursor keeps. Each replaying consumer has such a cursor.
const maxIdleSetBytes = 32 << 10

// Close gives the cursor's lease back.
func (c *Cursor) Close() {
	if c.sift != nil {
		c.sift.close()
		c.sift, c.slot = nil, nil
	}
	c.view.Release()
	c.record = nil
	if c.setBytes > maxIdleSetBytes {
		c.sets, c.setsOf, c.numbers, c.setBytes = nil, nil, nil, 0
	}
}

// resolve finds a route set among those that the segment defined before the present record.
func (c *Cursor) resolve(id uint64) ([]segment.QueueID, error) {
	s := c.view.current
	if s == nil {
		return nil, fmt.Errorf("record %d: %w", c.LSN(), ErrGone)
	}
	if c.setsOf != s {
		c.setsOf, c.setsLen, c.setBytes = s, 0, 0
		c.sets = map[uint64][]segment.QueueID{}
	}
	if queues, ok := c.sets[id]; ok {
		return queues, nil
	}
	var err error
	if c.numbers, err = s.setRecords(c.numbers[:0], c.files); err != nil {
		return nil, err
	}
	for ; c.setsLen < len(c.numbers); c.setsLen++ {
		lsn := c.numbers[c.setsLen]
		if lsn > c.record.LSN() {
			break
		}
		if err := c.define(s, lsn); errors.Is(err, ErrUnreadable) && !c.skipsUnreadable() {
			return nil, err // the set may be sound, so its messages must not count as damaged
		} else if err != nil {
			c.files.logger.Error("damaged route set skipped", "cause", err)
		}
	}
	queues, ok := c.sets[id]
	if !ok {
		return nil, s.damaged(c.record.LSN(), 0, fmt.Sprintf("route set %d is not defined before its use", id))
	}
	return queues, nil
}

func (c *Cursor) define(s *segmentFile, lsn segment.LSN) error {
	record, err := (&View{files: c.files, log: c.view.log, current: s}).Record(lsn) // the cursor holds the lease
	if err != nil {
		return err
	}
	id, err := record.RouteSetID()
	if err != nil {
		return fmt.Errorf("%s: %w", s.path, err)
	}
	queues, err := record.AppendRouteSet(nil)
	if err != nil {
		return fmt.Errorf("%s: %w", s.path, err)
	}
	c.sets[id] = queues
	c.setBytes += 64 + 8*len(queues)
	return nil
}
