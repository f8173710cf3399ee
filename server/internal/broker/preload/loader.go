package preload

import (
	"sync"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/wal"
)

// maxReaders bounds the reads that run at once. With several, a job that lacks one record need not wait for the batch of a long replay.
const maxReaders = 4

// Loader runs reads in the order of their requests. Only its owner's goroutine may call its methods. The owner bounds the jobs: it has at
// most one for each consumer or queue.
type Loader struct {
	newView func() *wal.View
	wake    func()
	readers sync.WaitGroup

	mu struct {
		sync.Mutex // a leaf lock
		waiting    []job
		running    int
		done       []job
	}
}

type job struct {
	read func(*wal.View)
	then func()
}

// New returns a loader that calls wake whenever Resume has something to do. wake must not block.
func New(newView func() *wal.View, wake func()) *Loader {
	return &Loader{newView: newView, wake: wake}
}

// Load brings the first of the records into memory, as [wal.View.Preload] does. Afterwards Resume calls then. Load does not wait.
func (l *Loader) Load(records []segment.LSN, then func()) {
	l.Go(func(view *wal.View) { view.Preload(records) }, then)
}

// Go is Load for any read. That should be short, because other jobs may wait for it.
func (l *Loader) Go(read func(*wal.View), then func()) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.mu.waiting = append(l.mu.waiting, job{read, then}); l.mu.running < maxReaders {
		l.mu.running++
		l.readers.Go(l.run)
	}
}

func (l *Loader) run() {
	view := l.newView()
	l.mu.Lock()
	defer l.mu.Unlock()
	for len(l.mu.waiting) > 0 {
		next := l.mu.waiting[0]
		l.mu.waiting[0], l.mu.waiting = job{}, l.mu.waiting[1:]
		l.mu.Unlock()
		next.read(view)
		view.Release()
		l.mu.Lock()
		l.mu.done = append(l.mu.done, next)
		l.wake()
	}
	l.mu.running--
}

// Resume goes on with the jobs whose reads have ended.
func (l *Loader) Resume() {
	l.mu.Lock()
	done := l.mu.done
	l.mu.done = nil
	l.mu.Unlock()
	for _, j := range done {
		j.then()
	}
}

// Close drops the jobs that have not begun, and waits for the others.
func (l *Loader) Close() {
	l.mu.Lock()
	l.mu.waiting = nil
	l.mu.Unlock()
	l.readers.Wait()
}
