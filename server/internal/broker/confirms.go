package broker

import (
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// confirmer lists the connections with publishes that wait for a sync. The log's syncer walks the list after each sync.
type confirmer struct {
	mu struct {
		sync.Mutex
		waiters []*Connection
	}
	took atomic.Int64 // time spent in synced

	unsent struct {
		sync.Mutex          // a leaf lock
		to         []Sender // oldest first
		workers    int
	}

	// Owned by the caller of synced.
	walked  []*Connection
	senders []Sender
	crowded int // syncs for which short lists go to the workers too
}

const (
	// inlineConfirms is the most connections that the syncer writes to itself, and the fewest that are worth a further goroutine.
	inlineConfirms = 16
	// After a longer list, the syncer writes only lone confirms for crowdedSyncs syncs: many publishers are waiting for it.
	crowdedSyncs = 16
	// maxUnsent is the number of waiting connections from which the syncer helps the workers.
	maxUnsent = 1024
)

// synced confirms what has become safe. On a single node the log's syncer calls it, so the next sync waits for it.
func (f *confirmer) synced(lsn segment.LSN) {
	f.mu.Lock()
	f.walked, f.mu.waiters = f.mu.waiters, f.walked[:0]
	for _, c := range f.walked {
		c.Confirms.listed = false
	}
	f.mu.Unlock()
	start := time.Now()
	for _, c := range f.walked {
		answered, waits := c.Confirms.enqueue(lsn, true)
		if answered && c.sender != nil {
			f.senders = append(f.senders, c.sender)
		}
		if waits {
			f.list(c)
		}
	}
	f.send(f.senders)
	clear(f.walked)
	clear(f.senders)
	f.senders = f.senders[:0]
	f.took.Add(int64(time.Since(start)))
}

func (f *confirmer) timeSpent() time.Duration { return time.Duration(f.took.Load()) }

// send has queued confirms written, by up to one goroutine for every two CPUs. The outboxes have fixed their order, and a connection that
// closes writes its own, so nothing waits for these goroutines.
func (f *confirmer) send(to []Sender) {
	if f.crowded = max(f.crowded-1, 0); len(to) > inlineConfirms {
		f.crowded = crowdedSyncs
	}
	u := &f.unsent
	u.Lock()
	if f.crowded == 0 || len(to) <= 1 || len(u.to) > maxUnsent {
		u.Unlock()
		sendConfirms(to)
		return
	}
	defer u.Unlock()
	u.to = append(u.to, to...)
	for ; u.workers < max(min(len(u.to)/inlineConfirms, runtime.GOMAXPROCS(0)/2), 1); u.workers++ {
		go f.work()
	}
}

// work writes confirms until none are left.
func (f *confirmer) work() {
	var share [inlineConfirms]Sender
	for u, n := &f.unsent, 1; n > 0; sendConfirms(share[:n]) {
		u.Lock()
		n = copy(share[:], u.to)
		if u.to = u.to[n:]; n == 0 {
			u.to = nil
			u.workers--
		}
		u.Unlock()
	}
}

func sendConfirms(to []Sender) {
	for _, s := range to {
		s.SendNow(true)
	}
}

func (f *confirmer) list(c *Connection) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !c.Confirms.listed {
		c.Confirms.listed = true
		f.mu.waiters = append(f.mu.waiters, c)
	}
}

// Confirms sends the confirms of a connection's sessions once their publishes are safe.
type Confirms struct {
	conn   *Connection
	listed bool // in the confirmer's list; guarded by the confirmer

	mu       sync.Mutex    // a leaf
	waiting  []*Session    // sessions with publishes that wait for a sync
	answered time.Duration // time of the latest confirm, since the broker started
}

// stagedConfirms lists the sessions that have numbered publishes since the last flush. The connection's reader owns it.
type stagedConfirms struct{ sessions []*Session }

func (st *stagedConfirms) pending() bool { return len(st.sessions) > 0 }

// drop abandons the staged confirms, and all later ones of their sessions.
func (st *stagedConfirms) drop() {
	for _, s := range st.sessions {
		sc := &s.Confirms
		sc.staged, sc.awaits, sc.singles, sc.dropped = false, 0, nil, true
	}
	clear(st.sessions)
	st.sessions = st.sessions[:0]
}

// register records the LSN that each staged confirm waits for, and sends the confirms that need not wait. first is the batch's first LSN.
func (cf *Confirms) register(first segment.LSN) {
	c := cf.conn
	if len(c.confirming.sessions) == 0 {
		return
	}
	cf.mu.Lock()
	for _, s := range c.confirming.sessions {
		sc := &s.Confirms
		singles, awaits := sc.singles, sc.awaits
		sc.staged, sc.awaits, sc.singles = false, 0, nil
		if sc.dropped {
			continue
		}
		wait := func(awaits int) segment.LSN {
			if awaits == 0 {
				return 0
			}
			return first + segment.LSN(awaits-1)
		}
		for i := range singles {
			one := &singles[i]
			sc.open = append(sc.open, pendingConfirm{seq: one.seq - 1, lsn: wait(one.awaits)}, pendingConfirm{seq: one.seq, single: one})
		}
		sc.open = append(sc.open, pendingConfirm{seq: sc.numbered, lsn: wait(awaits)})
		if !sc.waiting {
			sc.waiting = true
			cf.waiting = append(cf.waiting, s)
		}
	}
	c.confirming.sessions = c.confirming.sessions[:0]
	cf.mu.Unlock()

	b := c.vhost.broker
	if cf.confirmTo(b.term.Safe()) {
		b.confirms.list(c)
		cf.confirmTo(b.term.Safe()) // a sync may have ended before the client was listed
	}
}

// Await returns when the sink has received the outcome of every publish that was flushed.
func (cf *Confirms) Await() error {
	b := cf.conn.vhost.broker
	last := b.log.Last()
	if err := b.term.AwaitSafe(last); err != nil {
		return err
	}
	cf.confirmTo(last)
	return nil
}

// awaitWholeBatch makes all staged confirms wait for the whole batch, even those of transient messages.
func (cf *Confirms) awaitWholeBatch() {
	for _, s := range cf.conn.confirming.sessions {
		s.Confirms.awaits = cf.conn.batch.Count()
		for i := range s.Confirms.singles {
			s.Confirms.singles[i].awaits = s.Confirms.awaits
		}
	}
}

// confirmTo sends the confirms that a log synced up to lsn allows, and reports whether publishes still
// wait. It is safe to call at any time with any watermark that the log has reached.
func (cf *Confirms) confirmTo(lsn segment.LSN) (waits bool) {
	answered, waits := cf.enqueue(lsn, false)
	if answered && cf.conn.sender != nil {
		cf.conn.sender.SendNow(false)
	}
	return waits
}

// enqueue is confirmTo, but leaves the confirms in the sink. answered reports whether any publish has stopped waiting.
func (cf *Confirms) enqueue(lsn segment.LSN, syncer bool) (answered, waits bool) {
	cf.mu.Lock()
	defer cf.mu.Unlock()
	cf.waiting = slices.DeleteFunc(cf.waiting, func(s *Session) bool {
		answered = s.Confirms.answerUpTo(lsn) || answered
		return !s.Confirms.waiting
	})
	if waits = len(cf.waiting) > 0; answered && !waits && syncer {
		cf.answered = cf.conn.vhost.broker.clock.time.elapsed()
	}
	return answered, waits
}

// TakeReturns removes and returns the unsent frames of [SessionConfirms.Return], oldest first. The caller sends them at once, ahead of
// output that does not wait for the confirms.
func (cf *Confirms) TakeReturns() (frames [][]byte) {
	take := func(one *singleConfirm) {
		if one != nil && one.returned != nil {
			frames = append(frames, one.returned)
			one.returned = nil
		}
	}
	cf.mu.Lock()
	defer cf.mu.Unlock()
	for _, s := range cf.waiting {
		for i := range s.Confirms.open {
			take(s.Confirms.open[i].single)
		}
	}
	for _, s := range cf.conn.confirming.sessions {
		for i := range s.Confirms.singles {
			take(&s.Confirms.singles[i])
		}
	}
	return frames
}

// outstanding reports whether flushed publishes still wait for their confirms.
func (cf *Confirms) outstanding() bool { return cf.answeredAt() == 0 }

// answeredAt returns the elapsed time at which the last publish was confirmed, or 0 if some are outstanding.
func (cf *Confirms) answeredAt() time.Duration {
	cf.mu.Lock()
	defer cf.mu.Unlock()
	if len(cf.waiting) > 0 {
		return 0
	}
	return max(cf.answered, 1)
}

// inLockstep reports whether the batch is a single message to be confirmed, with no earlier confirms outstanding.
func (cf *Confirms) inLockstep() bool {
	return cf.conn.batch.Messages() == 1 && len(cf.conn.confirming.sessions) == 1 && !cf.outstanding()
}

// describe adds the confirms of each session to its view, and samples the view's counts.
func (cf *Confirms) describe(sessions []*Session, views []SessionView) {
	now := cf.conn.vhost.broker.Now()
	cf.mu.Lock()
	for i, s := range sessions {
		sc, a := &s.Confirms, &views[i].Activity
		views[i].Confirming = sc.shown.Load()
		if n := len(sc.open); n > 0 {
			views[i].Unconfirmed = int(sc.open[n-1].seq - sc.last)
		}
		a.Now.Confirmed = sc.last - sc.refused
		if sc.samples == nil {
			sc.samples = &queue.Samples[SessionCounts]{}
		}
		a.Before, a.Span = sc.samples.Look(now, a.Now)
	}
	cf.mu.Unlock()
}
