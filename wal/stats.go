package wal

import (
	"math/bits"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/internal/locktime"
	"github.com/millrace-mq/millrace/segment"
)

// Stats counts what the log has done since Start.
type Stats struct {
	// AppendTime is how long appends took, with the wait for those before them, and SyncTime how long each fdatasync took that
	// made records durable. Both are in microseconds, rounded up; their sums are in nanoseconds. Of eight appends about one is timed,
	// and stands for all: the clock costs more than the rest of the counting.
	AppendTime, SyncTime Distribution
	// AppendRecords is how many records an append had, and SyncRecords how many one round of syncs made durable.
	AppendRecords, SyncRecords Distribution
	// Appended is Written, and Direct the part of it that bypassed the page cache.
	Appended, Direct int64
	// LockHeld and LockWaited are the times of the append lock.
	LockHeld, LockWaited time.Duration
	// Spares are files that are ready to become segments, or wait to be wiped for it.
	Spares     int
	SpareBytes int64
}

// Distribution tells how many values fell between powers of two: Counts[i] are those above 2^(i-1) and up to 2^i. The last one has
// all that are larger too.
type Distribution struct {
	Counts [28]uint64
	Sum    uint64
}

func bucketOf(value uint64) int {
	if value <= 1 {
		return 0
	}
	return min(bits.Len64(value-1), len(Distribution{}.Counts)-1)
}

func (d *Distribution) add(value uint64) {
	d.Counts[bucketOf(value)]++
	d.Sum += value
}

// distribution is a Distribution of times, which any goroutine may add to and read.
type distribution struct {
	counts [len(Distribution{}.Counts)]atomic.Uint64
	sum    atomic.Uint64
}

// add adds a sampled time, with the number of events that it stands for.
func (d *distribution) add(took time.Duration, of uint64) {
	d.counts[bucketOf(uint64((took+time.Microsecond-1)/time.Microsecond))].Add(of)
	d.sum.Add(of * uint64(took))
}

// timedOf is of how many appends one is timed.
const timedOf = 8

// timedAfter picks the appends that are timed by the record before them, as good as by chance: batches may all be of one length.
func timedAfter(last segment.LSN) bool { return uint64(last)*0x9E3779B97F4A7C15>>61 == 0 }

func (d *distribution) read() (r Distribution) {
	r.Sum = d.sum.Load()
	for i := range d.counts {
		r.Counts[i] = d.counts[i].Load()
	}
	return r
}

// stats is what [Stats] is read from.
type stats struct {
	opened               time.Time // only its monotonic reading counts
	appendTime, syncTime distribution
	lock                 locktime.Account
}

// now is for durations only: it reads one clock, where time.Now reads two.
func (s *stats) now() time.Duration { return time.Since(s.opened) }

// Stats returns what the log has done so far.
func (l *Log) Stats() Stats {
	s := Stats{
		AppendTime: l.stats.appendTime.read(), SyncTime: l.stats.syncTime.read(),
		Appended: l.Written(), Direct: l.direct.flushedBytes(),
	}
	s.LockHeld, s.LockWaited = l.stats.lock.Times()
	s.SyncRecords = l.syncer.roundSizes()
	l.mu.Lock()
	defer l.mu.Unlock()
	s.AppendRecords = l.mu.appended
	s.Spares, s.SpareBytes = l.spares.usageLocked()
	return s
}

// SyncTimes returns Stats.SyncTime without taking a lock.
func (l *Log) SyncTimes() Distribution { return l.stats.syncTime.read() }

// RecordTime tells when a record was made, or the first one after it that is still there. It looks at the record's head only, without
// proof that it is sound, so it is quick for large records too, and for watching only. ok is false if there is none, or it cannot be
// read.
func (l *Log) RecordTime(lsn segment.LSN) (at time.Time, ok bool) {
	v := l.NewView()
	defer v.Release()
	s, err := v.at(max(lsn, l.First()))
	if err != nil {
		return time.Time{}, false
	}
	lsn = max(lsn, s.base)
	ms := int64(0)
	err = s.guarded(func() error {
		if s.old != nil {
			if f := &s.oldTables().footer; f.Records() > 0 {
				ms = f.Record(min(f.Seek(lsn), f.Records()-1)).Time
			}
			return nil
		}
		place := s.places.Load().at(int(lsn - s.base))
		record, err := segment.RecordAt(s.mapping.Bytes()[:s.end.Load()], int(place))
		if err == nil && record.LSN() == lsn {
			ms = record.Time()
		}
		return err
	})
	if err != nil {
		return time.Time{}, false
	}
	// Whatever the record says, its file knows better when it was written.
	return time.UnixMilli(min(max(ms, s.minTime.Load()), s.maxTime.Load())), true
}
