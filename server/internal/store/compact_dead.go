package store

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/claims"
	"github.com/millrace-mq/millrace/internal/sys/platform"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/wal"
)

// pass is one survey of the log's files, and the jobs that follow from it.
type pass struct {
	*Compactor
	files    []logFile   // all, as they were when the pass began
	unlogged state.Floor // the result of HistoryFloor.raise
	kept     state.History
	bounds   claims.Bounds
	accounts accounts // of kept
	reach    pinReach // likewise
	picker   filePicker
	disk     diskSpace // this node's
	pressure pressure
	short    bool // see mustYield

	asked    bool             // by a caller of Compact
	wants    []want           // of all reasons but erasure
	outcomes map[reason]error // of the reasons that have made an attempt
	wait     time.Duration    // until the next pass
	stopped  bool             // no further compaction may begin

	replaced    int   // groups
	awaitsSends bool  // unsent deliveries count for some file
	weighed     int64 // bytes read by weighPins
	lastWeighed *logFile
	weighedMore bool // it has found a file that is not dead after all
	yielded     bool // history or pins were given up at its end
}

// beginPass lists the files. The caller must hold r.passing.
func (r *Compactor) beginPass() *pass {
	s := r.store
	p := &pass{Compactor: r, wait: never, outcomes: map[reason]error{toCompact: nil}}
	p.unlogged, _ = s.Floor.raise()
	p.files, p.kept, p.disk, p.pressure, p.short = logFiles(s.Log), s.Floor.protected(p.unlogged), s.Disk.own(), s.Disk.pressure(), s.Floor.mustYield()
	r.maxLive.Store(p.pressure.maxLive())
	p.bounds = claims.BoundsOf(s.Floor.allClaims(&p.kept))
	for i := range p.files {
		p.files[i].kept = !p.bounds.MayCompact(p.files[i].records())
	}
	p.accounts = r.accountsOf(&p.kept.Pins, s.Floor.knownAccounts())
	p.reach = reachOf(&p.kept.Pins, p.accounts)
	p.picker = filePicker{
		below: p.bounds.CompactBelow, snapshot: s.Log.SnapshotLSN(), target: s.cfg.SegmentSize, maxInput: segmentsPerGroup * s.cfg.SegmentSize,
	}
	if p.pressure.urgent() && s.Index.Mark()+1 < p.kept.Floor { // only a checkpoint frees the files in between for compaction
		s.CheckpointWanted.Store(true)
	}
	if s.cfg.Offline { // small steps would only be merged again
		p.picker.maxInput = 0
	}
	return p
}

func (p *pass) lookAgain(wait time.Duration) { p.wait = min(p.wait, wait) }

// postpone states a want for a file that is not ready, unless it never will be.
func (p *pass) postpone(f *logFile, why reason, until delay, poll time.Duration) {
	if poll != never {
		p.wants = append(p.wants, want{fileGroup: fileGroup{f.first, f.last, f.size}, reason: why, delay: until, poll: poll})
	}
}

// wantCompacted states the want to replace some neighbouring files by their needed records.
func (p *pass) wantCompacted(why reason, files []logFile, poll time.Duration) {
	w := want{fileGroup: fileGroup{from: files[0].first, to: files[len(files)-1].last}, reason: why, poll: poll}
	for _, f := range files {
		w.size, w.gain = w.size+f.size, w.gain+f.size-f.needed
		if why == toCompress {
			w.retry, w.gain = p.retries[retryKey{why, 0}], w.gain+max(f.needed-f.notes.compressed, 0)
		}
	}
	w.run = func(ctx context.Context) error {
		if err := p.replace(ctx, w.fileGroup); why == toCompress || !isOutdatedGroup(err) {
			return err
		}
		return nil
	}
	p.wants = append(p.wants, w)
}

// compactDead compacts the files that are dead enough for the pressure on the disk.
func (p *pass) compactDead(ctx context.Context) {
	pressed := p.short || p.pressure.urgent()
	if len(p.files) == 0 || p.files[0].last >= p.picker.below && !pressed { // a closed log has no files
		return
	}
	if p.outcomes[toCompact] = p.survey(ctx); p.outcomes[toCompact] != nil {
		return
	}
	wait, err := p.measureDoubtful(ctx)
	tried := int64(0)
	for _, maxLive := range p.percentages() {
		if err == nil && p.replaced == 0 && !p.stopped {
			err, tried = p.compactUpTo(ctx, maxLive), maxLive
		}
	}
	costs := p.pinShares()
	p.store.Floor.noteSurvey(&pinCosts{costs, p.accounts})
	if cfg := &p.store.cfg; cfg.DecidesFloor {
		wait = min(wait, untilAging(&p.kept.Pins, cfg.UndoTime, costs, cfg.SegmentSize/2))
	}
	if p.short && (p.replaced == 0 || tried > maxLiveBesidePromises) && ctx.Err() == nil {
		p.yielded = p.yieldIfShort()
	}
	p.store.Disk.noteCompaction(p.replaced == 0 && !p.yielded && platform.IsDiskFull(p.outcomes[toCompact]))
	switch {
	case p.replaced > 0 || p.weighedMore || p.yielded: // small results may merge, and the pressure has changed
		wait = 0
	case p.awaitsSends:
		wait = min(wait, sendTime)
	}
	for _, f := range p.candidates() {
		if !f.kept && !f.quiet && f.isHalfDead() {
			p.postpone(&f, toCompact, "consumers may be about to empty it", watchTime)
		}
	}
	p.lookAgain(wait)
	p.outcomes[toCompact] = errors.Join(p.outcomes[toCompact], err)
}

// percentages returns the shares of live bytes up to which the pass compacts, in ascending order. If promises can yield, it also has
// publishers slowed down in time for that.
func (p *pass) percentages() []int64 {
	s, all := p.store, p.pressure
	if p.short && all.maxLive() < maxLiveBesidePromises { // for another node, so the files are only weighed
		return append(slices.Clone(all), maxLiveBesidePromises)
	}
	if !all.urgent() || s.cfg.Offline || p.yieldable() < s.cfg.SegmentSize {
		return all
	}
	p.freeing.expect(s.cfg.Now())
	if p.disk.room < p.disk.headroom()/2 {
		return all
	}
	return slices.DeleteFunc(slices.Clone(all), func(percent int64) bool { return percent > maxLiveBesidePromises })
}

// survey estimates how much of each file is needed. It reads nothing from the disk.
func (p *pass) survey(ctx context.Context) error {
	s := p.store
	if p.files[len(p.files)-1].first != p.picker.snapshot {
		// The newest file may begin with a topology snapshot that is not synced yet. Once it is, older topology can go.
		if err := s.cfg.Term.AwaitSafeAndSynced(ctx, s.Log.Last()); err != nil {
			return err
		}
		p.picker.snapshot = s.Log.SnapshotLSN()
	}
	p.picker.unneeded = min(p.estimate(), p.bounds.FirstWhole)
	p.picker.from = min(p.picker.unneeded, p.bounds.RetireBelow)
	return nil
}

// estimate gives each file its estimates and notes, and marks the quiet ones. It returns the lowest live record.
func (p *pass) estimate() segment.LSN {
	lowest := p.estimateNeeded()
	p.watch.look(p.files, time.Now())
	return lowest
}

// candidates returns the files that the next checkpoint will not retire, and that lie below the history.
func (p *pass) candidates() []logFile { return p.picker.candidates(p.files) }

// waitsForBackup reports whether rewriting a file would only take the last of the disk's room, because a backup keeps the original.
func (p *pass) waitsForBackup(f logFile) bool { return p.pressure.urgent() && wal.IsShared(f.path) }

// compactUpTo compacts the files of which at most a percentage is live. Each group frees its space before the next is measured. It
// returns only an error that the next group would meet too.
func (p *pass) compactUpTo(ctx context.Context, maxLive int64) error {
	p.picker.setMaxLive(maxLive)
	groups := p.picker.pick(p.files)
	if err := p.weighPins(ctx, groups); err != nil {
		return err
	}
	costly := maxLive > maxLivePercent && maxLive < anyPercent
	if costly { // the oldest files are the next to expire by themselves
		slices.Reverse(groups)
	}
	for _, estimated := range groups {
		// Cheaper files may turn up meanwhile. The next survey takes longer in a larger log, so its passes do more.
		if ctx.Err() != nil || p.stopped || costly && (p.replaced > len(p.files)/256 || p.store.Disk.pressure().maxLive() < maxLive) {
			break
		}
		files := within(p.files, estimated.from, estimated.to)
		for i := range files {
			files[i].kept = files[i].kept || p.waitsForBackup(files[i])
		}
		if _, err := p.measure(files); err != nil {
			return err
		}
		for _, v := range p.picker.pick(files) {
			p.wantCompacted(toCompact, within(files, v.from, v.to), never)
		}
		p.drain(ctx, toCompact)
	}
	return nil
}
