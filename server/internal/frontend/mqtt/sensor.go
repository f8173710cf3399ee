package mqtt

import (
	"bytes"
	"slices"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/frontend/sensor"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// sensorLink is a connection from an MQTT-SN gateway; see package sensor. A sleeping sensor does not depend on that connection: whatever ends
// it, the will and the session's expiry wait until the sleep has run out.
type sensorLink struct{ *conn }

const (
	sensorBytes = 200 // estimates the memory of a state, without its topics and its will
	// deadlineSlack is by how many ms the logged end of a sleep may be early. It spares a short wake a second record.
	deadlineSlack = 250
)

var errNotAsleep = refusal.Errorf(refusal.Precondition, "no sleeping sensor has this client ID")

// requested completes the state in a CONNECT, and the packet's will, from the stored session. It returns nil for other clients.
func (c sensorLink) requested(p *mqtt.Connect, id string) (*sensor.State, error) {
	next := sensor.Parse(p.Properties)
	_, wakes := p.Properties.Text(mqtt.AuthenticationMethod)
	if next == nil && !wakes {
		return nil, nil
	}
	var stored sensor.State
	if found := c.stored(id); found != nil && !p.Clean && found.User == uint64(c.user()) {
		stored = *found
	}
	now := c.server.broker.Now()
	if wakes {
		if stored.LostAt <= now {
			return nil, errNotAsleep
		}
		next = &stored
		next.Paused, next.KeepsWill = true, true
	}
	if p.Will == nil && next.KeepsWill {
		p.Will = stored.Will
	}
	next.Will, next.Topics, next.User = nil, stored.Topics, uint64(c.user())
	next.Heard(now)
	if w := p.Will; w != nil {
		if len(w.Payload) > sensor.MaxWill {
			return nil, refusal.Errorf(refusal.Precondition, "a sensor's will is limited to %d bytes", sensor.MaxWill)
		}
		next.Will = &mqtt.Will{QoS: w.QoS, Retain: w.Retain, Topic: slices.Clone(w.Topic), Payload: slices.Clone(w.Payload)}
	}
	return next, c.checkGrowth(&stored, next)
}

func (c sensorLink) stored(id string) *sensor.State {
	c.server.mu.Lock()
	defer c.server.mu.Unlock()
	if one := c.server.mu.sessions[sessionKey{c.Client.VHost(), id}]; one != nil {
		return one.sensor.Load()
	}
	return nil
}

func (c sensorLink) checkGrowth(before, next *sensor.State) error {
	if sensorSize(next) <= sensorSize(before) {
		return nil
	}
	return c.Client.VHost().Memory.Objects.CheckMargin()
}

func sensorSize(s *sensor.State) int {
	switch {
	case s == nil:
		return 0
	case s.Will == nil:
		return sensorBytes + len(s.Topics)
	}
	return sensorBytes + len(s.Topics) + len(s.Will.Topic) + len(s.Will.Payload)
}

// update handles an AUTH.
func (c sensorLink) update(p mqtt.Packet) error {
	s := c.session
	fields, _ := mqtt.ParseDisconnect(p, c.version) // a malformed one has no state
	before, next := s.sensor.Load(), sensor.Parse(fields.Properties)
	if before == nil || next == nil {
		return mqtt.Errorf(mqtt.ProtocolError, "unexpected AUTH: no authentication method was negotiated")
	}
	next.Will, next.User = before.Will, before.User
	next.Heard(c.server.broker.Now())
	if fault := quotaError(c.checkGrowth(before, next)); fault != nil {
		return fault
	}
	if err := c.flush(); err != nil {
		return err
	}
	changed := next.Sleep != before.Sleep || next.LostAt > before.LostAt+deadlineSlack || !bytes.Equal(next.Topics, before.Topics)
	if !changed {
		next.LostAt = before.LostAt
	}
	s.sensor.Store(next)
	var answer mqtt.Disconnect
	if c.grantCredit(next) {
		answer.Code = sensor.MessagesWait
	}
	if changed {
		s.dirty = true
		s.recount()
		if err := c.withRoom(func() error { return s.store() }); err != nil {
			return err
		}
		if err := c.server.broker.AwaitAllSafe(); err != nil { // the answer promises the state
			return err
		}
	}
	c.out.add(c.conn, func(dst []byte) []byte { return sensor.AppendAuth(dst, answer) })
	return nil
}

// grantCredit pauses or resumes the consumers, and reports whether their queues had messages. A paused sensor's messages stay in the
// queue, where they expire, count towards limits and can be purged.
func (c sensorLink) grantCredit(state *sensor.State) (waiting bool) {
	vh := c.Client.VHost()
	for _, consumer := range append(slices.Clip(c.members), c.consumer) {
		if consumer == nil {
			continue
		}
		if q := vh.QueueNamed(consumer.QueueName()); q != nil && vh.QueueLength(q).Ready > 0 {
			waiting = true
		}
		c.Client.ChangeCredit(consumer, false, func(credit *queue.Credit) { *credit = creditOf(state) })
	}
	return waiting
}

func creditOf(state *sensor.State) queue.Credit {
	if state.Paused {
		return queue.Credit{Bytes: queue.Unlimited}
	}
	return queue.Credit{Messages: queue.Unlimited, Bytes: queue.Unlimited}
}

var _ broker.Creditor = (*conn)(nil)

// ReportCredit implements [broker.Creditor]. MQTT has no packet for it.
func (*conn) ReportCredit(queue.CreditReport) {}

// TakenBack implements [broker.Creditor]. MQTT deliveries never time out.
func (*conn) TakenBack(*queue.Consumer, queue.Tag) {}

// lostAt returns when the session's sleeping sensor counts as lost, in ms, or 0 if it has none.
func (s *session) lostAt() int64 {
	if state := s.sensor.Load(); state != nil {
		return state.LostAt
	}
	return 0
}

// endSleep makes the session that of an ordinary absent client.
func (s *session) endSleep() {
	if s.lostAt() != 0 {
		state := *s.sensor.Load()
		state.Sleep, state.LostAt, s.dirty = 0, 0, true
		s.sensor.Store(&state)
	}
}
