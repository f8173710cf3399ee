package wal

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/internal/sys/pace"
	"github.com/millrace-mq/millrace/segment"
)

// segmentFile is one file of the log. The list of them is replaced, never changed. Fields that change are atomic, and are stored in
// the order places, end, last: so a reader that has seen a record number finds its place.
type segmentFile struct {
	path         string
	base         segment.LSN
	epoch        uint64
	size         int64       // of the file
	continues    bool        // it does not begin with a topology snapshot: see segment.FeatureContinues
	reusedIDs    bool        // see SegmentInfo
	messagesOnly bool        // it tells nothing of the topology: see segment.FeatureMessagesOnly
	complete     bool        // an old-generation file with all records of its range: see segment.FeatureComplete
	rewritten    bool        // see segment.FeatureErased
	reused       bool        // this process has made the segment from a used file, whose bytes lie behind its last batch; guarded by the log's mu until sealed
	blankGap     atomic.Bool // see hasStaleBytes
	snapshotEnd  segment.LSN // where its topology snapshot ends, if this process wrote it; guarded by the log's mu
	mapping      *segment.Mapping
	logger       *slog.Logger
	file         *os.File // for writing; the appender's, then the syncer's, last the preallocator's; nil when sealed at Open

	identity os.FileInfo // of a Reader's file, which another process may remove; nil = a Log's

	old *oldFile // immutable; nil = a segment, which has the fields below

	tables      sync.Mutex    // a leaf lock; held while a footer's tables are checked or rebuilt
	wasRead     atomic.Bool   // it was read since the page releaser ran last
	lastRead    atomic.Uint64 // see Log.LastRead
	sharedFor   atomic.Int32  // rounds of the page releaser for which it counts as read by interleaved queues
	warmed      warmParts
	tableWarmed warmParts                  // see warmTable
	seen        warmParts                  // the parts that have ever been warm
	reading     atomic.Pointer[descriptor] // see descriptors
	demand      demand
	onDevice    atomic.Pointer[pace.Disk] // see device
	coldFor     atomic.Int32              // rounds of the page releaser for which it counts as read from disk
	readCold    atomic.Int64              // bytes read from the disk since uncacheDrained ran last
	farAhead    atomic.Bool               // see readFarAhead
	wasFarAhead atomic.Bool
	piecemeal   atomic.Int64 // bytes that were read from the disk page by page
	replayed    atomic.Int64 // bytes of bodies that could have been sent from the file
	uncached    bool         // see uncacheConsumed; guarded by fileList.retiring
	bypassed    atomic.Bool  // a part of it was written past the page cache
	buffered    bufferedRange
	jumps       atomic.Int64 // see Config.Jumps
	places      atomic.Pointer[places]
	sets        atomic.Pointer[[]uint32] // route-set records, number minus base; for segments without footer
	end         atomic.Int64             // where the last batch ends
	last        atomic.Uint64            // base-1 when empty
	minTime     atomic.Int64             // of batches, ms
	maxTime     atomic.Int64
}

// places says where records are: offsets while the segment is written, its footer once it has one.
type places struct {
	offsets *segment.Offsets
	footer  *segment.Footer
	checked bool     // the footer's tables were found sound; else a place may be wrong
	rebuilt *rebuilt // nil = the tables are read from the file
}

// at returns the offset of the segment's i-th record, 0 if it is lost. Reading a footer may fault.
func (p *places) at(i int) int64 {
	if p.footer != nil {
		return p.footer.At(i)
	}
	return p.offsets.At(i)
}

func (s *segmentFile) lastLSN() segment.LSN { return segment.LSN(s.last.Load()) }

func (s *segmentFile) sealed() bool { return s.old != nil || s.places.Load().footer != nil }

// record returns a record of a segment that lies within base and last, for v. The caller holds a lease.
func (s *segmentFile) record(lsn segment.LSN, v *View) (segment.Record, error) {
	p := s.places.Load()
	record, err := s.recordAt(p, lsn, v)
	if err == nil {
		return record, nil
	}
	if gone := s.gone(); gone != nil {
		return nil, fmt.Errorf("record %d: %w", lsn, gone)
	}
	if now, cause := s.repairTables(p); cause != nil {
		return nil, fmt.Errorf("%s: record %d: %w", s.path, lsn, cause)
	} else if now != p {
		if record, err = s.recordAt(now, lsn, v); err != nil && now.rebuilt.hasUnread() {
			return nil, fmt.Errorf("%s: record %d: %w", s.path, lsn, unreadable(s.path, now.rebuilt.unread[0]))
		}
	}
	return record, err
}

// recordAt returns the record at the place that p gives, if number and checksum fit. An unreadable page, of the table or the
// record, causes a fault (see fault.go).
func (s *segmentFile) recordAt(p *places, lsn segment.LSN, v *View) (segment.Record, error) {
	prefetched := false
	if v.taken < len(v.prefetched) {
		var record segment.Record
		if record, prefetched = v.takePrefetched(lsn); record != nil {
			return record, nil
		}
	}
	at := s.place(p, lsn)
	if at == 0 {
		return nil, s.damaged(lsn, at, "record was lost to corruption")
	}
	end := s.end.Load()
	if v.jumps = false; s.onDisk(p, at) {
		if record := v.fromDisk(s, lsn, at, prefetched); record != nil {
			return record, nil
		}
	}
	record, err := segment.RecordAt(s.mapping.Bytes()[:end], int(at))
	if err != nil {
		return nil, fmt.Errorf("%s: record %d: %w", s.path, lsn, err)
	}
	if at < s.buffered.from.Load() && s.buffered.to.Load() > 0 {
		s.buffered.missed.Add(int64(len(record)))
	}
	if v.log == nil {
		// Another process may overwrite the file after the check, so the copy is checked and returned.
		v.copied = append(v.copied[:0], record...)
		record = v.copied
	}
	if record.LSN() != lsn {
		return nil, s.damaged(lsn, at, "a different record is at this position")
	}
	inMemory := s.buffered.has(at, at+int64(len(record))) || v.log != nil && end-at <= recent && v.log.dirty(lsn)
	if !inMemory && !v.verify(record, s, at) {
		return nil, s.damaged(lsn, at, "record checksum mismatch")
	}
	return record, nil
}

// place returns the offset of a record, or 0 if it is lost. It may fault.
func (s *segmentFile) place(p *places, lsn segment.LSN) int64 {
	if p.footer != nil && p.rebuilt == nil {
		s.warmTable(p.footer, int(lsn-s.base))
	}
	return p.at(int(lsn - s.base))
}

// onDisk reports whether the record at an offset must be read from the disk, unless the kernel has cached it.
func (s *segmentFile) onDisk(p *places, at int64) bool {
	return (p.footer != nil || s.bypassed.Load()) && !s.buffered.has(at, at+1) && at < s.end.Load() // a damaged table may name any place
}

// gone returns an error that matches ErrGone if another process has removed the file: its name is missing or belongs to another
// file. The name goes before any byte is overwritten. So if gone returns nil, everything read before was this file's.
func (s *segmentFile) gone() error {
	if s.identity == nil {
		return nil
	}
	if now, err := os.Stat(s.path); err == nil && os.SameFile(now, s.identity) {
		return nil
	} else if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil // unknown: taken for an existing file
	}
	return fmt.Errorf("%s: %w", s.path, ErrGone)
}

// faulted handles an unreadable byte at an offset. If it belongs to the tables, they are rebuilt, so that a second read may succeed.
// The caller holds a lease.
func (s *segmentFile) faulted(at int64) {
	if at < s.end.Load() || s.gone() != nil {
		return
	}
	if s.old != nil {
		_, _ = s.repairOldTables(s.old.tables.Load())
	} else {
		_, _ = s.repairTables(s.places.Load())
	}
}

// recent bounds the records that are delivered without checking their checksum: those within this many bytes of the segment's end
// that this process has appended and not synced yet, while no write and no sync has failed. Consumers that keep up read little
// else. All other records are checked each time, unless they are in the write buffer.
//
// Such records are in memory as they were written, with one exception. The kernel may have written a page back by itself, failed,
// dropped the page, and read the old bytes from the disk, all before the next fdatasync reports the failure. Then a wrong body may
// be delivered once, in the moments before the log stops.
const recent = 1 << 20

// dirty reports whether a record was appended by this process and is not synced yet. It is false once the log has stopped: then
// the file's contents are unknown.
func (l *Log) dirty(lsn segment.LSN) bool {
	return lsn > l.Durable() && lsn > l.recovery.Last && !l.broken.Load()
}

func (s *segmentFile) damaged(lsn segment.LSN, at int64, reason string) error {
	return fmt.Errorf("%s: %w", s.path, &segment.CorruptError{Offset: at, LSN: lsn, Reason: reason})
}

// setRecords appends the numbers of the segment's route-set records, in order. The caller holds a lease.
func (s *segmentFile) setRecords(dst []segment.LSN, files *fileList) ([]segment.LSN, error) {
	if s.old != nil {
		return s.oldSetRecords(dst, &View{files: files, oldView: oldView{inOrder: true}})
	}
	p := s.checkedPlaces()
	if p.footer != nil {
		for i := range p.footer.SetCount() {
			dst = append(dst, s.base+segment.LSN(p.footer.Set(i)))
		}
		return dst, nil
	}
	if sets := s.sets.Load(); sets != nil {
		for _, n := range *sets {
			dst = append(dst, s.base+segment.LSN(n))
		}
	}
	return dst, nil
}

// summary returns the head of the footer, for a segment that is no longer written to.
func (s *segmentFile) summary() segment.Summary {
	return segment.Summary{
		Epoch: s.epoch, First: s.base, Last: s.lastLSN(),
		MinTime: s.minTime.Load(), MaxTime: s.maxTime.Load(), End: s.end.Load(),
	}
}

// SegmentInfo describes one segment of a log.
type SegmentInfo struct {
	Path         string
	Base         segment.LSN // its first record
	Last         segment.LSN // its last record; Base-1 when it has none
	Epoch        uint64
	Size         int64 // of the file
	End          int64 // where its batches end
	MinTime      time.Time
	MaxTime      time.Time // when its last batch was taken in
	Sealed       bool
	Continues    bool  // it does not begin with a topology snapshot; an older file does
	MessagesOnly bool  // it has no topology records; a newer topology snapshot has them
	ReusedIDs    bool  // a version wrote it that could give a virtual host the id of a deleted one
	Old          bool  // an old-generation file, which has only some records of its range unless it is Complete
	Complete     bool  // an old-generation file with all records of its range: see [Log.Regroup]
	Scattered    bool  // a segment to which this process has appended a backlog whose queues are interleaved: see Config.Jumps
	Records      int   // that an old-generation file holds
	Bytes        int64 // of them, before compression
	Batches      int   // counted by Verify only
	Lost         int   // records lost to corruption; counted by Verify only
}

// Compacted reports whether the file may lack records of its range.
func (i SegmentInfo) Compacted() bool { return i.Old && !i.Complete }

// IsShared reports whether a file has a second link, such as a backup's. Removing it from the log then frees no space.
func IsShared(path string) bool {
	info, err := os.Stat(path)
	return err == nil && hasOtherNames(info)
}

func (s *segmentFile) info() SegmentInfo {
	info := SegmentInfo{
		Path: s.path, Base: s.base, Last: s.lastLSN(), Epoch: s.epoch, Size: s.size, End: s.end.Load(),
		MinTime: time.UnixMilli(s.minTime.Load()), MaxTime: time.UnixMilli(s.maxTime.Load()), Sealed: s.sealed(), Continues: s.continues, MessagesOnly: s.messagesOnly,
		ReusedIDs: s.reusedIDs, Scattered: s.isScattered(),
	}
	if s.old != nil {
		info.Old, info.Complete, info.Records, info.Bytes = true, s.complete, s.old.head.Records(), s.old.head.RawBytes
	}
	return info
}
