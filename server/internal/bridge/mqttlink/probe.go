package mqttlink

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
)

// Before MQTT 5.0, and for QoS 0, a broker can refuse a message only by hanging up. That looks like an outage, and does not say which message
// it was. So the messages in flight become suspects, and the next connection sends each as a probe: alone, after a PINGRESP has shown that
// the broker accepts all that came before. A hang-up then is a strike against that message.

// maxStrikes is how many strikes set a message aside. One is enough if the broker gives a reason, or has refused the topic's last message.
const maxStrikes = 3

// ErrStrike is in the error of [Run] if a broker has hung up on one message. The caller should connect again without the usual delay.
var ErrStrike = errors.New("hangs up on a message")

// Suspects is what one direction of a link has learnt from earlier connections. The zero value is ready.
type Suspects struct {
	strikes map[suspect]int
	topics  map[uint64]bool // whose next message is a probe; true if the last was set aside
	cause   error           // of the last strike
	hungUp  time.Time

	// unsent has the identifiers of the QoS 2 messages that the link has acked itself. The destination might hang up on their PUBREL too.
	unsent map[uint16]bool
	// retained has the retained QoS 0 messages that were set aside. Every connection fetches them again.
	retained map[content]bool
}

type suspect struct {
	id uint16
	content
}

// probe is a lane's part of the search.
type probe struct {
	message  *message // in flight, or nil
	requests int64    // End.requests once it is written
	pings    []int64  // End.requests at each unanswered PINGREQ
	accepted int64    // and at the last answered one

	watchesQoS0 bool             // the last hang-up was recent; a single one is not worth a round trip for each topic
	topics      map[uint64]bool  // of the QoS 0 messages since the last PINGRESP
	skip        map[content]bool // the part of Suspects.retained that this connection has yet to fetch
}

func (s *Suspects) newProbe() probe {
	return probe{watchesQoS0: time.Since(s.hungUp) < time.Minute, skip: maps.Clone(s.retained)}
}

func (s *Suspects) noteSetAside(m *message) {
	delete(s.strikes, suspect{m.ID, m.content()})
	if m.QoS == 0 && m.Retain {
		remember(&s.retained, m.content(), true)
	}
}

// screenLocked gives a new message its cause if it has had its last strike. It returns false for one that has been set aside already.
func (n *lane) screenLocked(m *message) bool {
	s := n.Suspects
	delete(s.unsent, m.ID)
	if len(s.strikes) > 0 && s.strikes[suspect{m.ID, m.content()}] >= maxStrikes {
		m.cause = s.cause
	}
	if len(s.retained) > 0 && m.QoS == 0 && m.Retain {
		if n.probe.skip[m.content()] {
			delete(n.probe.skip, m.content())
			return false
		}
		delete(s.retained, m.content())
	}
	return true
}

func (n *lane) suspectedLocked(m *message) (found bool) {
	s := n.Suspects
	if len(s.topics) > 0 {
		_, found = s.topics[m.topicHash()]
	}
	if !found && len(s.strikes) > 0 {
		_, found = s.strikes[suspect{m.ID, m.content()}]
	}
	return found
}

// startProbeLocked returns m if the destination has accepted all else.
func (n *lane) startProbeLocked(m *message) (next *message, needsPing bool) {
	p, requests := &n.probe, n.to.requests.Load()
	if n.unacked >= int(n.to.Window) || slices.ContainsFunc(n.open, func(other *message) bool { return other.stage == sent }) {
		return nil, false
	}
	if p.accepted != requests {
		return nil, len(p.pings) == 0
	}
	p.message, p.requests = m, requests+stepsPerRequest
	return m, false
}

// clearSuspicionLocked notes that the destination has not hung up on a message.
func (n *lane) clearSuspicionLocked(m *message) {
	if n.probe.message == m {
		n.probe.message = nil
		delete(n.Suspects.strikes, suspect{m.ID, m.content()})
		delete(n.Suspects.topics, m.topicHash())
	}
}

// ping sends a PINGREQ to the destination. The caller holds sending.
func (n *lane) ping() error {
	n.link.mu.Lock()
	n.probe.pings = append(n.probe.pings, n.to.requests.Load())
	n.link.mu.Unlock()
	return n.to.write(mqtt.AppendPing(nil, mqtt.PINGREQ))
}

func (n *lane) ponged() {
	n.link.mu.Lock()
	defer n.link.mu.Unlock()
	p := &n.probe
	if len(p.pings) == 0 {
		return
	}
	p.accepted, p.pings, p.topics = p.pings[0], p.pings[1:], nil
	if m := p.message; m != nil && m.stage != sent && p.accepted >= p.requests {
		n.clearSuspicionLocked(m)
	}
	chans.Signal(n.wake)
}

// blame updates the suspects if the lane's destination has hung up, and returns the error of the link. Its goroutines have ended.
func (n *lane) blame(err error, back *lane) error {
	lost, ok := errors.AsType[*lostError](err)
	if !ok || lost.end != n.to || errors.Is(err, os.ErrDeadlineExceeded) || lost.code > mqtt.UnspecifiedError && !blamesMessage(lost.code) {
		return err
	}
	s := n.Suspects
	s.hungUp = time.Now()
	filter := back.subscriptions.unanswered()
	if m := n.probe.message; m != nil && n.probe.requests == n.to.requests.Load() && filter == "" {
		return n.strike(m, lost)
	}
	for _, m := range n.open {
		if key := (suspect{m.ID, m.content()}); m.stage == sent {
			remember(&s.strikes, key, s.strikes[key])
		}
	}
	for topic := range n.probe.topics {
		remember(&s.topics, topic, s.topics[topic])
	}
	if filter != "" {
		return fmt.Errorf("%w, before an answer about the filter %q", err, filter)
	}
	return err
}

func (n *lane) strike(m *message, lost *lostError) error {
	s, key := n.Suspects, suspect{m.ID, m.content()}
	s.cause = fmt.Errorf("%s %w with the topic %.255q", n.to.uri, ErrStrike, m.mapped)
	if lost.code.Failed() {
		s.cause = fmt.Errorf("%w: %s", s.cause, lost.code)
	}
	strikes := s.strikes[key] + 1
	if strikes >= maxStrikes || blamesMessage(lost.code) || s.topics[key.topic] {
		strikes = maxStrikes
		remember(&s.topics, key.topic, true)
	}
	if m.stage == sent { // the source sends it again
		remember(&s.strikes, key, strikes)
		return s.cause
	}
	if err := n.SetAside(m.Publish, m.mapped, s.cause); err != nil {
		return fmt.Errorf("%s; the message cannot be set aside: %w", s.cause.Error(), err)
	}
	s.noteSetAside(m)
	return s.cause
}
