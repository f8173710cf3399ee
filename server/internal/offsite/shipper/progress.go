package shipper

import (
	"cmp"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/bucket"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/offsite"
	"github.com/millrace-mq/millrace/server/internal/offsite/ownership"
)

// task is a part of the work that fails and is retried on its own.
type task int

const (
	logTask task = iota
	baseTask
	checkTask
	erasureTask
	fragmentTask // the check of the cold parts
	tasks
)

// The pauses between the attempts at a task.
const firstPause = 500 * time.Millisecond

var longestPause = [tasks]time.Duration{logTask: 10 * time.Second, baseTask: time.Minute, erasureTask: 10 * time.Second}

// position is what the bucket is known to have.
type position struct {
	line                 string
	uploaded             segment.LSN // the next chunk begins after this record
	newest, oldestUnsent time.Time
	gapEnd               segment.LSN       // the last record that the chain does not cover; 0 if there is none
	base                 offsite.Inventory // the newest
	chain                offsite.Chain     // leads from the base, or from gapEnd, to uploaded; its elements never change

	lease *ownership.Lease // nil until the target is identified
	news  ownership.News   // as of the last check
	rival string           // see [ownership.Lease.Rival]
	// erased has the unfinished erasures that have been begun, each with what is in its way, or nil. It is immutable.
	erased map[segment.LSN]error

	checked time.Time // when the bucket last matched the fields above; zero while the line is not open
	slow    bool      // a caller of Check has given up waiting
	lost    time.Time // when the bucket was last found to have lost objects
	loss    string    // what it has lost, until that is repaired

	problems [tasks]error
	stopped  bool // for good
}

// restorable reports whether the chunks lead from a base to the last uploaded record.
func (p position) restorable() bool { return p.base.Last >= max(p.gapEnd, 1) }

func (p position) problem() error {
	for _, err := range p.problems {
		if err != nil {
			return err
		}
	}
	return nil
}

func (p position) status(target string) api.BackupStatus {
	s := api.BackupStatus{
		Target: target, Line: p.line, NewestRecord: p.newest.UTC(), OldestUnsent: p.oldestUnsent.UTC(), NewestBase: p.base.Created.UTC(),
		Checked: p.checked.UTC(), Lost: p.lost.UTC(), Unverified: p.slow || p.checked.IsZero(),
		Gap: p.base.Last > 0 && !p.restorable(), Problem: p.loss, Stopped: p.stopped, Rival: p.rival,
	}
	if err := p.problem(); err != nil {
		s.Problem, s.Stopped = err.Error(), s.Stopped || isDisowned(err)
	}
	s.Unreadable = p.problems[fragmentTask] != nil || errors.Is(errors.Join(p.problems[:]...), bucket.ErrArchived)
	if all := p.news.Erasures; len(all) > 0 {
		s.ErasedBy, s.ErasedAt = all[len(all)-1].By, all[len(all)-1].At
	}
	return s
}

// progress shares a position between goroutines, and logs its problems.
type progress struct {
	logger *slog.Logger
	mu     sync.Mutex
	at     position
}

func (p *progress) get() position {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.at
}

func (p *progress) update(change func(*position)) (before, after position) {
	p.mu.Lock()
	defer p.mu.Unlock()
	before = p.at
	change(&p.at)
	return before, p.at
}

// reset forgets the position. Until the bucket answers, it lacks at least the record with which the term began.
func (p *progress) reset(line string) {
	p.update(func(at *position) {
		*at = position{
			line: line, oldestUnsent: cmp.Or(at.oldestUnsent, time.Now()), lost: at.lost, loss: at.loss,
			problems: [tasks]error{logTask: at.problems[logTask]},
		}
	})
}

// report notes the result of an attempt, and whether the previous one had succeeded. It logs the first failure of a series, and the recovery.
func (p *progress) report(t task, err error) (wasSound bool) {
	before, after := p.update(func(at *position) { at.problems[t] = err })
	switch {
	case before.problem() == nil && err != nil:
		p.logger.Error("continuous backup failed; it will be retried. Until then the log keeps more history", "error", err)
	case before.problem() != nil && after.problem() == nil:
		p.logger.Info("continuous backup has resumed")
	}
	return before.problems[t] == nil
}

// noteGap notes that the bucket will never get some records up to last.
func (p *progress) noteGap(last segment.LSN) {
	before, after := p.update(func(at *position) { at.gapEnd = max(at.gapEnd, last) })
	if before.restorable() && !after.restorable() {
		p.logger.Warn("continuous backup has a gap; later times cannot be restored until a new base is uploaded")
	}
}

// noteLoss notes that the bucket has lost objects, unless cause is nil. It logs the first loss since the last repair.
func (p *progress) noteLoss(cause error) {
	if cause == nil {
		return
	}
	before, _ := p.update(func(at *position) { at.lost, at.loss = time.Now(), cmp.Or(at.loss, cause.Error()) })
	if before.loss == "" {
		p.logger.Error("continuous backup is incomplete, and will be repaired; earlier times may be lost. Check the target", "error", cause)
	}
}

// noteRepair ends a loss if the newest records can be restored again.
func (p *progress) noteRepair() {
	before, after := p.update(func(at *position) {
		if at.restorable() {
			at.loss = ""
		}
	})
	if before.loss != after.loss {
		p.logger.Info("continuous backup is repaired")
	}
}

func (p *progress) stop(err error) {
	p.update(func(at *position) { at.problems[logTask], at.stopped = err, true })
	p.logger.Error("continuous backup has stopped", "error", err)
}
