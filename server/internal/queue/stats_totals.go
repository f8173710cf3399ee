package queue

// Totals add up a virtual host's queues of one type since the broker started. They include deleted queues, so they never fall. Guarded by
// the state lock.
type Totals struct {
	Counts // without Published, which connections count
	// ByProtocol divides Counts by the protocol of the consumer. Queues count only here; [Agenda.Totals] adds it up.
	ByProtocol [Protocols]Counts
	// Died counts dead messages by cause and fate. Relieved counts the at-least-once dead letters that a queue has accepted.
	Died     [CauseDue][fates]uint64
	Relieved uint64
	Removed  Removed
}

// Protocol is a client's protocol, as far as metrics tell them apart.
type Protocol uint8

// The protocols, and their number.
const (
	AMQP091 Protocol = iota
	MQTT310
	MQTT311
	MQTT50
	AMQP10
	AMQP010
	StreamProtocol
	STOMP
	Protocols
)

// IsAMQP reports whether the protocol is a version of AMQP.
func (p Protocol) IsAMQP() bool { return p == AMQP091 || p == AMQP10 || p == AMQP010 }

// Fate is what becomes of a message that dies.
type Fate uint8

// The fates of a dead message.
const (
	Dropped    Fate = iota // the queue has no dead-letter exchange
	SentOnce               // dead-lettered at most once
	SentSurely             // dead-lettered at least once (DLX-11)
	fates
)

// Add adds the totals of o.
func (t *Totals) Add(o *Totals) {
	t.Counts.Add(&o.Counts)
	for p := range o.ByProtocol {
		t.ByProtocol[p].Add(&o.ByProtocol[p])
	}
	t.Removed.Add(&o.Removed)
	t.Relieved += o.Relieved
	for cause := range o.Died {
		for fate, n := range o.Died[cause] {
			t.Died[cause][fate] += n
		}
	}
}

// ByType are the totals of classic and quorum queues, and of streams.
type ByType struct{ Classic, Quorum, Stream Totals }

// Add adds the totals of o.
func (t *ByType) Add(o *ByType) {
	t.Classic.Add(&o.Classic)
	t.Quorum.Add(&o.Quorum)
	t.Stream.Add(&o.Stream)
}

// Totals returns the counters of all queues. The state lock is held.
func (a *Agenda) Totals() ByType {
	all := a.totals
	for _, t := range [...]*Totals{&all.Classic, &all.Quorum, &all.Stream} {
		for p := range t.ByProtocol {
			t.Counts.Add(&t.ByProtocol[p])
		}
	}
	return all
}

// Consumers returns the number of consumers by protocol. The state lock is held.
func (a *Agenda) Consumers() [Protocols]int { return a.consumers }

// totalsOf returns the totals for a queue's type.
func (a *Agenda) totalsOf(d *Declaration) *Totals {
	switch {
	case d.Quorum:
		return &a.totals.Quorum
	case d.Stream:
		return &a.totals.Stream
	}
	return &a.totals.Classic
}

func (st *Stats) countPublished() {
	if st.change == nil { // a call of changing would exceed the inlining budget
		st.openChange()
	}
	st.counts.Published++
}

func (st *Stats) countRelieved() { st.totals.Relieved++ }

// countBundled counts the further messages of a bundle that countPublished has counted.
func (st *Stats) countBundled(more uint16) { st.counts.Published += uint64(more) }

// countChunk counts the messages of a chunk, which need no ack.
func (st *Stats) countChunk(s *Session, messages uint64) {
	st.changing()
	st.counts.DeliveredSettled += messages
	s.counts.DeliveredSettled += messages
	st.totals.ByProtocol[s.Protocol].DeliveredSettled += messages
}

// countDelivery counts a delivery to a consumer, or a basic.get.
func (st *Stats) countDelivery(s *Session, got, noAck, redelivered bool) {
	st.changing()
	total := &st.totals.ByProtocol[s.Protocol]
	switch {
	case got && noAck:
		st.counts.GotSettled++
		s.counts.GotSettled++
		total.GotSettled++
	case got:
		st.counts.Got++
		s.counts.Got++
		total.Got++
	case noAck:
		st.counts.DeliveredSettled++
		s.counts.DeliveredSettled++
		total.DeliveredSettled++
	default:
		st.counts.Delivered++
		s.counts.Delivered++
		total.Delivered++
	}
	if redelivered {
		st.counts.Redelivered++
		s.counts.Redelivered++
		total.Redelivered++
	}
}

// countShown counts an observer's delivery, which is traffic of its channel and of the broker, but not of the queue.
func (st *Stats) countShown(s *Session, noAck bool) {
	if total := &st.totals.ByProtocol[s.Protocol]; noAck {
		s.counts.DeliveredSettled++
		total.DeliveredSettled++
	} else {
		s.counts.Delivered++
		total.Delivered++
	}
}

// countShownAcked counts the ack of such a delivery.
func (st *Stats) countShownAcked(s *Session) {
	s.counts.Acked++
	st.totals.ByProtocol[s.Protocol].Acked++
}

func (st *Stats) countEmptyGet(s *Session) {
	st.changing()
	st.counts.GotNothing++
	s.counts.GotNothing++
	st.totals.ByProtocol[s.Protocol].GotNothing++
}

func (st *Stats) countAcked(s *Session) {
	s.counts.Acked++
	st.countAckedBy(s.Protocol)
}

func (st *Stats) countAckedBy(p Protocol) {
	st.changing()
	st.counts.Acked++
	st.totals.ByProtocol[p].Acked++
}

func (st *Stats) countDead(cause Cause) {
	if st.q.stream != nil {
		return // rejecting a stream's message only restores credit
	}
	st.changing()
	fate := Dropped
	switch {
	case st.q.rules.DeadLetters && st.q.rules.LettersAtLeastOnce:
		fate = SentSurely
	case st.q.rules.DeadLetters:
		fate = SentOnce
	}
	st.totals.Died[cause][fate]++
	if cause == CauseMaxLength {
		st.removals.rare().overflowed++
	}
}

// Counts returns the channel's delivery and ack counters. The state lock is held.
func (s *Session) Counts() Counts { return s.counts }
