package store

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/segment"
)

const (
	// samplesPerPass limits the files whose compressed size one pass estimates. After a start, thousands may need an estimate.
	samplesPerPass = 32
	samplePause    = time.Second
	// coldRetry is the pause after a rewrite that has failed. It doubles with each failure, up to coldAge.
	coldRetry = time.Minute
)

// retry spaces the attempts of a rewrite that can wait.
type retry struct {
	notBefore time.Time
	backoff   time.Duration
}

// pause puts off the next attempt by d, and returns d.
func (r *retry) pause(d time.Duration) time.Duration {
	r.notBefore = time.Now().Add(d)
	return d
}

// pauseAfter returns the pause after an attempt, and logs the first of a series of failures. interrupted is the pause after one that gave way.
func (r *retry) pauseAfter(err error, s *Store, interrupted time.Duration, warning string) time.Duration {
	switch {
	case err == nil:
		r.backoff = 0
	case errors.Is(err, context.Canceled) || isOutdatedGroup(err) || s.cfg.handingOver():
		return interrupted
	default:
		if r.backoff == 0 {
			s.cfg.Logger.Warn(warning, "error", err)
		}
		r.backoff = min(max(2*r.backoff, coldRetry), coldAge)
	}
	return r.backoff
}

// coldState is what the compactor remembers in order to compress live segments. Guarded by Compactor.passing.
type coldState struct {
	retry
	floor     segment.LSN
	floorRose time.Time // zero if it has not since the first pass
}

func (c *coldState) noteFloor(floor segment.LSN) {
	if c.floor != 0 && c.floor != floor {
		c.floorRose = time.Now()
	}
	c.floor = floor
}

// compressCold compresses at most one group of cold segments, so that dead files always go first. It returns when to call it again.
func (p *pass) compressCold(ctx context.Context) time.Duration {
	c := &p.cold
	if wait := time.Until(c.notBefore); wait > 0 {
		return wait
	}
	below := min(p.picker.below, p.picker.snapshot)
	end := slices.IndexFunc(p.files, func(f logFile) bool { return f.last >= below })
	switch {
	case end < 0: // the log is closed
		return never
	case end > 0 && p.files[0].notes == nil: // the survey has failed
		return coldRetry
	}
	picker := p.newColdPicker()
	group, wait := picker.pick(within(p.files[:end], p.picker.from, below))
	if group == nil {
		return min(wait, p.untilCompactable(p.files[end:], p.kept.Floor))
	}
	wait = p.compress(ctx, group)
	if p.pressure.urgent() {
		wait = min(wait, compactionRetryMax)
	}
	return c.pause(wait)
}

func (p *pass) newColdPicker() coldPicker {
	s, c, samples := p.store, &p.cold, 0
	return coldPicker{
		now: time.UnixMilli(s.cfg.Now()), tight: p.pressure.maxLive() > maxLivePercent, tailWait: coldAge - time.Since(c.floorRose),
		isBusy: func(f logFile) bool {
			return !f.quiet && p.pressure.maxLive() < lastResortPercent || p.waitsForBackup(f)
		},
		target: min(s.cfg.SegmentSize, s.Disk.WorkingSpace()), // the new file needs room before the others go
		appraise: func(f *logFile) (appraisal, bool) {
			if f.notes.compressed == 0 {
				if samples++; samples > samplesPerPass || s.cfg.stopping() {
					return appraisal{}, false
				}
				var err error
				if f.notes.compressed, err = s.Log.CompressedSize(f.first); err != nil { // the scrubber reports a file that cannot be read
					f.notes.compressed = f.size
				}
			}
			size := f.notes.compressed
			return appraisal{compressed: size, shrinks: size*100 <= f.written*max(p.pressure.maxLive(), maxLivePercentTight)}, true
		},
	}
}

// untilCompactable returns when to look again at files that must still stay as they are. Nothing else wakes an idle store when its
// history expires, or when a follower or a continuous backup has caught up.
func (r *Compactor) untilCompactable(files []logFile, floor segment.LSN) time.Duration {
	s := r.store
	if s.cfg.DecidesFloor {
		history := s.Floor.retention()
		history.time = 0
		floor = max(floor, history.floor(files, time.Time{}))
	}
	if files[0].first >= floor {
		return never
	}
	if wait := max(coldAge, s.cfg.RetainTime) - time.UnixMilli(s.cfg.Now()).Sub(files[0].newest); wait > 0 {
		return wait
	}
	return coldAge
}

// compress replaces a group, and returns the pause before the next. It gives way to a backup, a copy or an undo.
func (p *pass) compress(ctx context.Context, group []logFile) time.Duration {
	s, c := p.store, &p.cold
	v := fileGroup{from: group[0].first, to: group[len(group)-1].last}
	for _, f := range group {
		v.size += f.size
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	giveWay := func() {
		if s.Log.HoldWanted() || s.historyWanted.Load() > 0 {
			cancel()
		}
	}
	giveWay()
	if ctx.Err() != nil {
		return coldRetry
	}
	const warning = "compression of old log files failed; it will be retried. Until then the log takes more disk space"
	return c.pauseAfter(p.replace(ctx, v, giveWay), s, coldRetry, warning)
}
