package deadletter

import (
	"cmp"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/broker/intake"
	"github.com/millrace-mq/millrace/server/internal/broker/preload"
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
	// KeepsUnroutable reports whether a message that no queue takes is written to the log, from where it can be rescued.
	KeepsUnroutable func(*state.Host, *message.Message) bool
	// NoteUnroutable tells operators of a due message that no binding matches.
	NoteUnroutable func(*state.Host, *message.Message)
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
	cold        map[*queue.Queue]*coldDeaths
	resumed     int // the first of deaths, which have waited in cold
	loader      *preload.Loader
	batch       state.Batch
	carried     []queue.Death // of the batch
	successors  []int         // the place in the batch that each of carried has become, counted from 1
	view        *wal.View
	memory      []byte          // of the message being carried
	dead        message.Message // the message being carried
	next        message.DeadLetter
	intake      intake.Intake
	unread      int // messages that could not be read from the disk in this round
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
	w := &Worker{cfg: cfg, kick: make(chan struct{}, 1), held: make(map[*state.Host][]queue.Death)}
	w.cold, w.loader = make(map[*queue.Queue]*coldDeaths), preload.New(cfg.NewView, w.Wake)
	w.intake.Keeps = cfg.KeepsUnroutable
	return w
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
		for _, c := range w.cold {
			markDeaths(c.host, c.deaths)
		}
		w.loader.Close()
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
	maps.DeleteFunc(w.cold, func(_ *queue.Queue, c *coldDeaths) bool { return !slices.Contains(w.cfg.State.Hosts(), c.host) })
	for more := true; more; {
		more, refused = false, false
		w.loader.Resume()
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
			h.Transfers.RUnlock()
			if errors.Is(err, group.ErrNotLeader) {
				return false // the next leader decides again
			} else if err != nil {
				w.cfg.Logger.Error("dead-lettering failed; the messages will be dead-lettered after the next start",
					"vhost", h.Name, "error", err)
				markDeaths(h, w.deaths)
				return false
			}
			clear(w.deaths)
			h.LockQueues()
			more = more || h.Queues.Agenda.HasDeaths() || w.held[h] != nil || w.hasLoaded(h)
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
func begin(h *state.Host) bool { return !h.IndexMemory.Check() && h.Transfers.TryRLock() }

// take fetches the host's next deaths.
func (w *Worker) take(h *state.Host, now time.Time) {
	h.LockQueues()
	defer h.UnlockAndDispatch() // there may be room for more of them
	if held := w.held[h]; held != nil {
		w.deaths, w.resumed = slices.DeleteFunc(held, hasLeft), 0
		delete(w.held, h)
		return
	}
	loaded := w.takeLoaded(h)
	w.deaths = h.Queues.Agenda.TakeDeaths(w.deaths, now.UnixMilli())
	for _, q := range loaded { // only now, or a delayed message would be taken twice
		h.Queues.Agenda.PauseDeaths(q, false)
	}
}

// hasLeft reports whether a death that the worker has kept is out of date: an undo may have removed its message. It needs the state lock.
func hasLeft(d queue.Death) bool {
	return d.Queue.Deleted() || !d.Queue.Has(d.LSN) && d.Queue.Err() == nil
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
		if !w.isReady(h, i) {
			continue
		}
		w.stage(h, &w.deaths[i], now)
		if w.batch.Len() < batchBytes && !w.batch.Wide() {
			continue
		}
		if err := w.flush(h, now); err != nil {
			return err
		}
		if rest := w.deaths[i+1:]; len(rest) > 0 && h.IndexMemory.Check() {
			w.held[h] = slices.Clone(rest)
			return nil
		}
	}
	return w.flush(h, now)
}

// stage adds what becomes of one message to the batch.
func (w *Worker) stage(h *state.Host, d *queue.Death, now time.Time) {
	h.LockQueues()
	gone, rules, undoable := d.Queue.Deleted(), d.Queue.Rules(), d.Queue.Undoable()
	h.UnlockQuiet()
	if gone {
		return
	}
	if !rules.DeadLetters && d.Cause != queue.CauseDue { // a policy took the exchange away since
		drop(h, d)
		return
	}
	var err error
	if w.dead, err = storedMessage(w.view, d.LSN, &w.memory); err == nil {
		if d.Cause == queue.CauseDue {
			err = w.release(d, now)
		} else {
			err = w.makeLetter(d, &rules, now)
		}
	}
	if errors.Is(err, segment.ErrErased) {
		h.LockQueues()
		defer h.UnlockAndDispatch()
		d.Erased()
		return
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
	if d.Cause == queue.CauseDue {
		w.stageDue(h, d)
	} else {
		w.stageLetter(h, d, rules.LettersAtLeastOnce, undoable)
	}
}

// makeLetter sets next to the dead letter of the message being carried.
func (w *Worker) makeLetter(d *queue.Death, rules *queue.Rules, now time.Time) error {
	failures := d.Failures
	if d.Cause == queue.CauseRejected { // A1-OUT-11
		failures++
	}
	if err := w.dead.Annotate(d.Annotations.Bytes(), failures); err != nil {
		return err
	}
	return w.next.Set(&w.dead, d.Queue.Name, d.Cause.String(), intake.Destination(rules), now)
}

// stageLetter passes a dead letter on. If no queue takes it, its message is dropped, unless its queue keeps it. undoable says that an undo
// can bring the message back.
func (w *Worker) stageLetter(h *state.Host, d *queue.Death, atLeastOnce, undoable bool) {
	a := w.intake.AdmitLetter(&w.batch, h, &w.next, d.Queue, atLeastOnce)
	if atLeastOnce && !a.Complete() {
		refuse(h, d)
		return
	}
	if a.StoresLetter() {
		w.carryTo(d, a.StageLetters(&w.batch, h))
		return
	}
	switch dropped := a.Dropped(); {
	case !dropFor(h, d, dropped.Cause):
	case undoable && (d.Cause != queue.CauseMaxLength || !a.Keep(h)): // a queue that overflows has no room for an undo
		if dropped.Queue, dropped.Remedy = d.Queue.Name, state.UndoLetters; d.Cause == queue.CauseDeleted {
			dropped.Remedy = state.UndoDeletion
		}
		h.Dropped.Add(dropped)
	default:
		a.StageLetters(&w.batch, h) // for a rescue
	}
}

// release turns the message being carried, which an exchange has held, into one that goes on from there. Its negative delay keeps it from
// being held again.
func (w *Worker) release(d *queue.Death, now time.Time) error {
	held := &w.dead
	if err := message.NegateDelay(&held.Header); err != nil {
		return err
	}
	held.Time = now.UnixMilli() // its time to live begins now
	held.Forward(d.Queue.Name)
	if record, err := segment.Record(w.memory).Publish(); err == nil && record.Due() > held.Time { // it was scheduled for later still
		held.Due = record.Due()
	}
	return nil
}

// stageDue passes a released message on. It reaches its queues for the first time, but it is too late for a nack (CONF-09). So full queues
// take it, unless their dead letters lose nothing.
func (w *Worker) stageDue(h *state.Host, d *queue.Death) {
	m := &w.dead
	to, _ := w.intake.Route(h, m) // a message whose headers the exchange cannot decode is unroutable
	if !to.Reached() {
		w.cfg.NoteUnroutable(h, m)
	}
	if len(to.Queues) == 0 && !w.cfg.KeepsUnroutable(h, m) {
		dropFor(h, d, segment.RemovedUnroutable)
		return
	}
	w.batch.IdentifyDue(h, m, to)
	a := w.intake.Admit(&w.batch, h, m, to, intake.Moved)
	if a.Refused {
		a = intake.Admission{Open: to}
	}
	place := 0
	if len(a.Open.Queues) > 0 || a.Full == nil {
		w.batch.Publish(h, m, a.Open)
		place = w.batch.Messages()
	}
	w.batch.Unidentify() // the next message is in the same memory
	w.carryTo(d, cmp.Or(place, a.StageLetters(&w.batch, h)))
}

// carryTo notes that a message leaves its queue with the batch, as the record at a place.
func (w *Worker) carryTo(d *queue.Death, place int) {
	w.carried, w.successors = append(w.carried, *d), append(w.successors, place)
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

func dropFor(h *state.Host, d *queue.Death, cause segment.RemovalCause) (dropped bool) {
	h.LockQueues()
	defer h.UnlockAndDispatch()
	return d.DropFor(cause)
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
		w.intake.Park()
		if cap(w.memory) > batchBytes {
			w.memory, w.dead, w.next = nil, message.Message{}, message.DeadLetter{}
		}
		clear(w.carried)
		w.carried, w.successors = w.carried[:0], w.successors[:0]
	}()
	if w.batch.Messages() == 0 {
		return nil
	}
	w.logTransfers(h, now.UnixMilli())
	stored, err := w.batch.Commit(w.cfg.Log, h)
	if err != nil {
		return err
	}
	for i := range w.carried {
		w.carried[i].Finish()
	}
	h.UnlockAfter(stored)
	return nil
}

// logTransfers adds to the staged messages what they were before, and with whom.
func (w *Worker) logTransfers(h *state.Host, now int64) {
	h.LockQueues() // for the names
	defer h.UnlockQuiet()
	for i := range w.carried {
		d := &w.carried[i]
		if d.Copied {
			continue
		}
		w.batch.Settled(h, segment.SettleHead{
			Time: now, Queue: d.Queue.ID, Reason: segment.SettleTransfer, Successor: segment.Reference{Place: w.successors[i]},
		}, d.By, []segment.Range{{From: d.LSN, To: d.LSN}})
	}
}
