package deadletter

import (
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/chans"
	"github.com/millrace-mq/millrace/server/internal/group"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/wal"
)

// Config says whose messages are carried, and where to.
type Config struct {
	State *state.State
	// Log takes batches of the broker's own: it waits while the disk is full, until the broker stops.
	Log     state.Log
	NewView func() *wal.View
	// Now is the broker's time, in ms.
	Now    func() int64
	Logger *slog.Logger
	// KeepsUnroutable reports whether a due message that no binding matches is written to the log, from where it can be rescued.
	KeepsUnroutable func(*state.Host, *message.Message) bool
	// AwaitsRepair reports whether a message that could not be read must stay, because other nodes have sound copies.
	AwaitsRepair func(segment.LSN) bool
}

// Worker carries dead messages to their dead-letter exchanges, and those whose delay is over on from the exchange that held
// them.
type Worker struct {
	cfg  Config
	kick chan struct{} // capacity 1

	requests struct {
		sync.Mutex // a leaf lock
		list       []*evacuation
	}

	// Owned by Run.
	evacuations []*evacuation
	deaths      []queue.Death                 // being carried
	held        map[*state.Host][]queue.Death // taken from their queues, and waiting for room in the host's index
	batch       state.Batch
	carried     []queue.Death // of the batch, as the messages that it begins with
	view        *wal.View
	memory      []byte          // of the message being carried
	dead        message.Message // the message being carried
	next        message.DeadLetter
	last        lastRoute
	forward     Forwarder
	unread      int // so many could not be read from the disk this time
}

const (
	// batchBytes is about how much is carried at once.
	batchBytes = 1 << 20
	// retryEvery is how long a message that no queue accepts waits for the next attempt.
	retryEvery = time.Second
	// keepDeaths is the length of a list of deaths that is worth keeping.
	keepDeaths = 256
)

// New makes a worker that does nothing until Run is called.
func New(cfg Config) *Worker {
	return &Worker{cfg: cfg, kick: make(chan struct{}, 1), held: make(map[*state.Host][]queue.Death)}
}

// Wake says that a queue has dead messages. It does not wait.
func (w *Worker) Wake() { chans.Signal(w.kick) }

// Run carries messages until stop is closed.
func (w *Worker) Run(stop <-chan struct{}) {
	w.view = w.cfg.NewView()
	defer w.view.Release()
	defer func() {
		for h, deaths := range w.held {
			markDeaths(h, deaths)
		}
	}()
	retry := time.NewTimer(0)
	retry.Stop()
	defer retry.Stop()
	waits := false // for retry, which other deaths must not put off
	for {
		refused := false
		select {
		case <-stop:
			return
		case <-w.kick:
			refused = w.carryAll(stop)
		case <-retry.C:
			waits = false
			for _, h := range w.cfg.State.Hosts() {
				h.LockQueues()
				h.Queues.Agenda.RetryDeaths()
				h.UnlockQuiet()
			}
			refused = w.carryAll(stop)
		}
		if refused && !waits {
			retry.Reset(retryEvery)
			waits = true
		}
	}
}

// carryAll carries what has died until nothing is left, some of one virtual host and then of the next: the rest waits in
// its queue. It reports whether some was refused.
func (w *Worker) carryAll(stop <-chan struct{}) (refused bool) {
	w.unread = 0
	maps.DeleteFunc(w.held, func(h *state.Host, _ []queue.Death) bool { return !slices.Contains(w.cfg.State.Hosts(), h) })
	for more := true; more; {
		more, refused = false, false
		for _, h := range w.cfg.State.Hosts() {
			if chans.Closed(stop) {
				return false // the next start finds what is left
			}
			if !begin(h) {
				refused = true
				continue
			}
			now := time.UnixMilli(w.cfg.Now())
			w.take(h, now)
			err := w.carry(h, now)
			if h.Transfers.RUnlock(); errors.Is(err, group.ErrNotLeader) {
				return false // the next leader decides again
			} else if err != nil {
				w.cfg.Logger.Error("dead-lettering failed; the messages will be dead-lettered after the next start",
					"vhost", h.Name, "error", err)
				markDeaths(h, w.deaths)
				return false
			}
			clear(w.deaths)
			h.LockQueues()
			more = more || h.Queues.Agenda.HasDeaths() || w.held[h] != nil
			refused = refused || h.Queues.Agenda.HasRefused()
			h.UnlockQuiet()
		}
		evacuates, waits := w.evacuateSome()
		more, refused = more || evacuates, refused || waits
	}
	if cap(w.deaths) > keepDeaths {
		w.deaths = nil
	}
	return refused
}

// begin read-locks a host's transfers. It reports false if they must wait for room in the index, or for an undo.
func begin(h *state.Host) bool { return !h.CheckIndex() && h.Transfers.TryRLock() }

// take fetches the host's next deaths.
func (w *Worker) take(h *state.Host, now time.Time) {
	h.LockQueues()
	defer h.UnlockAndDispatch() // there may be room for more of them
	if held := w.held[h]; held != nil {
		// An undo may have removed some meanwhile.
		w.deaths = slices.DeleteFunc(held, func(d queue.Death) bool { return d.Queue.Deleted() || !d.Queue.Has(d.LSN) && d.Queue.Err() == nil })
		delete(w.held, h)
		return
	}
	w.deaths = h.Queues.Agenda.TakeDeaths(w.deaths[:0], now.UnixMilli())
}

// markDeaths records deaths that were taken but not carried, so that the next start dead-letters them.
func markDeaths(h *state.Host, deaths []queue.Death) {
	h.LockQueues()
	defer h.UnlockAndDispatch()
	for i := range deaths {
		deaths[i].Mark()
	}
}

// carry brings the dead messages of one host on their way, in the order in which they died (DLX-12).
func (w *Worker) carry(h *state.Host, now time.Time) error {
	for i := range w.deaths {
		if w.view.WantsPrefetch() {
			w.prefetch(w.deaths[i:])
		}
		w.stage(h, &w.deaths[i], now)
		if w.batch.Len() < batchBytes && !w.batch.Wide() {
			continue
		}
		if err := w.flush(h, now); err != nil {
			return err
		}
		if rest := w.deaths[i+1:]; len(rest) > 0 && h.CheckIndex() {
			w.held[h] = slices.Clone(rest)
			return nil
		}
	}
	return w.flush(h, now)
}

func (w *Worker) prefetch(deaths []queue.Death) {
	w.view.Prefetch(func(yield func(segment.LSN) bool) {
		for i := range deaths {
			if !yield(deaths[i].LSN) {
				return
			}
		}
	})
}

// stage prepares one message for its new queues. An unroutable one is dropped, unless its queue
// insists.
func (w *Worker) stage(h *state.Host, d *queue.Death, now time.Time) {
	h.LockQueues()
	gone, rules := d.Queue.Deleted(), d.Queue.Rules()
	h.UnlockQuiet()
	if gone {
		return
	}
	if !rules.DeadLetters && d.Cause != queue.CauseDue { // a policy took the exchange away since
		drop(h, d)
		return
	}
	var to *state.Route
	var err error
	if w.dead, err = storedMessage(w.view, d.LSN, &w.memory); err == nil {
		if d.Cause == queue.CauseDue {
			to, err = w.release(h, d, &w.dead, now)
		} else {
			to, err = w.letter(h, d, &w.dead, &rules, now)
		}
	}
	if err != nil && w.cfg.AwaitsRepair(d.LSN) || errors.Is(err, wal.ErrUnreadable) { // it may be readable later
		if w.unread++; w.unread == 1 {
			w.cfg.Logger.Error("dead letter cannot be read from the disk; it will be retried", "lsn", d.LSN, "error", err)
		}
		refuse(h, d)
		return
	}
	if err != nil {
		w.cfg.Logger.Error("dead letter cannot be read from the log and was discarded; see 'millrace log verify'",
			"lsn", d.LSN, "error", err)
		dropFor(h, d, segment.RemovedDamaged)
		return
	}
	open, complete := to, true
	if d.Cause == queue.CauseDue {
		// It reaches its queues for the first time. A full queue takes it too, because it is too late for a nack (CONF-09).
		w.batch.IdentifyDue(h, &w.dead, to)
	} else {
		open, complete = w.batch.Admitted(h, to, &w.dead)
	}
	switch insists := rules.LettersAtLeastOnce && d.Cause != queue.CauseDue; {
	case insists && (!complete || !open.Reached()):
		refuse(h, d)
	case len(open.Queues) > 0 || d.Cause == queue.CauseDue && w.cfg.KeepsUnroutable(h, &w.dead):
		w.batch.Publish(h, &w.dead, open)
		w.carried = append(w.carried, *d)
	case !complete:
		dropFor(h, d, segment.RemovedTargetFull)
	case w.forward.cycle: // DLX-08
		dropFor(h, d, segment.RemovedCycle)
	default: // DLX-02
		dropFor(h, d, segment.RemovedUnroutable)
	}
}

// letter turns a dead message into its dead letter, and finds the letter's way.
func (w *Worker) letter(h *state.Host, d *queue.Death, dead *message.Message, rules *queue.Rules, now time.Time) (*state.Route, error) {
	failures := d.Failures
	if d.Cause == queue.CauseRejected { // A1-OUT-11
		failures++
	}
	if err := dead.Annotate(d.Annotations.Bytes(), failures); err != nil {
		return nil, err
	}
	if err := w.next.Set(dead, d.Queue.Name, d.Cause.String(), destination(rules), now); err != nil {
		return nil, err
	}
	*dead = w.next.Message
	return w.forward.letter(h, &w.next, &w.last), nil
}

// release turns a message that an exchange held into one that goes on from there, and finds its way.
func (w *Worker) release(h *state.Host, d *queue.Death, held *message.Message, now time.Time) (*state.Route, error) {
	if err := message.NegateDelay(&held.Header); err != nil {
		return nil, err
	}
	held.Time = now.UnixMilli() // its time to live begins now
	held.Forward(d.Queue.Name)
	if record, err := segment.Record(w.memory).Publish(); err == nil && record.Due() > held.Time { // it was scheduled for later still
		held.Due = record.Due()
	}
	to, err := w.forward.route(h, held, true)
	if err != nil {
		return &state.Route{}, nil // unroutable, like a dead letter
	}
	return to, nil
}

// refuse leaves a dead message in its queue until it is tried again.
func refuse(h *state.Host, d *queue.Death) {
	h.LockQueues()
	d.Refuse()
	h.UnlockAndDispatch()
}

func drop(h *state.Host, d *queue.Death) {
	h.LockQueues()
	d.Drop()
	h.UnlockAndDispatch()
}

func dropFor(h *state.Host, d *queue.Death, cause segment.RemovalCause) {
	h.LockQueues()
	d.DropFor(cause)
	h.UnlockAndDispatch()
}

// storedMessage reads a message back from the log. It borrows from memory, which it makes large enough: what happens to a
// message under locks must not find out that the disk has failed.
func storedMessage(view *wal.View, lsn segment.LSN, memory *[]byte) (message.Message, error) {
	if err := view.Read(lsn, func(record segment.Record) error {
		*memory = append((*memory)[:0], record...)
		return nil
	}); err != nil {
		return message.Message{}, err
	}
	return message.Stored(segment.Record(*memory))
}

// flush brings what is staged to the log, and then to the queues.
func (w *Worker) flush(h *state.Host, now time.Time) error {
	defer w.view.Release()
	defer func() {
		w.batch.Reset()
		if w.last.route = nil; cap(w.memory) > batchBytes {
			w.memory, w.dead, w.next = nil, message.Message{}, message.DeadLetter{}
		}
		clear(w.carried)
		w.carried = w.carried[:0]
	}()
	if len(w.carried) == 0 {
		return nil
	}
	w.logTransfers(h, now.UnixMilli())
	if _, err := w.batch.Commit(w.cfg.Log, h); err != nil {
		return err
	}
	for i := range w.carried {
		w.carried[i].Finish()
	}
	h.UnlockAndDispatch()
	return nil
}

// logTransfers adds to the staged messages what they were before, and with whom.
func (w *Worker) logTransfers(h *state.Host, now int64) {
	h.LockQueues() // for the names
	defer h.UnlockQuiet()
	for i := range w.carried {
		d := &w.carried[i]
		if !d.Queue.LogsLosses() || d.Copied {
			continue
		}
		w.batch.Settled(h, segment.SettleHead{
			Time: now, Queue: d.Queue.ID, Reason: segment.SettleTransfer, Successor: segment.Reference{Place: i + 1},
		}, d.By, []segment.Range{{From: d.LSN, To: d.LSN}})
	}
}
