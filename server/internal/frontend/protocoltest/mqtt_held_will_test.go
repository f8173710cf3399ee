package protocoltest_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/wire/mqtt"
)

// plainWill sets the will "gone" on the topic "state", and does not retain it.
func plainWill(c *mqtt.Connect) {
	c.Will = &mqtt.Will{Topic: []byte("state"), Payload: []byte("gone"), QoS: 1}
}

// nameless connects clients that leave their identifiers to the broker.
func (s *timedSite) nameless(count int, options ...func(*mqtt.Connect)) (clients []*mqttPeer) {
	s.t.Helper()
	for range count {
		clients = append(clients, connectMQTT(s.t, s.address, mqtt.V5, "", options...))
	}
	return clients
}

// wantWills disconnects the clients, ends the grace, and checks all that the subscription of watchState has received.
func (s *timedSite) wantWills(received string, clients ...*mqttPeer) {
	s.t.Helper()
	for _, c := range clients {
		c.Disconnect()
	}
	s.grace = -1
	s.handOver(0)
	s.send("state")
	watcher := s.resume("watcher", true)
	watcher.expect(strings.TrimSpace(received + " state=x/1"))
	watcher.Disconnect()
}

func TestDeviceThatIsBackUnderAnotherIDIsNotReportedOffline(t *testing.T) {
	for name, will := range map[string]func(*mqtt.Connect){"plain": plainWill, "retained": retainedWill("state", 0)} {
		t.Run(name, func(t *testing.T) {
			s := newLeaderSite(t)
			s.watchState()
			s.handOver(0, append(s.nameless(1, will), s.resume("first", false, will))...)
			s.handOver(0, s.nameless(1, will)[0].announce(), s.resume("second", false, will)) // as in a rolling restart
			s.wantWills("state=online/1", append(s.nameless(1, will), s.resume("third", false, will))...)
		})
	}
}

func TestEachGoneDeviceOfAFleetWithOneWillIsReported(t *testing.T) {
	for name, will := range map[string]func(*mqtt.Connect){"plain": plainWill, "retained": retainedWill("state", 0)} {
		t.Run(name, func(t *testing.T) {
			s := newLeaderSite(t)
			s.watchState()
			named := func() (clients []*mqttPeer) {
				for i := range 3 {
					clients = append(clients, connectMQTT(t, s.address, mqtt.V5, fmt.Sprint(i), will))
				}
				return clients
			}
			s.handOver(0, append(s.nameless(7, will), named()...)...)
			back := []*mqttPeer{s.nameless(1, will)[0].announce()}
			back = append(append(back, s.nameless(4, will)...), named()...)
			s.wantWills("state=online/1 state=gone/1 state=gone/1", back...)
		})
	}
}

func TestDeviceThatReconnectsOftenCancelsOnlyOneWill(t *testing.T) {
	s := newLeaderSite(t)
	s.watchState()
	s.handOver(0, s.nameless(3, plainWill)...)
	for range 3 {
		c := s.nameless(1, plainWill)[0]
		c.Send(mqtt.AppendDisconnect(nil, mqtt.V5, &mqtt.Disconnect{}))
		c.hangUp()
	}
	s.nameless(1, plainWill)[0].hangUp() // publishes its will at once
	s.wantWills("state=gone/1 state=gone/1 state=gone/1", s.nameless(1, plainWill)...)
}

func TestOtherDevicesCancelNoHeldWill(t *testing.T) {
	s := newLeaderSite(t)
	s.putUser("other")
	s.watchState()
	s.resume("known", false, plainWill).Disconnect()
	s.handOver(0, s.nameless(1, plainWill)...)
	others := []*mqttPeer{s.resume("known", true, plainWill)}
	for _, differs := range []func(*mqtt.Connect){
		login("other", "secret"),
		func(c *mqtt.Connect) { c.Will.Topic = []byte("another") },
		func(c *mqtt.Connect) { c.Will.Payload = []byte("another") },
		otherProperties,
		func(c *mqtt.Connect) { c.Will = nil },
	} {
		others = append(others, s.nameless(1, plainWill, differs)...)
	}
	s.wantWills("state=gone/1", others...)
}
