package broker

import (
	"sync"
	"sync/atomic"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/server/internal/topology"
)

// VHost is a virtual host that clients are connected to.
type VHost struct {
	*topology.Host // what there is
	broker         *Broker

	awaitsSync atomic.Bool // queues may wait for the log's watermark: set under the state lock, for the synced dispatcher

	connections struct {
		sync.Mutex
		open map[*Connection]struct{}
		past Published // by connections that have ended
	}
	unroutables  unroutables
	exchanges    exchanges
	destinations destinations
	stored       stored

	serving struct { // guarded by the state lock
		touched   []*Connection       // have deliveries to pass on
		askedSync segment.LSN         // a sync of the log up to here has been asked for
		replies   map[string]*Session // consumers of the pseudo queue for answers, by the name that stands for them
	}
}

// hosts yields the virtual hosts.
func (b *Broker) hosts(yield func(*VHost) bool) {
	for _, h := range b.Hosts() {
		if !yield(h.Leader().(*VHost)) {
			return
		}
	}
}

// VHost finds a virtual host; nil if there is none of the name.
func (b *Broker) VHost(name string) *VHost {
	for vh := range b.hosts {
		if vh.Name == name {
			return vh
		}
	}
	return nil
}

// attend makes a virtual host ready for clients.
func (b *Broker) attend(h *state.Host) state.Leader {
	vh := &VHost{Host: b.In(h), broker: b}
	vh.connections.open = make(map[*Connection]struct{})
	if !b.state.Replaying() { // begin takes in those that a replay leaves
		b.counted.enter(vh)
	}
	return vh
}

// Cancelled implements [state.Leader].
func (vh *VHost) Cancelled(of *queue.Queue, consumers []*queue.Consumer) {
	vh.tellCancelled(of, consumers)
	for _, consumer := range consumers {
		consumer.Session.Outlet().(*Connection).sink.Cancel(consumer.Session.Number, consumer.Tag) // QUEUE-13
	}
}

// Unlock implements [state.Leader].
func (vh *VHost) Unlock() { vh.unlockState() }

// unlockState makes the deliveries that have become possible, passes them to the connections, and lets
// go of the state lock.
func (vh *VHost) unlockState() { vh.unlockStateAt(vh.broker.Now()) }

// unlockStateAt is unlockState at a time, in milliseconds: messages whose time is over then are not
// delivered any more.
func (vh *VHost) unlockStateAt(now int64) { vh.unlockAndSend(now, false) }

// unlockAndSend is unlockStateAt. If the caller holds no other lock it may also send deliveries itself, to the first connections: see
// [Sender].
func (vh *VHost) unlockAndSend(now int64, free bool) {
	var sending [2]*Connection
	first := sending[:0]
	s := &vh.Queues
	if !vh.broker.stopping.Load() && !vh.broker.state.Replaying() {
		// A broker that replays its log does nothing by itself. One that stops hands out nothing more: what one
		// connection gives back must not go to another that will be closed next, for an acknowledgement of it
		// may be on its way.
		s.Agenda.Dispatch(now)
		if s.Agenda.AwaitsSync() > 0 {
			vh.dispatchSyncedLocked(now)
		}
	}
	for _, c := range vh.serving.touched {
		c.passOn()
		switch {
		case c.sender == nil:
		case free && len(first) < cap(first):
			first = append(first, c)
		default:
			c.sender.SendLater()
		}
	}
	clear(vh.serving.touched)
	vh.serving.touched = vh.serving.touched[:0]
	journal, deaths, untimed := s.Agenda.HasJournal(), s.Agenda.HasDeaths(), s.Agenda.HasUntimed()
	reading, urgent := s.Agenda.HasReading(), s.Agenda.TakeUrgent()
	next, timed := s.Agenda.NextTime()
	if s.Agenda.TakeSooner() {
		vh.broker.clock.before(s.Agenda.NextLook())
	}
	s.Unlock()
	for _, c := range first {
		c.sender.SendNow(false)
	}
	if urgent {
		vh.broker.journal.hurry()
	} else if journal {
		vh.broker.journal.wake()
	}
	if deaths {
		vh.broker.letters.Wake()
	}
	if reading {
		vh.broker.streamReader.wake()
	}
	if untimed {
		vh.broker.ttlUpdater.wake()
	}
	if timed {
		vh.broker.clock.before(next)
	}
}
