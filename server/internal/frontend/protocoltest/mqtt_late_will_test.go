package protocoltest_test

import (
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/testsize"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
)

// announce publishes the retained state "online".
func (p *mqttPeer) announce() *mqttPeer {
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
	reader := connectMQTT(s.t, s.address, mqtt.V5, "reader")
	reader.subscribe("state:1")
	reader.expect("state=" + retained + "/1r")
	reader.Disconnect()
}

func TestHeldWillYieldsToANewerRetainedMessage(t *testing.T) {
	s := newLeaderSite(t)
	s.watchState()
	s.handOver(0, connectMQTT(t, s.address, mqtt.V5, "first", retainedWill("state", 0)))
	connectMQTT(t, s.address, mqtt.V5, "second").announce().Disconnect()
	s.handOver(time.Minute)
	s.has("[watcher]", "[state]")
	s.grace = -1
	s.handOver(time.Minute)
	s.wantStates("state=online/1 state=gone/1", "online")
}

// otherProperties changes a will so that it no longer cancels an earlier one.
func otherProperties(c *mqtt.Connect) {
	c.Will.Properties = c.Will.Properties.AppendText(mqtt.CorrelationData, []byte("another"))
}

func TestHeldWillPrecedesTheAnnouncementOfItsDevice(t *testing.T) {
	s := newLeaderSite(t)
	s.watchState()
	s.handOver(0, connectMQTT(t, s.address, mqtt.V5, "first", retainedWill("state", 0)),
		s.resume("other", false, retainedWill("state", 0), func(c *mqtt.Connect) { c.Will.Payload = []byte("dead") }))
	back := connectMQTT(t, s.address, mqtt.V5, "second", retainedWill("state", 0), otherProperties).announce()
	s.deleteAll("other") // makes its will due
	s.wantStates("state=gone/1 state=online/1 state=dead/1", "online")
	back.Disconnect()
}

func TestHeldWillIsNotRetainedOnceItsDeviceIsBack(t *testing.T) {
	s := newLeaderSite(t)
	s.watchState()
	s.handOver(0, s.resume("first", false, retainedWill("state", 0)).announce())
	back := connectMQTT(t, s.address, mqtt.V5, "second", retainedWill("state", 0), otherProperties)
	s.deleteAll("first") // makes its will due
	s.wantStates("state=online/1 state=gone/1", "online")
	back.hangUp()
	s.wantStates("state=gone/1", "gone")
}

func TestHeldWillIsRetainedIfOnlyOtherDevicesAreBack(t *testing.T) {
	s := newLeaderSite(t)
	s.putUser("other")
	s.watchState()
	will := retainedWill("state", 0)
	s.handOver(0, s.resume("alive", false, will), s.resume("dead", false, will).announce())
	s.resume("alive", true, will).Disconnect()
	connectMQTT(t, s.address, mqtt.V5, "user", will, login("other", "secret")).Disconnect()
	connectMQTT(t, s.address, mqtt.V5, "payload", will, func(c *mqtt.Connect) { c.Will.Payload = []byte("dead") }).Disconnect()
	s.deleteAll("dead")
	s.wantStates("state=online/1 state=gone/1", "gone")
}

func TestDevicesWithTheSameWillAreToldApart(t *testing.T) {
	s := newLeaderSite(t)
	s.watchState()
	will := retainedWill("state", 0)
	s.handOver(0, s.resume("quick", false, will), s.resume("slow", false, will), s.resume("dead", false, will))
	back := s.resume("quick", true, will).announce()
	s.resume("slow", true, will).Disconnect()
	s.deleteAll("dead")
	s.wantStates("state=online/1 state=gone/1", "online")
	back.Disconnect()
}

// hangUp ends the connection without a packet, and waits until the broker has handled that.
func (p *mqttPeer) hangUp() {
	p.t.Helper()
	if err := p.Socket.(*net.TCPConn).CloseWrite(); err != nil {
		p.t.Fatal(err)
	}
	p.ExpectClose()
	p.Close()
}

func TestWillOfAHalfOpenConnectionYieldsToItsSuccessor(t *testing.T) {
	t.Parallel()
	s := newTimedSite(t)
	s.watchState()
	first := connectMQTT(t, s.address, mqtt.V5, "first", retainedWill("state", 0))
	second := connectMQTT(t, s.address, mqtt.V5, "second", retainedWill("state", 0)).announce()
	first.hangUp()
	s.wantStates("state=online/1 state=gone/1", "online")
	second.hangUp()
	s.wantStates("state=gone/1", "gone")
}

func TestOrdinaryWillReplacesTheMessagesOfOthers(t *testing.T) {
	t.Parallel()
	s := newTimedSite(t)
	s.watchState()
	earlier := connectMQTT(t, s.address, mqtt.V5, "earlier", retainedWill("state", 0))
	device := connectMQTT(t, s.address, mqtt.V5, "device", retainedWill("state", 0))
	earlier.announce().Disconnect()
	connectMQTT(t, s.address, mqtt.V5, "tool").announce().Disconnect()
	device.hangUp()
	s.wantStates("state=online/1 state=online/1 state=gone/1", "gone")
}

func TestLateWillLeavesAClearedTopicEmpty(t *testing.T) {
	t.Parallel()
	s := newTimedSite(t)
	tool := connectMQTT(t, s.address, mqtt.V5, "tool")
	tool.retain("cleared", "deleted")
	for i, topic := range []string{"cleared", "deleted", "empty", "untouched"} {
		s.resume(fmt.Sprint(i), false, retainedWill(topic, 600)).DisconnectWithWill()
	}
	for _, topic := range []string{"cleared", "empty"} {
		tool.Publish(mqtt.Publish{Topic: []byte(topic), QoS: 1, Retain: true})
	}
	s.deleteAll("deleted")
	s.crashFor(20*time.Minute, tool)
	s.has("[0 1 2 3]", "[untouched]")
}

func TestWillThatRacesWithAnAnnouncementLoses(t *testing.T) {
	t.Parallel()
	s := newTimedSite(t)
	for range testsize.Pick(5, 20, 500) {
		first := connectMQTT(t, s.address, mqtt.V5, "first", retainedWill("state", 0))
		second := connectMQTT(t, s.address, mqtt.V5, "second", retainedWill("state", 0))
		second.Send(second.PublishPacket(mqtt.Publish{Topic: []byte("state"), Payload: []byte("online"), QoS: 1, ID: 1, Retain: true}))
		first.hangUp()
		second.ExpectAck(mqtt.PUBACK, 1)
		second.subscribe("state:1")
		second.expect("state=online/1r")
		second.Disconnect()
	}
}

func TestWillAtAKeepAliveTimeoutReplacesOnlyOlderMessages(t *testing.T) {
	t.Parallel()
	s := newTimedSite(t)
	s.watchState()
	brief := func(c *mqtt.Connect) { c.KeepAlive = 2 }
	connectMQTT(t, s.address, mqtt.V5, "alone", retainedWill("state", 0), brief).announce().ExpectClose(mqtt.KeepAliveTimeout)
	s.wantStates("state=online/1 state=gone/1", "gone")

	first := connectMQTT(t, s.address, mqtt.V5, "first", retainedWill("state", 0), brief)
	connectMQTT(t, s.address, mqtt.V5, "second").announce().Disconnect()
	first.ExpectClose(mqtt.KeepAliveTimeout)
	s.wantStates("state=online/1 state=gone/1", "online")
}

func TestHeldWillsReplaceAnOlderRetainedMessage(t *testing.T) {
	s := newLeaderSite(t)
	s.watchState()
	s.grace = -1
	s.handOver(0, connectMQTT(t, s.address, mqtt.V5, "one", retainedWill("state", 0)),
		connectMQTT(t, s.address, mqtt.V5, "other", retainedWill("state", 0)).announce())
	s.wantStates("state=online/1 state=gone/1 state=gone/1", "gone")
}

func TestDelayedWillIsSentButKeepsANewerRetainedMessage(t *testing.T) {
	s := newTimedSite(t)
	s.watchState()
	s.handOver(0, s.resume("first", false, retainedWill("state", 600)))
	connectMQTT(t, s.address, mqtt.V5, "second").announce().Disconnect()
	s.handOver(20 * time.Minute)
	s.wantStates("state=online/1 state=gone/1", "online")
}
