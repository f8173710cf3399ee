package shipper

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/offsite"
	"github.com/millrace-mq/millrace/server/internal/offsite/ownership"
)

const (
	// checkInterval is the time between two checks. One takes three requests.
	checkInterval = 10 * time.Second
	// checkTimeout is how long a check may take before the backup counts as failing.
	checkTimeout = time.Minute
	// askTimeout is how long Check waits, and askPause the least time between two checks.
	askTimeout = 2 * time.Second
	askPause   = 100 * time.Millisecond

	// noticeTime is how long another line's erasure is reported.
	noticeTime = 24 * time.Hour
	// rewriteTime is how long that line usually takes to rewrite its fragments.
	rewriteTime = 5 * time.Minute

	// markChunks is the number of chunks after which the mark is replaced. The next leader reads those that the mark lacks.
	markChunks = 16
	// groupMarkInterval is the time between two marks of an idle group that has siblings. By them, a restore tells it from a lagging one.
	groupMarkInterval = 30 * time.Second
)

var (
	errReopen   = errors.New("the line must be opened again")
	errNoAnswer = fmt.Errorf("the target has not answered for %v", checkTimeout)
)

// Check compares the backup with the target if the status would say that it is up to date. If the target is slow, Check returns after
// 2 s, and the status says that the backup is unverified.
func (s *Shipper) Check(ctx context.Context) {
	status := s.Status()
	if !status.UpToDate() {
		return
	}
	done, timeout := make(chan struct{}), time.After(askTimeout)
	for asks := s.asks; ; {
		select {
		case asks <- done:
			asks = nil
			continue
		case <-timeout:
			s.progress.update(func(at *position) { at.slow = true })
		case <-done:
		case <-ctx.Done():
		}
		return
	}
}

func isDisowned(err error) bool {
	return errors.Is(err, ownership.ErrAbsent) || errors.Is(err, ownership.ErrFenced)
}

// reopenAfter starts over if a check has found the bucket changed. It returns err.
func (w *lineWriter) reopenAfter(err error) error {
	disowned := isDisowned(err)
	if !disowned && !errors.Is(err, offsite.ErrLost) && !errors.Is(err, offsite.ErrChanged) {
		return err
	}
	if !w.store.Term().Leased() { // a later leader may have made the change, and the repair is its job
		return context.Canceled
	}
	if errors.Is(err, offsite.ErrLost) {
		w.progress.noteLoss(err)
	}
	if disowned { // the status keeps this problem while the line is opened again
		w.progress.report(logTask, err)
	}
	w.cancel(errReopen)
	w.progress.update(func(at *position) { at.base, at.checked = offsite.Inventory{}, time.Time{} }) // at once, because an upload may hang
	return err
}

// checker watches the bucket while a line is open, and writes its marks. One goroutine owns it.
type checker struct {
	*lineWriter
	listed time.Time   // when all objects were last listed
	seen   segment.LSN // the last record of the chunks that were listed since

	told time.Time // when the newest notice of an erasure was first seen

	marker                 *offsite.Marker
	marked                 time.Time   // when the last mark was written
	markedBase, markedLast segment.LSN // the newest base and the last uploaded record at that time
}

func newChecker(w *lineWriter) *checker { return &checker{lineWriter: w, marker: w.group.NewMarker()} }

func (c *checker) run(ctx context.Context) {
	tick := time.NewTicker(checkInterval)
	defer tick.Stop()
	for {
		var asked []chan struct{}
		select {
		case <-tick.C:
		case done := <-c.asks:
			asked = append(asked, done)
		case <-c.markDue:
			if at := c.progress.get(); at.problems[checkTask] == nil { // otherwise the outage seems to be over
				_ = c.renewMark(ctx) // the next check tries again, and reports a failure
				continue
			}
		case <-c.finishing:
			return
		case <-ctx.Done():
			return
		}
		for waiting := true; waiting; {
			select {
			case done := <-c.asks:
				asked = append(asked, done)
			default:
				waiting = false
			}
		}
		c.checkAndReport(ctx)
		if len(asked) > 0 {
			c.askForShared(ctx)
		}
		for _, done := range asked {
			close(done)
		}
		chans.Sleep(ctx, askPause)
	}
}

func (c *checker) checkAndReport(ctx context.Context) {
	began := time.Now()
	// The check is not cancelled: a large listing may take longer, and a call to a hung file system cannot be interrupted.
	hung := time.AfterFunc(checkTimeout, func() { c.progress.report(checkTask, errNoAnswer) })
	err := c.check(ctx)
	if err == nil {
		err = c.renewMark(ctx)
	}
	hung.Stop()
	if ctx.Err() != nil {
		return
	}
	if errors.Is(err, context.Canceled) { // the term is about to end
		c.progress.update(func(at *position) { at.slow = true })
		return
	}
	c.progress.report(checkTask, err)
	c.progress.update(func(at *position) {
		if at.slow = false; err == nil {
			at.checked = began
		}
	})
}

// check compares the position with the bucket.
func (c *checker) check(ctx context.Context) error {
	if err := c.steady.acquire(ctx); err != nil {
		return err
	}
	defer c.steady.release()
	at := c.progress.get()
	pages := (at.base.Objects() + len(at.chain)) / c.target.pageObjects
	// A backup of n pages is listed whole only in every nth interval, so the requests do not grow with it.
	whole := pages == 0 || time.Since(c.listed) >= time.Duration(pages+1)*checkInterval
	chain := at.chain
	if !whole {
		chain = chain.After(max(c.seen, 1) - 1)
	}
	news, err := c.lease.Check(ctx)
	if err != nil {
		return c.reopenAfter(err)
	}
	c.noteNews(ctx, at.news, news)
	newest, err := c.group.CheckChain(ctx, chain, at.uploaded)
	if err == nil && newest > c.store.Log.Last() {
		err = fmt.Errorf("%w: record %d", offsite.ErrChanged, newest)
	}
	if err == nil && whole && at.restorable() {
		// A gap that this shipper has marked during the listing is no change.
		if err = c.group.CheckBase(ctx, at.base); !c.progress.get().restorable() && errors.Is(err, offsite.ErrChanged) {
			err = nil
		}
	}
	if err != nil {
		return c.reopenAfter(cmp.Or(c.lease.Verify(ctx), err)) // a folder that has just been unmounted has lost nothing
	}
	if c.seen = at.uploaded; whole {
		c.listed = time.Now()
	}
	return nil
}

// noteNews acts on what others have told the line. It deletes their notices once those have been reported for long enough.
func (c *checker) noteNews(ctx context.Context, before, news ownership.News) {
	c.progress.update(func(at *position) { at.news = news })
	if news.Inherited != before.Inherited {
		c.retryErasures()
		chans.Signal(c.cleanDue)
	}
	if c.told.IsZero() || len(news.Erasures) > len(before.Erasures) {
		c.told = time.Now()
	}
	if len(news.Erasures) > 0 && time.Since(c.told) < rewriteTime { // the owner may be erasing what this broker's erasures wait for
		c.retryErasures()
	}
	if c.cfg.Group == 0 && time.Since(c.told) >= noticeTime {
		for _, notice := range news.Erasures {
			_ = c.lease.Dismiss(ctx, notice) // the next check tries again
		}
	}
}

// renewMark replaces the mark if it is outdated. Without a recent mark, a repaired clone of the data folder would take an idle broker's
// line for its own former one, and delete it after the retention period.
func (c *checker) renewMark(ctx context.Context) error {
	now, at := time.Now(), c.progress.get()
	if !at.restorable() || c.superseded() || !c.store.Term().Leased() {
		return nil
	}
	interval := max(c.target.keep/3, time.Minute)
	if c.groups() > 1 {
		interval = groupMarkInterval
	}
	sameBase := c.markedBase == at.base.Last
	if sameBase && now.Sub(c.marked) < interval && len(at.chain.Between(c.markedLast+1, at.uploaded)) < markChunks {
		return nil
	}
	return c.putMark(ctx, now, at)
}

// markEnd covers the chunks since the last mark when the broker stops, so that a restore notices if the very last ones are lost.
func (c *checker) markEnd(ctx context.Context) {
	if at := c.progress.get(); at.restorable() && at.uploaded > c.markedLast && !c.superseded() {
		_ = c.putMark(ctx, slices.MaxFunc([]time.Time{time.Now(), c.marked.Add(time.Second)}, time.Time.Compare), at) // the backup is whole without it
	}
}

func (c *checker) putMark(ctx context.Context, now time.Time, at position) error {
	mark := at.chain.Mark(at.uploaded)
	mark.Groups = c.groups()
	if c.store.Term().Safe() <= at.uploaded {
		mark.Complete = now.UTC()
	}
	written, err := c.marker.Put(ctx, now, mark)
	if written {
		c.marked, c.markedBase, c.markedLast = now, at.base.Last, at.uploaded
	}
	return err
}
