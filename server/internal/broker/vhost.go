package broker

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// VHost is a virtual host that serves clients. It implements [state.Leader].
type VHost struct {
	*topology.Host // its topology and queues
	broker         *Broker

	nextTracingWarning atomic.Int64 // in ms
	awaitsSync         atomic.Bool  // queues may wait for Safe or the lease: set under the state lock, for the synced dispatcher

	connections struct {
		sync.Mutex
		open map[*Connection]struct{}
		past clientCounts // totals of closed connections

		trafficSamples queue.Samples[TrafficCounts]
	}
	publishers   publishers
	unroutables  unroutables
	exchanges    exchanges
	destinations destinations
	stored       stored
	xa           xaTable
	checkBacks   checkBacks
	decisions    exchangeCounts // stands in for the exchange of transactions, which is not listed

	serving struct { // guarded by the state lock
		touched   []*Connection       // connections with deliveries to pass on
		askedSync segment.LSN         // highest LSN for which a sync was requested
		replies   map[string]*Session // direct reply-to consumers, by reply address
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

// VHost returns the named virtual host, or nil.
func (b *Broker) VHost(name string) *VHost {
	for vh := range b.hosts {
		if vh.Name == name {
			return vh
		}
	}
	return nil
}

// newVHost prepares a virtual host for clients.
func (b *Broker) newVHost(h *state.Host) state.Leader {
	vh := &VHost{Host: b.In(h), broker: b}
	vh.connections.open = make(map[*Connection]struct{})
	if b.cfg.Cluster != nil {
		h.Queues.Agenda.DeferAutoAck = deferAutoAck
	}
	if !b.state.Replaying() { // begin adds the hosts that remain after the replay
		b.counted.enter(vh)
	}
	return vh
}

// openConnections returns the connections that may still send deliveries.
func (vh *VHost) openConnections() []*Connection {
	vh.connections.Lock()
	defer vh.connections.Unlock()
	return slices.AppendSeq(make([]*Connection, 0, len(vh.connections.open)), maps.Keys(vh.connections.open))
}

// Cancelled implements [state.Leader].
func (vh *VHost) Cancelled(of *queue.Queue, consumers []*queue.Consumer) {
	vh.emitCancelled(of, consumers)
	for _, consumer := range consumers {
		connectionOf(consumer.Session).sink.Cancel(consumer.Session.Number, consumer.Tag) // QUEUE-13
	}
}

// UnlockAndDispatch makes any deliveries that have become possible, passes them to their connections, and releases the state lock.
func (vh *VHost) UnlockAndDispatch() { vh.UnlockAndDispatchAt(vh.broker.Now()) }

// UnlockAndDispatchAt is UnlockAndDispatch at a given time in ms. Messages that have expired by then are not delivered.
func (vh *VHost) UnlockAndDispatchAt(now int64) { vh.unlockAndSend(now, false) }

// unlockAndSend is UnlockAndDispatchAt. If free is true, the caller holds no other lock, and sends the first connections' deliveries itself: see
// [Sender].
func (vh *VHost) unlockAndSend(now int64, free bool) {
	var sending [2]*Connection
	first := sending[:0]
	s := &vh.Queues
	if b := vh.broker; !b.stopping.Load() && !b.state.Replaying() && (b.cfg.Cluster == nil || vh.leasedLocked()) {
		// Nothing is delivered during a replay or a shutdown. In a shutdown, a message requeued by one connection must not go to another
		// that is about to close, because its acknowledgement may be on the way.
		s.Agenda.SyncedTo(b.term.Safe()) // first, or a confirmed message would count as not there yet, and a lower priority would pass it
		s.Agenda.Dispatch(now)
		if s.Agenda.AwaitsSync() > 0 {
			vh.dispatchSyncedLocked(now)
		}
	}
	for _, c := range vh.serving.touched {
		c.Outlet.passOn()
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
	for _, report := range s.Agenda.TakeCreditReports() {
		connectionOf(report.Consumer.Session).sink.(Creditor).ReportCredit(report)
	}
	journal, deaths, untimed := s.Agenda.HasJournal(), s.Agenda.HasDeaths(), s.Agenda.HasUntimed()
	reading, shedding, urgent := s.Agenda.HasReading(), s.Agenda.HasShedding(), s.Agenda.TakeUrgent()
	tiering, canWait := s.Agenda.HasTiering(), s.Agenda.JournalCanWait()
	next, timed := s.Agenda.NextTime()
	if s.Agenda.TakeSooner() {
		vh.broker.clock.wakeAt(s.Agenda.NextTimeoutCheck())
	}
	vh.UnlockUnchecked() // this is the dispatch
	for _, c := range first {
		c.sender.SendNow(false)
	}
	if urgent {
		vh.broker.journal.hurry()
	} else if journal && canWait {
		vh.broker.journal.wakeLazily()
	} else if journal {
		vh.broker.journal.wake()
	}
	if deaths {
		vh.broker.letters.Wake()
	}
	if reading {
		vh.broker.streamReader.wake()
	}
	if shedding {
		vh.broker.retention.wake()
	}
	if tiering {
		vh.broker.Tier.Wake()
	}
	if untimed {
		vh.broker.store.TTLUpdater.Wake()
	}
	if timed {
		vh.broker.clock.wakeAt(next)
	}
}
