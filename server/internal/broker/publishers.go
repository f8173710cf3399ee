package broker

import (
	"sync/atomic"
	"time"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// publishers collects which connection has appended which records, until the journal logs that in one record. Only the log tools read it,
// and a crash loses what has not been logged. The state lock guards it.
//
// A name in each batch would survive a crash, but would double the records of clients that publish one message at a time.
type publishers struct {
	list   []segment.Publisher
	places map[*User]int // in list
	ranges int           // of all of them

	due atomic.Bool // the journal's next write takes the list
}

const (
	notesPerCheckpoint = 10   // so a broker that spares its disk also writes fewer of these
	maxNotedRanges     = 1024 // beyond it, the list is due at once
)

// notePublisherLocked notes the connection as the publisher of a batch that it has just appended.
func (c *Connection) notePublisherLocked(batch *state.Batch, stored state.Committed) {
	p, b, u := &c.vhost.publishers, c.vhost.broker, c.user
	if batch.Messages() == 0 || u.Peer == "" || stored.First == 0 {
		return
	}
	if p.places == nil {
		p.places = make(map[*User]int)
		b.journal.notePublishersIn(b.cfg.CheckpointEvery / notesPerCheckpoint)
	}
	place, known := p.places[u]
	if !known {
		place, p.places[u] = len(p.list), len(p.list)
		p.list = append(p.list, segment.Publisher{User: u.Name, Connection: u.Connection, Peer: u.Peer, Login: u.Identity().Hash()})
	}
	records := &p.list[place].Records
	if n := len(*records); n > 0 && (*records)[n-1].To+1 == stored.First {
		(*records)[n-1].To = stored.Last
		return
	}
	*records = append(*records, segment.Range{From: stored.First, To: stored.Last})
	if p.ranges++; p.ranges == maxNotedRanges {
		p.due.Store(true)
		b.journal.wake()
	}
}

// takeLocked returns the list if it is due, and starts a new one.
func (p *publishers) takeLocked() (list []segment.Publisher) {
	if p.due.Swap(false) {
		list, p.list, p.places, p.ranges = p.list, nil, nil, 0
	}
	return list
}

// notePublishersIn sets the timer for the lists of all virtual hosts, unless it is running.
func (w *journalWriter) notePublishersIn(delay time.Duration) {
	if !w.publishersWait.Swap(true) {
		w.publishersTimer.Reset(delay)
	}
}

// notePublishers makes the lists of all virtual hosts due.
func (w *journalWriter) notePublishers() {
	w.publishersWait.Store(false)
	for vh := range w.broker.hosts {
		vh.publishers.due.Store(true)
	}
}

// LogPublishers returns when the log names the publishers of all messages so far, or after a second.
func (b *Broker) LogPublishers() {
	b.journal.notePublishers()
	b.journal.Await(time.Second)
}
