package timeline

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// Config connects a recorder to a broker or a follower.
type Config struct {
	State *state.State
	Now   func() int64 // ms since 1970
	// Publishes returns what clients have published in a virtual host since the start: the events from Published to Dropped. It is nil on
	// a follower.
	Publishes func(*state.Host) Events
}

// Recorder samples queues and keeps their histories. It is safe for concurrent use once the recovery has ended.
type Recorder struct {
	cfg Config

	step    step        // of a recovery or a follower
	backlog atomic.Bool // see Backlog

	mu    sync.Mutex            // guards the rest
	hosts map[*state.Host]*host // not by id, because a host that an undo brings back starts empty
	storage
}

// host is what the recorder knows of a virtual host as of its last sample.
type host struct {
	sampled   int64 // ms
	depth     Depth
	publishes Events
	lately    []Span   // the last two intervals at least
	outline   *outline // nil until it is needed
}

// New returns a recorder for a state that has not been recovered yet.
func New(cfg Config) *Recorder {
	return &Recorder{cfg: cfg, hosts: make(map[*state.Host]*host), storage: storage{state: cfg.State}}
}

// Run takes samples while queues change, until stop is closed. It has no timer while they are idle. A follower does not need it.
func (r *Recorder) Run(stop <-chan struct{}) {
	for {
		select {
		case <-stop:
			return
		case <-r.cfg.State.Activity():
		}
		select {
		case <-stop:
			return
		case <-time.After(time.Duration(Interval-r.cfg.Now()%Interval) * time.Millisecond):
		}
		r.mu.Lock()
		r.sampleLocked(r.cfg.State.Hosts())
		r.mu.Unlock()
	}
}

// sampleLocked takes a sample of virtual hosts, and returns its time.
func (r *Recorder) sampleLocked(hosts []*state.Host) int64 {
	now := r.cfg.Now()
	for _, h := range hosts {
		from := max(r.hostLocked(h).sampled, now-Interval)
		r.sampleHostLocked(h, min(from, now), now, false)
	}
	return now
}

func (r *Recorder) hostLocked(h *state.Host) *host {
	known := r.hosts[h]
	if known == nil {
		known = &host{}
		r.hosts[h] = known
	}
	return known
}

// closedAtOnce is how many changes are closed without releasing the state lock.
const closedAtOnce = 256

// sampleHostLocked adds a span to each queue that has changed, and their sum to the virtual host. replayed says that records made the
// changes, not clients.
func (r *Recorder) sampleHostLocked(h *state.Host, from, to int64, replayed bool) {
	known := r.hostLocked(h)
	sum := Span{From: to, To: to, Before: known.depth, After: known.depth}
	for _, c := range closeChanges(h, to, replayed) {
		s := spanOf(c, from, to)
		if s.empty() {
			continue
		}
		sum.From, sum.After = min(sum.From, s.From), sum.After.plus(s.After.minus(s.Before))
		sum.Events.Add(&s.Events)
		if replayed {
			s.noteReplayed()
		}
		if c.ID != 0 {
			r.add(queueOwner(c.ID), &s)
		}
	}
	if sum.empty() {
		sum.From = from // for unroutable messages
	}
	if replayed {
		sum.Events[Published] = sum.Events[Entered]
		sum.noteReplayed()
	} else {
		publishes := r.cfg.Publishes(h)
		sum.Events.Add(&publishes)
		sum.Events.Sub(&known.publishes)
		known.publishes = publishes
	}
	if known.sampled, known.depth = to, sum.After; sum.empty() {
		return
	}
	r.add(hostOwner(h.ID), &sum)
	if sum.Events[Starts] > 0 || known.outline != nil && known.outline.begin == 0 {
		known.outline = nil
	}
	if !replayed {
		known.remember(&sum)
	}
}

func closeChanges(h *state.Host, now int64, replayed bool) []*queue.Change {
	h.LockQueues()
	defer h.UnlockQuiet()
	changes := h.Queues.Agenda.TakeChanges()
	for i, c := range changes {
		if i%closedAtOnce == closedAtOnce-1 {
			h.UnlockQuiet()
			h.LockQueues()
		}
		if replayed {
			c.CloseReplayed()
		} else {
			c.Close(now)
		}
	}
	return changes
}

// remember keeps a span for [Recorder.Lately].
func (h *host) remember(s *Span) {
	h.lately = slices.DeleteFunc(h.lately, func(old Span) bool { return old.To <= s.To-2*Interval })
	if last := len(h.lately) - 1; last >= 0 && h.lately[last].From/second == s.From/second {
		h.lately[last].extend(s)
	} else {
		h.lately = append(h.lately, *s)
	}
}
