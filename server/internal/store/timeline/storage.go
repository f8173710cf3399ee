package timeline

import (
	"cmp"
	"errors"
	"slices"

	"github.com/millrace-mq/millrace/index"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// See "Size" in the package comment.
const (
	diskBudget      = 128 << 20 // bytes of all histories
	minShare        = 256       // bytes of one history, however many there are
	hostShare       = 24 << 10  // bytes for a virtual host: enough for a full week
	maxRecentBytes  = 512
	storedAtOnce    = 2000     // histories in one checkpoint
	maxPendingBytes = 16 << 20 // beyond that no history gets another span until a checkpoint has stored some
	busyMessages    = 50       // a span with fewer belongs to a queue with little traffic
)

// owner is the queue or virtual host that a history belongs to.
type owner struct {
	host bool
	id   uint64
}

func queueOwner(id segment.QueueID) owner { return owner{id: uint64(id)} }
func hostOwner(id uint32) owner           { return owner{host: true, id: uint64(id)} }

// keys returns the keys of the older and the recent spans.
func (o owner) keys() (older, recent index.ObjectKey) {
	if o.host {
		return index.ObjectKey{Kind: 'H', ID: o.id}, index.ObjectKey{Kind: 'h', ID: o.id}
	}
	return index.ObjectKey{Kind: 'Q', ID: o.id}, index.ObjectKey{Kind: 'q', ID: o.id}
}

// storage holds the spans on their way to the index.
type storage struct {
	state   *state.State
	pending map[owner]*pending
	// The keys of pending, the oldest first, and those that were deleted since. Virtual hosts are stored first.
	waiting, waitingHosts []owner
	pendingBytes          int
	leftOver              bool // the current checkpoint has no room for all pending histories
	// unsaved holds the values of the checkpoint that is being written, or of those that failed. They take precedence over the index.
	unsaved map[index.ObjectKey][]byte
}

// pending is the end of a history that no checkpoint has taken yet.
type pending struct {
	encoded []byte
	last    Span // may still grow
}

func (s *storage) add(o owner, span *Span) {
	p := s.pending[o]
	if p == nil {
		if s.pending == nil {
			s.pending = make(map[owner]*pending)
		}
		s.pending[o] = &pending{last: *span}
		if o.host {
			s.waitingHosts = append(s.waitingHosts, o)
		} else {
			s.waiting = append(s.waiting, o)
		}
		return
	}
	quiet := !o.host && span.Events[Entered]+span.Events.Consumed() < busyMessages && !span.Events.hasMark()
	crowded := quiet && len(s.pending) > storedAtOnce && span.To-p.last.From <= hour
	if p.last.From/Interval == span.From/Interval || crowded || s.pendingBytes > maxPendingBytes {
		p.last.extend(span)
		return
	}
	before := len(p.encoded)
	p.encoded, p.last = p.last.appendTo(p.encoded), *span
	s.pendingBytes += len(p.encoded) - before
}

// value returns a stored value. A damaged one counts as empty, so that the history goes on.
func (s *storage) value(key index.ObjectKey) ([]byte, error) {
	if value, ok := s.unsaved[key]; ok {
		return value, nil
	}
	value, err := s.state.Index.Samples(key)
	if errors.Is(err, index.ErrCorrupt) {
		return nil, nil
	}
	return value, err
}

// spans returns the spans of a history from a time on, and the one before them.
func (s *storage) spans(o owner, from int64) (spans []Span, err error) {
	older, recent := o.keys()
	for _, key := range []index.ObjectKey{older, recent} {
		value, err := s.value(key)
		if err != nil {
			return nil, err
		}
		spans = decodeSpans(spans, value, from)
	}
	if p := s.pending[o]; p != nil {
		spans = append(decodeSpans(spans, p.encoded, from), p.last)
	}
	return spans, nil
}

// Checkpoint takes a sample and adds new spans to a checkpoint: as many as time allows if it is the last before a stop. It removes the histories of
// the dropped queues and of deleted virtual hosts. The caller must call Committed if the checkpoint is stored.
func (r *Recorder) Checkpoint(ck *index.Checkpoint, dropped []segment.QueueID, last bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	hosts := r.cfg.State.Hosts()
	if r.cfg.State.Follows() {
		r.endStepLocked()
	} else {
		r.sampleLocked(hosts)
	}
	now, queues := r.cfg.Now(), int64(0)
	byID := make(map[uint32]*state.Host, len(hosts))
	for _, h := range hosts {
		byID[h.ID] = h
		queues += h.QueueCount.Load()
	}
	failed := r.unsaved != nil
	if !failed {
		r.unsaved = make(map[index.ObjectKey][]byte)
	}
	for _, id := range dropped {
		r.remove(queueOwner(id))
	}
	for h := range r.hosts {
		if byID[h.ID] != h {
			delete(r.hosts, h)
		}
		if byID[h.ID] == nil {
			r.remove(hostOwner(h.ID))
		}
	}
	share := max(diskBudget/(int(queues)+len(hosts)+1), minShare)
	if r.leftOver = failed; last {
		r.storeBeforeStopLocked(now, share)
	} else if !failed { // otherwise the whole timeline would end up in memory
		r.store(storedAtOnce, now, share)
	}
	for key, value := range r.unsaved {
		ck.PutSamples(key, value)
	}
}

// stopTimeout is how long a stop waits for histories to be stored, in ms. Service managers kill a process that takes too long.
const stopTimeout = 3 * second

// storeBeforeStopLocked stores as many histories as time allows. It reads them in the order of their keys, which suits the index's cache.
func (r *Recorder) storeBeforeStopLocked(now int64, share int) {
	slices.SortFunc(r.waiting, func(a, b owner) int { return cmp.Compare(a.id, b.id) })
	for rounds := len(r.pending)/storedAtOnce + 1; rounds > 0 && r.cfg.Now()-now < stopTimeout; rounds-- {
		r.store(storedAtOnce, now, share)
	}
}

// Committed reports that the last checkpoint is stored.
func (r *Recorder) Committed() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.unsaved = nil
	r.backlog.Store(r.leftOver)
}

// Backlog reports whether the last checkpoint left histories for the next one. No replay would restore their spans after a crash.
func (r *Recorder) Backlog() bool { return r.backlog.Load() }

func (s *storage) remove(o owner) {
	older, recent := o.keys()
	s.unsaved[older], s.unsaved[recent] = nil, nil
	s.forgetPending(o)
}

func (s *storage) forgetPending(o owner) {
	if p := s.pending[o]; p != nil {
		s.pendingBytes -= len(p.encoded)
		delete(s.pending, o)
	}
}

// store moves the pending spans of up to n histories to unsaved. share is the size in bytes that one history may have.
func (s *storage) store(n int, now int64, share int) {
	s.waiting, s.waitingHosts = slices.Insert(s.waiting, 0, s.waitingHosts...), nil
	for ; len(s.waiting) > 0 && n > 0; s.waiting = s.waiting[1:] {
		o := s.waiting[0]
		if p := s.pending[o]; p != nil {
			if s.storeOne(o, p, now, share) != nil {
				return // the disk cannot be read now; the next checkpoint tries again
			}
			s.forgetPending(o)
			n--
		}
	}
	if s.leftOver = len(s.pending) > 0; !s.leftOver {
		s.pending, s.waiting = nil, nil // a map never shrinks
	}
}

func (s *storage) storeOne(o owner, p *pending, now int64, share int) error {
	older, recent := o.keys()
	value, err := s.value(recent)
	if err != nil {
		return err
	}
	if o.host {
		share = max(share, hostShare)
	}
	recentShare := min(maxRecentBytes, share/2)
	if value = p.last.appendTo(slices.Concat(value, p.encoded)); len(value) <= recentShare {
		s.unsaved[recent] = value
		return nil
	}
	spans, err := s.spans(o, 0)
	if err != nil {
		return err
	}
	s.unsaved[older], s.unsaved[recent] = thin(order(spans), now, share-recentShare), nil
	return nil
}
