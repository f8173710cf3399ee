package deadletter

import (
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// All queues share the worker, so it does not wait for the disk: an old backlog that expires would delay every retry and delayed message.
// From the first record that is not in memory on, a queue's deaths are set aside in order, and the queue hands out no more.

// coldDeaths are the deaths of one queue that wait for the loader.
type coldDeaths struct {
	host   *state.Host
	deaths []queue.Death
	loaded bool
}

// isReady reports whether the i-th death can be staged now. Otherwise the death has been set aside, or its message has left the queue.
func (w *Worker) isReady(h *state.Host, i int) bool {
	d := &w.deaths[i]
	if c := w.cold[d.Queue]; c != nil {
		c.deaths = append(c.deaths, *d)
		return false
	}
	first := false // is read in any case, so that work goes on even if the loader could not bring it into memory
	if i < w.resumed {
		h.LockQueues()
		left := hasLeft(*d)
		h.UnlockQuiet()
		if left {
			return false
		}
		first = i == 0 || w.deaths[i-1].Queue != d.Queue
	}
	if w.view.InMemory(d.LSN) || first {
		return true
	}
	h.LockQueues()
	h.Queues.Agenda.PauseDeaths(d.Queue, true)
	h.UnlockQuiet()
	c := &coldDeaths{host: h, deaths: []queue.Death{*d}}
	w.cold[d.Queue] = c
	w.loader.Load(recordsIn(w.deaths[i:], d.Queue), func() { c.loaded = true })
	return false
}

// recordsIn returns the records of one queue's deaths.
func recordsIn(deaths []queue.Death, q *queue.Queue) (records []segment.LSN) {
	for i := range deaths {
		if deaths[i].Queue == q {
			records = append(records, deaths[i].LSN)
		}
	}
	return records
}

// takeLoaded sets deaths to those of a host that the loader is done with, and returns their queues.
func (w *Worker) takeLoaded(h *state.Host) (queues []*queue.Queue) {
	w.deaths = w.deaths[:0]
	for q, c := range w.cold {
		if c.host == h && c.loaded {
			w.deaths, queues = append(w.deaths, c.deaths...), append(queues, q)
			delete(w.cold, q)
		}
	}
	w.resumed = len(w.deaths)
	return queues
}

// hasLoaded reports whether takeLoaded has something to take.
func (w *Worker) hasLoaded(h *state.Host) bool {
	for _, c := range w.cold {
		if c.host == h && c.loaded {
			return true
		}
	}
	return false
}
