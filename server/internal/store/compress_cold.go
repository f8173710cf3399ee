package store

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/state"
)

const (
	// samplesPerPass limits the files whose compressed size one pass estimates. After a start, thousands may need an estimate.
	samplesPerPass = 32
	samplePause    = time.Second
	// coldRetry is the pause after a compression that was given up. It doubles with each failure, up to coldAge.
	coldRetry = time.Minute
)

// coldState is what the compactor remembers in order to compress live segments. Guarded by Compactor.pass.
type coldState struct {
	watch      drainWatch
	appraisals map[segment.LSN]appraisal // by a segment's first record
	from       segment.LSN               // as in filePicker
	floor      segment.LSN
	floorRose  time.Time // zero if it has not since the first pass
	notBefore  time.Time
	backoff    time.Duration
}

// compressCold compresses at most one group of cold segments, so that dead files always go first. It returns when to call it again.
func (r *Compactor) compressCold(ctx context.Context, unlogged state.Floor) time.Duration {
	s, c := r.store, &r.cold
	if wait := time.Until(c.notBefore); wait > 0 {
		return wait
	}
	files, kept := s.logFiles(), s.protected(unlogged)
	below := min(s.compactableBelow(&kept), s.Log.SnapshotLSN())
	end := slices.IndexFunc(files, func(f logFile) bool { return f.last >= below })
	if end < 0 { // the log is closed
		return never
	}
	markKept(files, &kept)
	for i := range files {
		files[i].suspicion = r.suspects[files[i].first]
	}
	maps.DeleteFunc(c.appraisals, func(first segment.LSN, _ appraisal) bool {
		found := within(files[:end], first, first)
		return len(found) == 0 || found[0].old
	})
	picker := r.newColdPicker(kept.Floor)
	group, wait := picker.pick(within(files[:end], c.from, below))
	if group == nil {
		return min(wait, s.untilCompactable(files[end:], kept.Floor))
	}
	wait = r.compress(ctx, group, unlogged)
	c.notBefore = time.Now().Add(wait)
	return wait
}

func (r *Compactor) newColdPicker(floor segment.LSN) coldPicker {
	s, c, samples := r.store, &r.cold, 0
	if c.floor != 0 && c.floor != floor {
		c.floorRose = time.Now()
	}
	c.floor = floor
	history, tight := s.retention()
	return coldPicker{
		now: time.UnixMilli(s.cfg.Now()), tight: tight, tailWait: coldAge - time.Since(c.floorRose), isBusy: c.watch.isBusy,
		target: min(s.cfg.SegmentSize, history.most), // the new file needs room before the others go
		appraise: func(f *logFile) (appraisal, bool) {
			a, known := c.appraisals[f.first]
			watched := c.watch.files[f.last]
			if thinned := a.interleaved && watched.quiet && watched.live < a.live*3/4; known && !thinned {
				return a, true
			}
			if samples++; samples > samplesPerPass || s.stopping() {
				return a, false
			}
			if !known {
				size, err := s.Log.CompressedSize(f.first) // the scrubber reports a file that cannot be read
				a.compressed, a.shrinks = size, err == nil && size <= f.written/2
			}
			a.interleaved, a.live = a.shrinks && s.isInterleaved(f), watched.live
			c.appraisals[f.first] = a
			return a, true
		},
	}
}

// untilCompactable returns when to look again at files that must still stay as they are. Nothing else wakes an idle store when its
// history expires, or when a follower or a continuous backup has caught up.
func (s *Store) untilCompactable(files []logFile, floor segment.LSN) time.Duration {
	if s.cfg.DecidesFloor {
		history, _ := s.retention()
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

// compress replaces a group, and returns the pause before the next. It is never urgent, so it gives way to a backup, a copy or an undo.
func (r *Compactor) compress(ctx context.Context, group []logFile, unlogged state.Floor) time.Duration {
	s, c := r.store, &r.cold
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
	if giveWay(); ctx.Err() != nil {
		return coldRetry
	}
	switch err := r.replace(ctx, group, v, unlogged, giveWay); {
	case err == nil:
		c.backoff = 0
	case errors.Is(err, context.Canceled) || isOutdatedGroup(err) || s.handingOver():
		return coldRetry
	default:
		if c.backoff == 0 {
			s.cfg.Logger.Warn("compression of old log files failed; it will be retried. Until then the log takes more disk space", "error", err)
		}
		c.backoff = min(max(2*c.backoff, coldRetry), coldAge)
	}
	return c.backoff
}

// isInterleaved reports whether compression would make a segment's queues much slower to drain. Each queue and priority decompresses every
// block in which it has a message, so 100 queues that were filled in turn would decompress the file 100 times.
func (s *Store) isInterleaved(f *logFile) bool {
	const (
		blockBytes       = 256 << 10
		routeBytes       = 2 // for each queue of a message: a compressed record lists them, where a segment names a shared set
		maxAmplification = 4 // bytes decompressed per byte delivered
	)
	shares, err := s.measureLive([]logFile{*f})
	if err != nil { // it has marked the index as damaged, as FindLive does
		return true
	}
	live, err := s.FindLive(f.first, f.last)
	if err != nil {
		return true
	}
	delivered := bytesOf(shares[0])
	stored := min(delivered, f.written+routeBytes*shares[0].Records) // a message may be in several queues
	blocks, reads := max(stored/blockBytes, 1), int64(0)
	for _, levels := range live.queues {
		for _, level := range levels {
			reads += level.partsReached(f.first, (f.last-f.first)/segment.LSN(blocks)+1)
		}
	}
	return reads*(stored/blocks) > maxAmplification*delivered
}
