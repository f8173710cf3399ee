package alarm

import (
	"errors"
	"time"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/wal"
)

// Patient is the log for what the broker appends by itself. A full disk is waited for: what is going on may
// stand still, but must not go on without the log knowing.
type Patient struct {
	Log interface {
		AppendIf(batch *segment.Batch, may func() error, applied func(segment.LSN)) error
	}
	Watch *Watch
	Stop  <-chan struct{}
}

// AppendIf is that of Log. It returns wal.ErrFull only when Stop has been closed.
func (p Patient) AppendIf(batch *segment.Batch, may func() error, applied func(segment.LSN)) error {
	const retry = 100 * time.Millisecond
	err := p.Log.AppendIf(batch, may, applied)
	if !errors.Is(err, wal.ErrFull) {
		return err
	}
	defer p.Watch.Full()()
	for {
		select {
		case <-p.Stop:
			return err
		case <-time.After(retry):
		}
		if err = p.Log.AppendIf(batch, may, applied); !errors.Is(err, wal.ErrFull) {
			return err
		}
	}
}

// postponed is work of the broker's own for which the disk had no room.
type postponed struct {
	do   func() // postpones itself again if there is still no room
	done func() // with the alarm
}

// Postpone has work tried again that the log had no room for. The disk alarm lasts until it is done.
func (w *Watch) Postpone(do func()) {
	done := w.Full()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.mu.postponed = append(w.mu.postponed, postponed{do, done})
}

// WorkOff tries once more what was postponed. It comes after each look, and before the log is closed.
func (w *Watch) WorkOff() {
	w.mu.Lock()
	work := w.mu.postponed
	w.mu.postponed = nil
	w.mu.Unlock()
	for _, p := range work {
		p.do()
		p.done()
	}
}
