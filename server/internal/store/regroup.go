package store

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"math"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/wal"
)

// Queues share the log, so the backlog of one queue among many is scattered, and costs a disk read for each message. The compactor
// regroups such a segment: it writes the same records again, each queue's together. That changes nothing that the log says. So unlike a
// compaction it needs no live set and no sync of settlements, and it may take files of the history.
//
// Each segment becomes one file, whose blocks follow from its records alone. So the members of a cluster arrive at the same files, and a
// copy for one of them leaves those out.
//
// A segment is fresh if it has just filled up, with messages for queues that had a backlog already. It is regrouped at once, because it
// is still in memory: that costs one sequential write and no read, and bulk publishers get less of the disk meanwhile. If the consumers
// return, their queues stop counting as backlogs, so at most two segments are written in vain.
//
// Other segments must be read again, so they wait until their messages have rested and the disk has time. Those are a follower's, those
// from before a start, and those whose turn has passed.

const (
	// A late regrouping begins only while less than half of its own speed is appended: it could not keep up with more. These are the rate
	// before the first one, which suits a cloud volume, and the lowest, in bytes per second.
	firstAppendLimit = 32 << 20
	leastAppendLimit = 1 << 20
	// The active segment is ended for a regrouping only if at least one in endedShare of it is used.
	endedShare = 16
	// freshPoll is how often a fresh segment asks again while it waits for its footer, a follower or the continuous backup.
	freshPoll = 200 * time.Millisecond
)

// regroupState is what the compactor remembers in order to regroup segments. Guarded by Compactor.passing.
type regroupState struct {
	countFrom   time.Time // no reads are counted before this
	freshAt     time.Time // when the last fresh segment was regrouped
	appendLimit float64   // bytes per second; 0 = firstAppendLimit

	// The last measurement of the appends.
	at      time.Time
	written int64
	rate    float64
}

// isBusy measures the appends, and reports whether they leave no time for a late regrouping.
func (g *regroupState) isBusy(written int64) bool {
	if elapsed := time.Since(g.at); elapsed >= time.Second {
		g.at, g.written, g.rate = time.Now(), written, float64(written-g.written)/elapsed.Seconds()
	}
	return g.rate > g.limit() || time.Since(g.freshAt) < watchTime // it would hold up the next fresh segment
}

func (g *regroupState) limit() float64 {
	return max(cmp.Or(g.appendLimit, firstAppendLimit), leastAppendLimit)
}

// wantRegrouping states the wants to regroup a fresh segment, and the oldest scattered one.
func (p *pass) wantRegrouping(ctx context.Context) {
	s, g, files := p.store, &p.regrouping, p.regroupCandidates()
	if len(files) == 0 || p.short || p.pressure.urgent() || !p.mayRegroup() {
		return
	}
	busy, previous := g.isBusy(s.Log.Written()), &p.files[max(len(p.files)-2, 0)]
	if busy {
		p.lookAgain(watchTime)
		if !previous.interleaved {
			return
		}
	}
	if files[0].notes == nil {
		p.estimate()
	}
	picker := scatteredPicker{
		now: time.UnixMilli(s.cfg.Now()), retainTime: s.cfg.RetainTime, floorRested: time.Since(p.floor.rose), follows: s.Follows(),
		compactable: func(f *logFile) bool { return !f.kept && f.last < p.picker.below },
	}
	if len(p.files) > 1 && picker.isFresh(previous) {
		p.wantFresh(previous)
		files = slices.DeleteFunc(files, func(f *logFile) bool { return f == previous })
	}
	if busy {
		return
	}
	checks := 0
	for _, f := range files {
		f.noteGrowth(picker.now)
		if pending := picker.wait(f); pending > 0 {
			p.postpone(f, toRegroup, "its messages must have waited for longer", pending)
			continue
		}
		if !f.notes.scattered {
			if checks++; checks > checksPerPass || ctx.Err() != nil {
				g.countFrom = time.Now().Add(checkPause)
			}
			if wait := time.Until(g.countFrom); wait > 0 {
				p.lookAgain(wait)
				return
			}
			p.countReads(f)
		}
		switch {
		case !p.regroupingPays(f):
		case f.sealed():
			p.wantRegrouped(f, false, watchTime) // nothing wakes a follower when its leader's backup or peers have caught up
			return
		case !s.Follows() && s.Disk.WorkingSpace() >= f.size:
			if f.first < s.Floor.regroupableBelow() && !s.cfg.handingOver() { // otherwise its unused part would take space for as long as the backup or a follower is behind
				_ = s.Log.EndSegment(f.first) // a log that cannot begin a segment tells its appenders
			}
			p.postpone(f, toRegroup, errBeingEnded, watchTime)
		}
	}
}

// wantFresh states the want to regroup the segment before the active one, and asks for the checkpoint that it needs.
func (p *pass) wantFresh(f *logFile) {
	s := p.store
	if !f.notes.scattered {
		p.countReads(f)
	}
	if !p.regroupingPays(f) {
		return
	}
	if !f.notes.checkpointed && s.Index.Mark()+1 < p.files[len(p.files)-1].first {
		f.notes.checkpointed = s.Checkpoints.begin()
	}
	if f.sealed() {
		p.wantRegrouped(f, true, freshPoll)
	} else {
		p.lookAgain(freshPoll)
	}
}

// regroupingPays reports whether a file's reads have been counted, and justify its regrouping. A backup's hard link keeps the original.
func (p *pass) regroupingPays(f *logFile) bool {
	return f.notes.scattered && (p.pressure.maxLive() <= maxLivePercent || !wal.IsShared(f.path))
}

func (p *pass) wantRegrouped(f *logFile, fresh bool, poll time.Duration) {
	p.wants = append(p.wants, want{
		fileGroup: fileGroup{f.first, f.last, f.size}, reason: toRegroup, batches: true, fresh: fresh, cost: f.size, poll: poll,
		retry: p.retries[retryKey{toRegroup, 0}], run: func(ctx context.Context) error { return p.regroup(ctx, f, fresh) },
	})
}

// regroupCandidates returns the segments, oldest first. The active one comes before them if it may be ended: that is quick, and the
// followers must wait for it. A follower only counts its reads, so as to know why the leader has ended it.
func (p *pass) regroupCandidates() (files []*logFile) {
	for i := range p.files {
		switch f := &p.files[i]; {
		case f.old:
		case f.sealed():
			files = append(files, f)
		case i == len(p.files)-1 && f.written >= p.store.cfg.SegmentSize/endedShare:
			files = slices.Insert(files, 0, f)
		}
	}
	return files
}

// mayRegroup reports whether the log's files may be regrouped at all. A restore leaves that to the broker that opens its folder.
func (p *pass) mayRegroup() bool {
	return p.store.cfg.Term.Cluster() != nil || !p.store.Follows()
}

// countReads notes whether regrouping a segment would save its consumers more disk operations than it takes. After an error it would not:
// the file is gone, or the scrubber or the index reports the damage.
func (p *pass) countReads(f *logFile) {
	s := p.store
	live := &liveRecords{from: f.first, to: min(f.last, s.Log.Last()), queues: make(map[segment.QueueID][]*liveRange), onlyMessages: true}
	saved := 0
	if live.gather(s) == nil {
		saved, _ = s.Log.NewView().ReadsSaved(f.first, live.levels)
	}
	if f.notes.scattered = int64(saved) > f.rewriteCost(); !f.notes.scattered {
		f.notes.inRuns = f.estimate + f.written/8
	}
}

// levels yields the records of each level of each queue.
func (set *liveRecords) levels(yield func(iter.Seq[segment.LSN]) bool) {
	for _, ranges := range set.queues {
		for _, live := range ranges {
			if !yield(live.all) {
				return
			}
		}
	}
}

// overtakes reports whether the log has grown so much since it had written some bytes that compaction matters more than a regrouping.
func (s *Store) overtakes(written int64) bool { return s.Log.Written()-written > 2*s.cfg.SegmentSize }

// regroup replaces one segment.
func (p *pass) regroup(ctx context.Context, f *logFile, fresh bool) error {
	s, g := p.store, &p.regrouping
	began, written := time.Now(), s.Log.Written()
	got, err := s.Log.Regroup(ctx, f.first, f.last)
	switch {
	case err == nil:
		if fresh {
			g.freshAt = time.Now()
		} else {
			g.appendLimit = float64(f.written) / max(time.Since(began), time.Millisecond).Seconds() / 2
		}
		p.report(fileGroup{f.first, f.last, f.size}, got, true)
	case errors.Is(err, wal.ErrWideRoutes):
		f.notes.inRuns = math.MaxInt64
		return nil
	case ctx.Err() != nil && s.overtakes(written):
		g.appendLimit = g.limit() / 2
	default:
		f.notes.scattered = false // the next attempt may come much later
		p.noteFailure(within(p.files, f.first, f.last), err)
	}
	return err
}
