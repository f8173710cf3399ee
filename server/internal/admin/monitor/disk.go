package monitor

import (
	"fmt"
	"time"

	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/server/internal/alarm"
)

// diskSamples record the free disk space on request, at most once a minute: files of the log come and go, so a few
// seconds tell nothing.
type diskSamples struct {
	free [60]struct {
		at    time.Time
		bytes uint64
	}
	n int
}

const (
	diskSampleEvery = time.Minute
	diskWatched     = 10 * time.Minute // at least, before anything is told
)

// left returns after how long the space above a limit will be gone, if it shrinks.
func (s *diskSamples) left(now time.Time, free, limit uint64) (time.Duration, bool) {
	if s.n == 0 || now.Sub(s.free[(s.n-1)%len(s.free)].at) >= diskSampleEvery {
		s.free[s.n%len(s.free)].at, s.free[s.n%len(s.free)].bytes = now, free
		s.n++
	}
	first := s.free[0]
	if s.n > len(s.free) {
		first = s.free[s.n%len(s.free)]
	}
	span := now.Sub(first.at)
	if span < diskWatched || free >= first.bytes || free <= limit {
		return 0, false
	}
	return time.Duration(float64(span) * float64(free-limit) / float64(first.bytes-free)), true
}

// DiskLeft returns after how long the disk will be full, if it fills.
func (m *Monitor) DiskLeft(n Node) (time.Duration, bool) {
	if o := m.Cold.Outage(n); o != nil {
		return o.Left, o.Fills
	}
	return m.sampledDiskLeft(n)
}

// sampledDiskLeft goes by the free space of the last hour.
func (m *Monitor) sampledDiskLeft(n Node) (time.Duration, bool) {
	m.samples.Lock()
	defer m.samples.Unlock()
	return m.samples.disk.left(time.Now(), n.DiskFree, n.DiskFreeLimit)
}

func (m *Monitor) diskFills(n Node) (Finding, bool) {
	const advice = "free up disk space, consume or purge backlogs, shorten the retention of streams, or lower --retain-bytes"
	if n.Alarms&alarm.Disk != 0 {
		text := fmt.Sprintf("disk alarm: %s free in %s, minimum %s; publishers are blocked", units.RoundSize(n.DiskFree), n.Folder, units.RoundSize(n.DiskFreeLimit))
		if n.DiskFree >= n.DiskFreeLimit {
			text += " until another log file fits here, and on a majority of a cluster's nodes"
		}
		return Finding{Kind: DiskFills, Urgent: true, Advice: advice, Text: text}, true
	}
	left, fills := m.sampledDiskLeft(n)
	if !fills || left > fillsWithin || len(m.Cold.Problems(everyHost).Storing) > 0 { // the finding of an outage has a better forecast
		return Finding{}, false
	}
	return Finding{
		Kind: DiskFills, Urgent: left < time.Hour, Text: fmt.Sprintf("the disk will be full in %v at the current rate", units.RoundDuration(left.Round(time.Minute))), Advice: advice,
	}, true
}
