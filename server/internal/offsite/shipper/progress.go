package shipper

import (
	"cmp"
	"log/slog"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/offsite"
)

// task is a part of the work that fails and is retried on its own.
type task int

const (
	logTask task = iota
	baseTask
	checkTask
	erasureTask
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
	erasedTo             segment.LSN       // the unfinished erasures up to this record have their notes

	checked time.Time // when the bucket last matched the fields above; zero while the line is not open
	slow    bool      // a caller of Check has given up waiting
	lost    time.Time // when the bucket was last found to have lost objects
	loss    string    // what it has lost, until that is repaired

	problems [tasks]string
	stopped  bool // for good
	split    bool // the groups' leaders do not share one target
}

// restorable reports whether the chunks lead from a base to the last uploaded record.
func (p position) restorable() bool { return p.base.Last >= max(p.gapEnd, 1) }

func (p position) problem() string { return cmp.Or(p.problems[:]...) }

func (p position) status(target string) api.BackupStatus {
	s := api.BackupStatus{
		Target: target, Line: p.line, NewestRecord: p.newest.UTC(), OldestUnsent: p.oldestUnsent.UTC(), NewestBase: p.base.Created.UTC(),
		Checked: p.checked.UTC(), Lost: p.lost.UTC(), Unverified: p.slow || p.checked.IsZero(),
		Gap: p.base.Last > 0 && !p.restorable(), Problem: cmp.Or(p.problem(), p.loss), Stopped: p.stopped || p.split,
	}
	if p.split {
		s.Problem = p.problems[checkTask]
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
			problems: [tasks]string{logTask: at.problems[logTask]},
		}
	})
}

// report notes the result of an attempt, and whether the previous one had succeeded. It logs the first failure of a series, and the recovery.
func (p *progress) report(t task, err error) (wasSound bool) {
	before, after := p.update(func(at *position) {
		if at.problems[t] = ""; err != nil {
			at.problems[t] = err.Error()
		}
	})
	switch {
	case before.problem() == "" && err != nil:
		p.logger.Error("continuous backup failed; it will be retried. Until then the log keeps more history", "error", err)
	case before.problem() != "" && after.problem() == "":
		p.logger.Info("continuous backup has resumed")
	}
	return before.problems[t] == ""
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
	p.update(func(at *position) { at.problems[logTask], at.stopped = err.Error(), true })
	p.logger.Error("continuous backup has stopped", "error", err)
}
