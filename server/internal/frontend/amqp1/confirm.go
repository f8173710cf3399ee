package amqp1

import (
	"slices"
	"sync"

	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
)

// confirms turns the broker's confirms of a session into dispositions.
type confirms struct {
	staged []run  // until the next flush
	newest uint32 // the highest delivery id among all runs so far

	mu struct {
		sync.Mutex
		waiting []run
		replies []heldReply
	}
}

// run is publishes that share a disposition: their delivery ids and their numbers in the broker both follow on each other.
type run struct {
	publisher *publisher
	seq       uint64 // of the first
	id        uint32 // of the first
	n         uint32
	outcome   outcome
	second    bool
}

// stageConfirm notes the outcome of the message that was just published. The client is told when the broker confirms it.
func (s *session) stageConfirm(l *link, result outcome) {
	f, d := &s.confirms, &l.publisher.delivery
	if int32(d.id-f.newest) > 0 || s.Confirms.Numbered() == 1 {
		f.newest = d.id
	}
	if len(f.staged) == 0 {
		s.conn.confirming = append(s.conn.confirming, s)
	} else if r := &f.staged[len(f.staged)-1]; r.publisher == l.publisher && r.id+r.n == d.id && r.outcome == result && r.second == d.second {
		r.n++
		return
	}
	f.staged = append(f.staged, run{l.publisher, s.Confirms.Numbered(), d.id, 1, result, d.second})
}

// awaitStaged hands the staged runs over to Confirm. It must precede the flush of their messages.
func (s *session) awaitStaged() {
	f := &s.confirms
	for _, r := range f.staged {
		r.publisher.unconfirmed.Add(int32(r.n))
	}
	f.mu.Lock()
	f.mu.waiting = append(f.mu.waiting, f.staged...)
	f.mu.Unlock()
	clear(f.staged)
	f.staged = f.staged[:0]
}

// inUse reports whether a publish with this delivery id waits for its disposition (A1-XFER-09).
func (f *confirms) inUse(id uint32) bool {
	if int32(id-f.newest) > 0 { // as with every client that counts
		return false
	}
	holds := func(r run) bool { return id-r.id < r.n }
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.ContainsFunc(f.staged, holds) || slices.ContainsFunc(f.mu.waiting, holds)
}

// awaitConfirms returns when the outbox has the dispositions of all publishes that were flushed.
func (s *session) awaitConfirms() error {
	s.confirms.mu.Lock()
	waits := len(s.confirms.mu.waiting) > 0
	s.confirms.mu.Unlock()
	if !waits {
		return nil
	}
	return s.conn.Client.Confirms.Await()
}

// Confirm implements [broker.Sink]. An accepted outcome is a promise: the broker calls this only after the sync of the messages up to seq.
func (c *conn) Confirm(channel uint16, seq uint64, _ bool) {
	s := c.sessionOn(channel)
	f := &s.confirms
	f.mu.Lock()
	defer f.mu.Unlock()
	c.Out.AddConfirm(func(dst []byte) []byte {
		rest := f.mu.waiting
		for len(rest) > 0 && rest[0].seq <= seq {
			var done run
			done, rest = cutRun(rest, seq)
			d := wire.Disposition{Role: wire.Receiver, First: done.id, Settled: !done.second, State: wire.State{Code: done.outcome.code, Error: done.outcome.why}}
			if done.n > 1 {
				d.Last = wire.Some(done.id + done.n - 1)
			}
			dst = wire.EndFrame(d.Append(wire.BeginFrame(dst, channel)), len(dst), 0)
		}
		f.mu.waiting = slices.Delete(f.mu.waiting, 0, len(f.mu.waiting)-len(rest))
		return dst
	})
	s.scheduleRepliesLocked(seq)
}

// cutRun takes from the front of runs the longest run of publishes up to seq that one disposition can cover.
func cutRun(runs []run, seq uint64) (done run, rest []run) {
	done = runs[0]
	for done.n = 0; len(runs) > 0; runs = runs[1:] {
		r := &runs[0]
		if r.seq > seq || r.id != done.id+done.n || r.outcome != done.outcome || r.second != done.second {
			break
		}
		n := uint32(min(uint64(r.n), seq-r.seq+1))
		r.publisher.unconfirmed.Add(-int32(n))
		if done.n += n; n < r.n {
			r.seq, r.id, r.n = r.seq+uint64(n), r.id+n, r.n-n
			break
		}
	}
	return done, runs
}

// overtaken is the outcome of a transactional message or a decision that seemed fine when it was staged.
var overtaken = outcome{wire.CodeRejected, wire.Errorf(wire.PreconditionFailed, "another connection has changed the transaction meanwhile; send this again")}

// Refuse implements [broker.Sink]. If a queue was full, the message's run already has its outcome.
func (c *conn) Refuse(channel uint16, seq uint64) {
	c.sessionOn(channel).confirms.reject(seq)
	c.Confirm(channel, seq, false)
}

// reject makes sure that a publish is not accepted. All earlier ones have been confirmed.
func (f *confirms) reject(seq uint64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	runs := f.mu.waiting
	if len(runs) == 0 || runs[0].seq != seq || runs[0].outcome.code == wire.CodeRejected {
		return
	}
	rest := runs[0]
	runs[0].n, runs[0].outcome = 1, overtaken
	if rest.n > 1 {
		rest.seq, rest.id, rest.n = rest.seq+1, rest.id+1, rest.n-1
		f.mu.waiting = slices.Insert(runs, 1, rest)
	}
}
