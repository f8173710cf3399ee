package shipper

import (
	"cmp"
	"log/slog"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/segment"
)

// task is a part of the work that fails and is retried on its own.
type task int

const (
	logTask task = iota
	baseTask
	tasks
)

// The pauses between the attempts at a task.
const firstPause = 500 * time.Millisecond

var longestPause = [tasks]time.Duration{logTask: 10 * time.Second, baseTask: time.Minute}

// position is what the bucket is known to have.
type position struct {
	line                 string
	uploaded             segment.LSN // the next chunk begins after this record
	newest, oldestUnsent time.Time
	gapEnd               segment.LSN // the last record that the chunks skip; 0 if there is none
	baseLast             segment.LSN // of the newest base; 0 if there is none
	baseCreated          time.Time
	problems             [tasks]string
	stopped              bool
}

// restorable reports whether the chunks lead from a base to the last uploaded record.
func (p position) restorable() bool { return p.baseLast >= max(p.gapEnd, 1) }

func (p position) problem() string { return cmp.Or(p.problems[:]...) }

func (p position) status(target string) api.BackupStatus {
	return api.BackupStatus{
		Target: target, Line: p.line, NewestRecord: p.newest.UTC(), OldestUnsent: p.oldestUnsent.UTC(), NewestBase: p.baseCreated.UTC(),
		Gap: p.gapEnd > p.baseLast, Problem: p.problem(), Stopped: p.stopped,
	}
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
		*at = position{line: line, oldestUnsent: cmp.Or(at.oldestUnsent, time.Now()), problems: [tasks]string{logTask: at.problems[logTask]}}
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

func (p *progress) stop(err error) {
	p.update(func(at *position) { at.problems[logTask], at.stopped = err.Error(), true })
	p.logger.Error("continuous backup has stopped", "error", err)
}
