package deadletter

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// ErrNotEvacuated means that a queue still has messages that its dead-letter exchange should have got.
var ErrNotEvacuated = errors.New("some of its messages cannot be dead-lettered now")

// evacuation is a request to dead-letter all messages of a queue.
type evacuation struct {
	queue.Evacuation
	host *state.Host
	then func(error)

	rest    []queue.Death // taken from the queue, but not in memory at that time
	loading bool          // the loader is reading the first of rest
}

// Evacuate has the worker dead-letter the messages of a queue that is about to be deleted. It does not wait. Afterwards the worker calls
// then, without a lock and before it touches the queue again. A worker that stops first never calls it.
func (w *Worker) Evacuate(h *state.Host, q *queue.Queue, then func(error)) {
	w.requests.Lock()
	w.requests.list = append(w.requests.list, &evacuation{Evacuation: queue.Evacuation{Queue: q}, host: h, then: then})
	w.requests.Unlock()
	w.Wake()
}

// evacuateSome advances each evacuation by one batch. more reports that one can go on at once, waits that one cannot begin.
func (w *Worker) evacuateSome() (more, waits bool) {
	w.requests.Lock()
	w.evacuations, w.requests.list = append(w.evacuations, w.requests.list...), nil
	w.requests.Unlock()
	if len(w.evacuations) == 0 {
		return false, false
	}
	started := map[*queue.Queue]bool{} // a second pass at the same time would copy the same messages
	w.evacuations = slices.DeleteFunc(w.evacuations, func(v *evacuation) bool {
		if !slices.Contains(w.cfg.State.Hosts(), v.host) {
			v.then(nil)
			return true
		}
		if started[v.Queue] {
			return false
		}
		if v.loading || w.cold[v.Queue] != nil { // the loader wakes the worker
			started[v.Queue] = true
			return false
		}
		if !begin(v.host) {
			waits = true
			return false
		}
		over, err := w.evacuate(v)
		v.host.Transfers.RUnlock()
		if over {
			v.then(err)
		} else {
			more, started[v.Queue] = true, true
		}
		return over
	})
	return more, waits
}

// evacuate dead-letters the next messages of an evacuation.
func (w *Worker) evacuate(v *evacuation) (over bool, err error) {
	h := v.host
	if w.held[h] != nil { // some of them may be this queue's
		return false, nil
	}
	h.LockQueues()
	loaded := len(v.rest) > 0
	if loaded {
		w.deaths, v.rest = slices.DeleteFunc(v.rest, hasLeft), nil
	} else {
		w.deaths, over, err = v.Take(w.deaths[:0])
	}
	h.UnlockAndDispatch()
	defer clear(w.deaths)
	now := time.UnixMilli(w.cfg.Now())
	for i := range w.deaths {
		d := &w.deaths[i]
		if err != nil {
			drop(h, d)
			continue
		}
		if inMemory := w.view.InMemory(d.LSN); !inMemory && (i > 0 || !loaded) {
			if err = w.flushEvacuated(h, now); err != nil {
				drop(h, d)
				continue
			}
			v.rest, v.loading = slices.Clone(w.deaths[i:]), true
			w.loader.Load(recordsIn(v.rest, v.Queue), func() { v.loading = false })
			return false, nil
		}
		w.stage(h, d, now)
		if d.Refused() {
			err = ErrNotEvacuated
		}
		if err != nil || i == len(w.deaths)-1 || w.batch.Len() >= batchBytes || w.batch.Wide() {
			err = cmp.Or(w.flushEvacuated(h, now), err)
		}
	}
	return over || err != nil, err
}

// flushEvacuated is flush. After an error the staged messages go back to their queue.
func (w *Worker) flushEvacuated(h *state.Host, now time.Time) error {
	staged := slices.Clone(w.carried)
	err := w.flush(h, now)
	if err != nil {
		markDeaths(h, staged)
	}
	return err
}
