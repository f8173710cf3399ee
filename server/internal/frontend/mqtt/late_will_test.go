package mqtt_test

import (
	"testing"
	"time"

	"github.com/millrace-mq/millrace/server/mqtt"
)

// announce publishes the retained state "online".
func (p *peer) announce() *peer {
	p.Publish(mqtt.Publish{Topic: []byte("state"), Payload: []byte("online"), QoS: 1, Retain: true})
	return p
}

// watchState leaves a stored subscription to the state.
func (s *timedSite) watchState() {
	watcher := s.resume("watcher", false)
	watcher.subscribe("state:1")
	watcher.Disconnect()
}

// wantStates checks all that the subscription of watchState has received, and the retained state.
func (s *timedSite) wantStates(received, retained string) {
	s.t.Helper()
	s.send("state")
	watcher := s.resume("watcher", true)
	watcher.expect(received + " state=x/1")
	watcher.Disconnect()
	reader := client(s.t, s.address, mqtt.V5, "reader")
	reader.subscribe("state:1")
	reader.expect("state=" + retained + "/1r")
	reader.Disconnect()
}

func TestHeldWillYieldsToANewerRetainedMessage(t *testing.T) {
	s := newLeaderSite(t)
	s.watchState()
	s.handOver(0, client(t, s.address, mqtt.V5, "first", retainedWill("state", 0)))
	client(t, s.address, mqtt.V5, "second").announce().Disconnect()
	s.handOver(time.Minute)
	s.has("[watcher]", "[state]")
	s.grace = -1
	s.handOver(time.Minute)
	s.wantStates("state=online/1 state=gone/1", "online")
}

func TestHeldWillIsDroppedOnlyIfItsDeviceIsBack(t *testing.T) {
	s := newLeaderSite(t)
	s.watchState()
	s.handOver(0, s.resume("old-1", false, retainedWill("state", 0)),
		s.resume("old-2", false, retainedWill("state", 0), func(c *mqtt.Connect) { c.Will.Payload = []byte("dead") }))
	back := client(t, s.address, mqtt.V5, "second", retainedWill("state", 0)).announce()
	s.deleteAll("old-") // makes their wills due
	s.wantStates("state=online/1 state=dead/1", "online")
	back.Disconnect()
}

func TestWillAtAKeepAliveTimeoutReplacesOnlyOlderMessages(t *testing.T) {
	t.Parallel()
	s := newTimedSite(t)
	s.watchState()
	brief := func(c *mqtt.Connect) { c.KeepAlive = 2 }
	client(t, s.address, mqtt.V5, "alone", retainedWill("state", 0), brief).announce().ExpectClose(mqtt.KeepAliveTimeout)
	s.wantStates("state=online/1 state=gone/1", "gone")

	first := client(t, s.address, mqtt.V5, "first", retainedWill("state", 0), brief)
	client(t, s.address, mqtt.V5, "second").announce().Disconnect()
	first.ExpectClose(mqtt.KeepAliveTimeout)
	s.wantStates("state=online/1 state=gone/1", "online")
}

func TestHeldWillsReplaceAnOlderRetainedMessage(t *testing.T) {
	s := newLeaderSite(t)
	s.watchState()
	s.grace = -1
	s.handOver(0, client(t, s.address, mqtt.V5, "one", retainedWill("state", 0)),
		client(t, s.address, mqtt.V5, "other", retainedWill("state", 0)).announce())
	s.wantStates("state=online/1 state=gone/1 state=gone/1", "gone")
}

func TestDelayedWillIsSentButKeepsANewerRetainedMessage(t *testing.T) {
	s := newTimedSite(t)
	s.watchState()
	s.handOver(0, s.resume("first", false, retainedWill("state", 600)))
	client(t, s.address, mqtt.V5, "second").announce().Disconnect()
	s.handOver(20 * time.Minute)
	s.wantStates("state=online/1 state=gone/1", "online")
}
