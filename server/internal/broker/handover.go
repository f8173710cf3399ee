package broker

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/chans"
)

// handover is the progress of [Broker.Drain].
type handover struct {
	paused atomic.Bool // nothing more is delivered
	begun  atomic.Bool // Drain was called
	closed atomic.Bool // no more publishes are appended

	lettersDone chan struct{} // closed when the dead-letter worker has returned
}

// A handover waits for acknowledgements until none has come for ackSilence, and at most for ackTimeout. Publishers are served meanwhile.
const (
	ackSilence  = 250 * time.Millisecond
	ackTimeout  = time.Second
	ackInterval = 2 * time.Millisecond // between two counts
)

// HandingOver reports whether Drain has begun or the term has ended. A connection that closes then has not failed: its client will
// reconnect to the next leader.
func (b *Broker) HandingOver() bool { return b.handover.begun.Load() || b.term.Ended() }

// PauseDeliveries stops deliveries for the rest of the term. Only a leader that is about to hand over may call it.
func (b *Broker) PauseDeliveries() { b.handover.paused.Store(true) }

// paused reports whether the connection gets no more deliveries, because the leader is about to hand over or the relay to stop.
func (c *Connection) paused() bool { return c.vhost.broker.handover.paused.Load() || c.draining() }

// errPaused makes a get find no message.
var errPaused = errors.New("deliveries have paused")

// holdPausedGet delays a get through a short pause, so that its client reconnects and does not take the queue for empty. The connection
// reads nothing meanwhile. So the get finds no message if acks are outstanding, or if a long pause would hold up publishes.
func (c *Connection) holdPausedGet() error {
	b := c.vhost.broker
	if !c.HasUnacked() {
		deadline := time.Now().Add(2 * ackTimeout)
		c.pollInTerm(func() bool { return c.RelayInterrupted() || !b.HandingOver() && time.Now().After(deadline) })
	}
	if b.term.Ended() || c.RelayInterrupted() {
		return ErrNotLeader
	}
	return errPaused
}

// FinishDeliveries stops deliveries, and waits until none is unacked, or until ctx or the term ends. Clients are otherwise served as usual.
// Only a cluster's leader may call it, and must call Drain next.
func (b *Broker) FinishDeliveries(ctx context.Context) {
	b.PauseDeliveries()
	b.awaitAllAcks(ctx, anyConnection)
}

// Drain prepares a planned change of leader, so that the next leader finds what a clean stop would leave:
//
//  1. Deliveries stop.
//  2. Clients may acknowledge what they have, and publish. Those that publish without confirms are then closed: see [Parter].
//  3. Publishes stop, and the broker's goroutines end.
//  4. The journal is written, and everything in the log becomes safe. So every publish that was appended is confirmed.
//
// It returns early if ctx or the term ends. It cannot be undone: the caller must end the term next, because publishers and gets wait for
// that. On a single node it does nothing.
func (b *Broker) Drain(ctx context.Context) {
	if b.cfg.Cluster == nil || b.handover.begun.Swap(true) {
		return
	}
	b.PauseDeliveries()
	b.awaitAcks(ctx, anyConnection)
	b.partWithPublishers(ctx)
	b.handover.closed.Store(true)
	b.Stop()
	done := make(chan struct{})
	b.workers.Go(func() {
		defer close(done)
		b.commitJournal()
	})
	select {
	case <-done:
	case <-ctx.Done():
	case <-b.term.Done():
	}
}

func anyConnection(*Connection) bool { return true }

// awaitAllAcks waits until no delivery is unacked or unsent, or until ctx or the term ends.
func (b *Broker) awaitAllAcks(ctx context.Context, of func(*Connection) bool) {
	const interval = 25 * time.Millisecond // a count visits every channel, and the wait may be long
	for !b.term.Ended() && b.countOpenDeliveries(of) > 0 {
		if !chans.Sleep(ctx, interval) {
			return
		}
	}
}

// awaitAcks waits until no delivery is unacked or unsent, or their number has stopped falling.
func (b *Broker) awaitAcks(ctx context.Context, of func(*Connection) bool) {
	began := time.Now()
	changed, before := began, 0
	for open := b.countOpenDeliveries(of); open > 0; open = b.countOpenDeliveries(of) {
		if open != before {
			changed, before = time.Now(), open
		}
		if time.Since(changed) >= ackSilence || time.Since(began) >= ackTimeout {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-b.term.Done():
			return
		case <-time.After(ackInterval):
		}
	}
}

// countOpenDeliveries returns the sum of the unacked deliveries and the unsent ones, of the selected connections.
func (b *Broker) countOpenDeliveries(of func(*Connection) bool) (n int) {
	for vh := range b.hosts {
		clients := vh.openConnections()
		vh.LockQueues()
		for _, c := range clients {
			if !of(c) {
				continue
			}
			n += c.Outlet.countUnsent()
			for _, s := range c.sessions {
				n += s.Unsettled()
			}
		}
		vh.UnlockQuiet()
	}
	return n
}

// commitJournal logs what only the queues know, and waits until the whole log is safe. The broker has been stopped.
func (b *Broker) commitJournal() {
	<-b.journal.done
	<-b.handover.lettersDone
	for vh := range b.hosts {
		vh.LockQueues()
		for _, q := range vh.Queues.ByID {
			q.HandOver()
		}
		vh.UnlockAndDispatch()
	}
	b.journal.notePublishers()
	b.journal.writeAll()
	_ = b.term.AwaitSafe(b.log.Barrier()) // it fails only if the term has ended
}

// errHandedOver refuses an append after Drain has stopped publishes.
var errHandedOver = errors.New("publishes have stopped for a handover")

// publishGate is the log for publishes and transactions in a cluster. It implements state.Log.
//
// A message that was appended too late for its confirm would reach the next leader, and its publisher would send it again. So the gate
// closes before Drain's last wait.
type publishGate struct{ broker *Broker }

// AppendIf appends while the gate is open. Afterwards it waits for the end of the term: an earlier error would close the connection before
// the confirms of its previous publishes.
func (g publishGate) AppendIf(batch *segment.Batch, may func() error, applied func(first segment.LSN)) error {
	b := g.broker
	err := b.term.AppendIf(batch, func() error {
		if b.handover.closed.Load() {
			return errHandedOver
		}
		if may == nil {
			return nil
		}
		return may()
	}, applied)
	if errors.Is(err, errHandedOver) {
		<-b.term.Done()
		return ErrNotLeader
	}
	return err
}
