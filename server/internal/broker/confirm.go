package broker

import (
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/segment"
)

// confirmer tells clients that the log has been synced. A client is listed while it has publishes that
// wait; the log's syncer walks the list after each sync.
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
	told    []Sender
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
		c.listed = false
	}
	f.mu.Unlock()
	start := time.Now()
	for _, c := range f.walked {
		told, waits := c.queueConfirms(lsn, true)
		if told && c.sender != nil {
			f.told = append(f.told, c.sender)
		}
		if waits {
			f.list(c)
		}
	}
	f.send(f.told)
	clear(f.walked)
	clear(f.told)
	f.told = f.told[:0]
	f.took.Add(int64(time.Since(start)))
}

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
	if !c.listed {
		c.listed = true
		f.mu.waiters = append(f.mu.waiters, c)
	}
}

// registerConfirms notes what each channel's publishes of this batch wait for; first is the batch's
// first LSN. Those that wait for nothing, or for what is synced already, are confirmed at once.
func (c *Connection) registerConfirms(first segment.LSN) {
	if len(c.confirming) == 0 {
		return
	}
	c.confirms.Lock()
	for _, s := range c.confirming {
		if s.dropped {
			s.touched, s.awaits, s.singly = false, 0, nil
			continue
		}
		wait := func(awaits int) segment.LSN {
			if awaits == 0 {
				return 0
			}
			return first + segment.LSN(awaits-1)
		}
		for i := range s.singly {
			one := &s.singly[i]
			s.confirms.open = append(s.confirms.open,
				pendingConfirm{seq: one.seq - 1, lsn: wait(one.awaits)}, pendingConfirm{seq: one.seq, single: one})
		}
		s.confirms.open = append(s.confirms.open, pendingConfirm{seq: s.published, lsn: wait(s.awaits)})
		s.touched, s.awaits, s.singly = false, 0, nil
		if !s.confirms.waiting {
			s.confirms.waiting = true
			c.confirms.waiting = append(c.confirms.waiting, s)
		}
	}
	c.confirming = c.confirming[:0]
	c.confirms.Unlock()

	b := c.vhost.broker
	if c.confirmTo(b.term.Safe()) {
		b.confirms.list(c)
		c.confirmTo(b.term.Safe()) // a sync may have ended before the client was listed
	}
}

// AwaitConfirms returns when the sink has been told the outcome of every publish that was flushed.
func (c *Connection) AwaitConfirms() error {
	b := c.vhost.broker
	last := b.log.Last()
	if err := b.term.AwaitSafe(last); err != nil {
		return err
	}
	c.confirmTo(last)
	return nil
}

// awaitWholeBatch has all confirms of the batch wait for its sync, whatever their messages seemed to need when they were staged.
func (c *Connection) awaitWholeBatch() {
	for _, s := range c.confirming {
		s.awaits = c.batch.Count()
		for i := range s.singly {
			s.singly[i].awaits = s.awaits
		}
	}
}

// confirmTo sends the confirms that a log synced up to lsn allows, and reports whether publishes still
// wait. It is safe to call at any time with any watermark that the log has reached.
func (c *Connection) confirmTo(lsn segment.LSN) (waits bool) {
	told, waits := c.queueConfirms(lsn, false)
	if told && c.sender != nil {
		c.sender.SendNow(false)
	}
	return waits
}

// queueConfirms is confirmTo, but leaves the confirms in the sink.
func (c *Connection) queueConfirms(lsn segment.LSN, syncer bool) (told, waits bool) {
	c.confirms.Lock()
	defer c.confirms.Unlock()
	told = c.confirmToLocked(lsn)
	if waits = len(c.confirms.waiting) > 0; told && !waits && syncer {
		c.confirms.answered = c.vhost.broker.clock.time.elapsed()
	}
	return told, waits
}

// confirmToLocked reports whether it had something to tell.
func (c *Connection) confirmToLocked(lsn segment.LSN) (told bool) {
	c.confirms.waiting = slices.DeleteFunc(c.confirms.waiting, func(s *Session) bool {
		f := &s.confirms
		n, upTo := 0, 0
		for ; n < len(f.open) && f.open[n].lsn <= lsn; n++ {
			if one := f.open[n].single; one != nil {
				c.confirm(s, f.open[upTo:n])
				c.confirmAlone(s, one)
				upTo = n + 1
			}
		}
		c.confirm(s, f.open[upTo:n])
		told = told || n > 0
		f.open = slices.Delete(f.open, 0, n)
		f.waiting = len(f.open) > 0
		return !f.waiting
	})
	return told
}

// confirm tells a publisher that what it published up to the last of these is safe.
func (c *Connection) confirm(s *Session, safe []pendingConfirm) {
	f := &s.confirms
	if len(safe) == 0 || f.closed || safe[len(safe)-1].seq == f.last {
		return
	}
	seq := safe[len(safe)-1].seq
	// This is the promise. It stands on the term's Safe: every record of a persistent message among these has been covered by an
	// fdatasync that returned (--sync disk), or has been taken by the kernel (--sync os). Transient messages wait for nothing.
	c.publishing.Load().confirmed.Add(seq - f.last) // first: a client that has the confirm may ask for the count
	c.sink.Confirm(s.Number, seq, seq > f.last+1)
	f.last = seq
}

// confirmAlone tells a publisher of one message: that a queue did not take it, or that it is unroutable.
func (c *Connection) confirmAlone(s *Session, one *singleConfirm) {
	if s.confirms.closed {
		return
	}
	if one.returned != nil {
		c.sink.(Replier).Return(one.returned)
	}
	if one.refused {
		c.sink.Refuse(s.Number, one.seq)
		s.confirms.refused++
	} else {
		c.publishing.Load().confirmed.Add(1)
		c.sink.Confirm(s.Number, one.seq, false)
	}
	s.confirms.last = one.seq
}

// Return has the last publish, which is unroutable, returned: frames are sent right before its confirm (PUB-05), and behind
// those of all that was published before. So a client that counts confirms, or takes the next one for that of the returned
// message, is right.
func (s *Session) Return(frames []byte) {
	s.singly = append(s.singly, singleConfirm{seq: s.published, awaits: s.awaits, returned: frames})
}

// TakeReturns gives what Return was given and is not sent yet, the oldest first, to be sent at once: something else is to
// follow that does not wait for the confirms.
func (c *Connection) TakeReturns() (frames [][]byte) {
	take := func(one *singleConfirm) {
		if one != nil && one.returned != nil {
			frames = append(frames, one.returned)
			one.returned = nil
		}
	}
	c.confirms.Lock()
	defer c.confirms.Unlock()
	for _, s := range c.confirms.waiting {
		for i := range s.confirms.open {
			take(s.confirms.open[i].single)
		}
	}
	for _, s := range c.confirming {
		for i := range s.singly {
			take(&s.singly[i])
		}
	}
	return frames
}
