package queue

// Totals are what has happened in all queues of one type of a virtual host since the broker started, those that are deleted included.
// So they never fall. They are counted beside the queues' own numbers, under the same lock.
type Totals struct {
	Counts // without Published, which connections count
	// ByProtocol divides Counts by the protocol of the consumer. Queues count only here; [Agenda.Totals] adds it up.
	ByProtocol [Protocols]Counts
	// Died counts messages that their queues gave up, by cause and fate; Relieved those of them that had to find another queue and did.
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
	Protocols
)

// IsAMQP reports whether the protocol is a version of AMQP.
func (p Protocol) IsAMQP() bool { return p == AMQP091 || p == AMQP10 || p == AMQP010 }

// Fate is what becomes of a message that dies.
type Fate uint8

// The fates of a dead message.
const (
	Dropped    Fate = iota // nobody wants it
	SentOnce               // it goes to the dead-letter exchange, and is lost if no queue takes it there
	SentSurely             // it goes there, and stays until some queue takes it (DLX-11)
	fates
)

// Add adds others.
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

// Add adds others.
func (t *ByType) Add(o *ByType) {
	t.Classic.Add(&o.Classic)
	t.Quorum.Add(&o.Quorum)
	t.Stream.Add(&o.Stream)
}

// Totals returns what has happened in all queues. The state lock is held.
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

// totalsOf is where queues of a type are counted.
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

// countDelivery counts a message that a consumer of a channel gets, or its basic.get.
func (st *Stats) countDelivery(s *Session, got, settled, again bool) {
	st.changing()
	total := &st.totals.ByProtocol[s.Protocol]
	switch {
	case got && settled:
		st.counts.GotSettled++
		s.counts.GotSettled++
		total.GotSettled++
	case got:
		st.counts.Got++
		s.counts.Got++
		total.Got++
	case settled:
		st.counts.DeliveredSettled++
		s.counts.DeliveredSettled++
		total.DeliveredSettled++
	default:
		st.counts.Delivered++
		s.counts.Delivered++
		total.Delivered++
	}
	if again {
		st.counts.Redelivered++
		s.counts.Redelivered++
		total.Redelivered++
	}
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
		return // who rejects a message of a stream only gives back credit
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
}

// Counts returns what the channel has got and acknowledged. The state lock is held.
func (s *Session) Counts() Counts { return s.counts }
