package store

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/segment"
)

// reasons has the pauses after a failure, which double from first to most, and the pause after a job has given way. Compaction's are
// short, because it may be the only way to free a full disk. The bound tries again in its next round.
var reasons = [...]struct {
	name, work, meanwhile string
	first, most, gaveWay  time.Duration
}{
	toErase:    {"erasure", "removal of erased bytes", "they stay on this node's disk", erasureRetry, erasureRetryMax, erasureRetry},
	toExpire:   {"max-history-time", "removal of expired messages", "they stay for longer than --max-history-time", 0, 0, 0},
	toCompact:  {"compaction", "compaction of log files", "the log takes more disk space", time.Second, 10 * time.Second, time.Second},
	toCompress: {"compression", "compression of old log files", "the log takes more disk space", time.Minute, coldAge, time.Minute},
	toRegroup:  {"regrouping", "regrouping of a log file", "its backlog drains more slowly", time.Minute, coldAge, watchTime},
}

// giveWayEvery is how often a long job checks whether other work waits for it.
const giveWayEvery = 50 * time.Millisecond

// retryKey names what pauses after a failure: a reason as a whole, except that each file of an erasure has its own pauses.
type retryKey struct {
	reason reason
	record segment.LSN
}

// retry describes a series of attempts that have not succeeded.
type retry struct {
	err       error // of the last one
	notBefore time.Time
	backoff   time.Duration
	failing   bool // one had a fault, which has been logged
}

// note takes the outcome of an attempt. It logs the first of a series of failures, and the recovery.
func (r *Compactor) note(key retryKey, err error) {
	s, rule, last := r.store, &reasons[key.reason], r.retries[key]
	if err == nil {
		delete(r.retries, key)
		if last.failing {
			s.cfg.Logger.Info(rule.work + " has resumed")
		}
		return
	}
	pause := rule.gaveWay
	if !errors.Is(err, context.Canceled) && !isOutdatedGroup(err) && !s.cfg.handingOver() {
		if !last.failing && !isDelay(err) {
			last.failing = true
			s.cfg.Logger.Warn(rule.work+" failed; it will be retried. Until then "+rule.meanwhile, "error", err)
		}
		last.backoff = min(max(2*last.backoff, rule.first), rule.most)
		pause = last.backoff
	}
	if s.Disk.pressure().urgent() {
		pause = min(pause, reasons[toCompact].most)
	}
	last.err, last.notBefore = err, time.Now().Add(pause)
	r.retries[key] = last
}

// limits returns the present limits. The claims are those of the pass's beginning, and replace checks them again.
func (p *pass) limits() *limits {
	s := p.store
	l := &limits{
		now: time.Now(), claims: p.bounds, room: s.Disk.WorkingSpace(), short: p.short || s.Disk.pressure().urgent(), held: s.Log.HoldWanted(),
		batchesFrom: s.Floor.regroupableBelow(), replaysFrom: s.Index.Mark() + 1, uploadsFrom: s.Floor.uploadsFrom(),
	}
	if s.cfg.Offline { // nobody reads batches, and compaction has no publishers to make room for
		l.batchesFrom, l.short = ^segment.LSN(0), false
	}
	return l
}

// drain carries out jobs until the pass has no want of a reason that is ready.
func (p *pass) drain(ctx context.Context, why reason) {
	for ctx.Err() == nil {
		if next, _ := plan(slices.DeleteFunc(slices.Clone(p.wants), func(w want) bool { return w.reason != why }), p.limits()); next == nil {
			return
		}
		p.step(ctx)
	}
}

// step carries out the next job among the wants of the pass and of the erasures, and returns 0. Without one, it returns when to ask again.
func (p *pass) step(ctx context.Context) time.Duration {
	erasures := p.store.Erasures
	wants := slices.Concat(erasures.wants(ctx), p.wants)
	l := p.limits()
	erasures.report(l)
	p.show(wants, l)
	next, wake := plan(wants, l)
	if next == nil {
		return wake
	}
	job := *next
	err := p.execute(ctx, &job, slices.DeleteFunc(wants, func(w want) bool {
		return w.reason != toErase || w.retry.failing || w.retry.backoff == erasureRetryMax || job.covers(&w)
	}))
	p.wants = slices.DeleteFunc(p.wants, func(w want) bool { return w.overlaps(&job) && (err == nil || w.reason == job.reason) })
	if job.reason == toErase {
		p.note(retryKey{toErase, job.from}, err)
	} else {
		p.outcomes[job.reason] = errors.Join(p.outcomes[job.reason], err)
	}
	if errors.Is(err, errJournalBlocked) || job.reason == toCompact && errors.Is(err, context.Canceled) {
		p.stopped, p.wants = true, nil
	}
	return 0
}

// execute runs a job, and cancels it if it should give way. erasures has the wants that may become ready meanwhile.
func (p *pass) execute(ctx context.Context, job *want, erasures []want) error {
	s, written := p.store, p.store.Log.Written()
	if job.reason == toErase {
		return job.run(ctx)
	}
	// A compaction does not give way twice in a row, or a series of erasures would let the log grow.
	insists := job.reason == toExpire || job.reason == toCompact && (p.asked || errors.Is(p.retries[retryKey{toCompact, 0}].err, context.Canceled))
	givesWay := func(l *limits) bool {
		waiting, _ := plan(erasures, l)
		erasing, wanted := waiting != nil || s.Erasures.begun.Load(), s.historyWanted.Load() > 0 // logging an erasure needs KeepHistory
		switch {
		case job.reason == toRegroup:
			return erasing || l.short || l.held || !job.fresh && s.overtakes(written)
		case job.reason == toCompress && (l.held || wanted):
			return true
		}
		return (erasing || wanted) && (l.held || !insists && !l.short) // nobody may wait for a job that waits for a backup
	}
	ctx, cancel := context.WithCancel(ctx)
	var watcher sync.WaitGroup
	defer watcher.Wait()
	defer cancel()
	watcher.Go(func() {
		for chans.Sleep(ctx, giveWayEvery) {
			if givesWay(p.limits()) {
				cancel()
			}
		}
	})
	return job.run(ctx)
}

// show notes for [Store.DiskUse] what the wanted files wait for. A pass for erasures alone keeps what the last survey has found.
func (p *pass) show(wants []want, l *limits) {
	var all []Rewrite
	for i := range wants {
		w := &wants[i]
		shown := Rewrite{Range: segment.Range{From: w.from, To: w.to}, Reason: reasons[w.reason].name}
		if _, obstacle := l.obstacle(w); obstacle != nil {
			shown.Delay = obstacle.Error()
		}
		all = append(all, shown)
	}
	if p.files != nil {
		p.surveyed = all[len(all)-len(p.wants):]
	} else {
		all = append(all, p.surveyed...)
	}
	p.rewrites.Store(&all)
}
