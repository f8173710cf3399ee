package mqtttest

import (
	"fmt"
	"slices"

	"github.com/millrace-mq/millrace/internal/wire/mqtt"
)

// Session is the state that the standard requires a client to keep across connections. It does no I/O: its methods return the bytes
// to send. It is not safe for concurrent use.
type Session struct {
	version  mqtt.Version
	outgoing []exchange      // in the order of their publishes
	incoming map[uint16]bool // identifiers that wait for PUBREL
}

// exchange is a publish that waits for PUBACK or PUBCOMP.
type exchange struct {
	message  mqtt.Publish
	released bool // PUBREC has come
}

// NewSession returns an empty session.
func NewSession(v mqtt.Version) *Session { return &Session{version: v, incoming: map[uint16]bool{}} }

// InFlight returns the number of unfinished publishes.
func (s *Session) InFlight() int { return len(s.outgoing) }

// Uses reports whether an unfinished publish has this identifier.
func (s *Session) Uses(id uint16) bool { return s.index(id) >= 0 }

func (s *Session) index(id uint16) int {
	return slices.IndexFunc(s.outgoing, func(e exchange) bool { return e.message.ID == id })
}

// Publish begins the exchange of a message with QoS 1 or 2. The caller chooses a free identifier.
func (s *Session) Publish(m mqtt.Publish) []byte {
	s.outgoing = append(s.outgoing, exchange{message: m})
	return mqtt.AppendPublish(nil, s.version, &m)
}

// Resume returns the unanswered packets, which a new connection must repeat.
func (s *Session) Resume() (out []byte) {
	for _, e := range s.outgoing {
		if e.released {
			out = append(out, s.ack(mqtt.PUBREL, e.message.ID)...)
		} else {
			e.message.Dup = true
			out = mqtt.AppendPublish(out, s.version, &e.message)
		}
	}
	return out
}

// Result is the outcome of a packet from the broker.
type Result struct {
	Reply   []byte        // may be empty
	Message *mqtt.Publish // nil for an acknowledgement, and for a repeated message whose identifier still waits for PUBREL
	AckID   uint16        // the identifier of an acknowledgement
}

// Handle applies a PUBLISH or an acknowledgement. It returns an error for other packets, refusals and unknown identifiers.
func (s *Session) Handle(p mqtt.Packet) (Result, error) {
	if p.Type == mqtt.PUBLISH {
		return s.receive(p)
	}
	a, err := mqtt.ParseAck(p, s.version)
	r, at := Result{AckID: a.ID}, s.index(a.ID)
	switch {
	case err != nil:
	case p.Type == mqtt.PUBREL:
		delete(s.incoming, a.ID)
		r.Reply = s.ack(mqtt.PUBCOMP, a.ID)
	case at < 0:
		err = fmt.Errorf("%v for packet %d, which is not in use", p.Type, a.ID)
	case p.Type == mqtt.PUBREC && !a.Code.Failed():
		s.outgoing[at].released = true
		r.Reply = s.ack(mqtt.PUBREL, a.ID)
	case p.Type == mqtt.PUBACK && !a.Code.Failed() && s.outgoing[at].message.QoS == 1,
		p.Type == mqtt.PUBCOMP: // its code is "not found" if the PUBREL was repeated
		s.outgoing = slices.Delete(s.outgoing, at, at+1)
	default:
		err = fmt.Errorf("unexpected %v for packet %d: %v", p.Type, a.ID, a.Code)
	}
	return r, err
}

func (s *Session) receive(p mqtt.Packet) (Result, error) {
	m, err := mqtt.ParsePublish(p, s.version)
	if err != nil {
		return Result{}, err
	}
	r := Result{Message: &m}
	switch m.QoS {
	case 1:
		r.Reply = s.ack(mqtt.PUBACK, m.ID)
	case 2:
		if s.incoming[m.ID] {
			r.Message = nil
		}
		s.incoming[m.ID] = true
		r.Reply = s.ack(mqtt.PUBREC, m.ID)
	}
	return r, nil
}

func (s *Session) ack(kind mqtt.Type, id uint16) []byte {
	return mqtt.AppendAck(nil, s.version, mqtt.Ack{Type: kind, ID: id})
}
