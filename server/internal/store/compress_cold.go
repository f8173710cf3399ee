package store

import (
	"slices"
	"time"

	"github.com/millrace-mq/millrace/segment"
)

const (
	// samplesPerPass limits the files whose compressed size one pass estimates. After a start, thousands may need an estimate.
	samplesPerPass = 32
	samplePause    = time.Second
)

// floorWatch knows when the history floor last rose.
type floorWatch struct {
	floor segment.LSN
	rose  time.Time // zero if it has not since the first pass
}

func (w *floorWatch) note(floor segment.LSN) {
	if w.floor != 0 && w.floor != floor {
		w.rose = time.Now()
	}
	w.floor = floor
}

// wantCompression states the want to compress the oldest group of cold segments.
func (p *pass) wantCompression() {
	below := min(p.picker.below, p.picker.snapshot)
	end := slices.IndexFunc(p.files, func(f logFile) bool { return f.last >= below })
	if end < 0 || end > 0 && p.files[0].notes == nil { // the log is closed, or the survey has failed
		return
	}
	picker, files := p.newColdPicker(), within(p.files[:end], p.picker.from, below)
	group, wait := picker.pick(files)
	if group != nil {
		p.wantCompacted(toCompress, group, watchTime)
		return
	}
	for _, f := range files {
		if !f.old && !f.kept {
			p.postpone(&f, toCompress, "it and its neighbours must be cold first", wait)
		}
	}
	p.lookAgain(min(wait, p.untilCompactable(p.files[end:], p.kept.Floor)))
}

func (p *pass) newColdPicker() coldPicker {
	s, samples := p.store, 0
	return coldPicker{
		now: time.UnixMilli(s.cfg.Now()), tight: p.pressure.maxLive() > maxLivePercent, tailWait: coldAge - time.Since(p.floor.rose),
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
