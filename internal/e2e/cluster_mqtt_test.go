package e2e_test

import (
	"slices"
	"strconv"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/mqtttest"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
)

// mqttLeaderChanges are the ways in which a leader goes. The caller starts the node again.
var mqttLeaderChanges = []struct {
	name string
	make func(*testing.T, *brokertest.Cluster)
}{
	{"kill", func(t *testing.T, c *brokertest.Cluster) { c.Leader(t).Kill() }},
	{"transfer", func(t *testing.T, c *brokertest.Cluster) { c.Transfer(t, nil) }},
	{"stop", func(t *testing.T, c *brokertest.Cluster) {
		if code := c.Leader(t).Stop(); code != 0 {
			t.Fatalf("clean stop: exit code %d", code)
		}
	}},
}

func TestClusterKeepsMQTTSessionsAndRetainedMessages(t *testing.T) {
	t.Parallel()
	c := brokertest.StartCluster(t)
	startMQTTDevice(t, c, "away", "orders/#").stop()
	startMQTTDevice(t, c, "member", "$share/workers/jobs").stop()
	sender := startMQTTDevice(t, c, "sender", "")
	sender.publish("orders/1", "before", false)
	sender.publish("jobs", "before", false)
	sender.publish("state/door", "shut", true)
	sender.publish("state/door", "open", true)
	sender.publish("state/light", "on", true)
	sender.publish("state/light", "", true)

	c.Leader(t).Kill()
	sender.publish("orders/2", "after", false)
	sender.publish("jobs", "after", false)
	for id, want := range map[string][]mqttMessage{
		"away":   {{"orders/1", "before"}, {"orders/2", "after"}},
		"member": {{"jobs", "before"}, {"jobs", "after"}},
	} {
		d := startMQTTDevice(t, c, id, "")
		if got := d.take(2); !d.resumed || !slices.Equal(got, want) {
			t.Errorf("%s: session present is %v, and it got %v; want %v", id, d.resumed, got, want)
		}
	}

	// A change of leader forgets the retained messages that a new subscription is owed, so each attempt has a connection of its own.
	var retained []string
	brokertest.EventuallyWithin(t, brokertest.ClusterTimeout, "the retained messages", func() bool {
		l := dialMQTTLink(t, c.Follower(t), "")
		defer l.Close()
		l.send(l.SubscribePacket(mqtttest.Filter("state/light", 0), mqtttest.Filter("state/door", 0)))
		for packet, err := l.Read(); err == nil; packet, err = l.Read() {
			if m, _ := mqtt.ParsePublish(packet, mqtt.V5); packet.Type == mqtt.PUBLISH {
				retained = []string{string(m.Topic), string(m.Payload)}
				return true
			}
		}
		return false
	})
	if !slices.Equal(retained, []string{"state/door", "open"}) {
		t.Errorf("the first retained message is %q", retained)
	}

	// The two nodes that are left are a leader and a relay. An election may close the first connection before the second one does.
	nodes := c.Active()
	for range 2 {
		brokertest.EventuallyWithin(t, brokertest.ClusterTimeout, "a takeover across nodes", func() bool {
			first := dialMQTTLink(t, nodes[0], "meter", mqtttest.Stored)
			second := dialMQTTLink(t, nodes[1], "meter", mqtttest.Stored)
			defer second.Close()
			if !second.present {
				t.Fatal("the second connection does not get the session")
			}
			return first.awaitClose() == mqtt.SessionTakenOver
		})
		slices.Reverse(nodes)
	}
}

func TestClusterPublishesOnlyTheWillsOfAbsentMQTTClients(t *testing.T) {
	t.Parallel()
	c := brokertest.StartCluster(t, "--mqtt-will-grace", "1h")
	watcher := startMQTTDevice(t, c, "watcher", "wills/#")
	withWill := func(p *mqtt.Connect) { p.Will = &mqtt.Will{QoS: 2, Topic: append([]byte("wills/"), p.ClientID...)} }
	// published returns the wills that have come, once there are at least n.
	published := func(n int) (topics []string) {
		all := watcher.take(n)
		watcher.publish("wills/marker", "", false)
		for !slices.Contains(all, mqttMessage{topic: "wills/marker"}) {
			all = append(all, watcher.take(1)...)
		}
		for _, m := range all {
			if m.topic != "wills/marker" {
				topics = append(topics, m.topic)
			}
		}
		slices.Sort(topics)
		return topics
	}

	for _, change := range mqttLeaderChanges {
		leader := c.AwaitReady(t)
		dialMQTTLink(t, leader, "absent/"+change.name, withWill)
		dialMQTTLink(t, leader, "returning/"+change.name, withWill)
		change.make(t, c)
		_ = dialMQTTLink(t, c.Leader(t), "returning/"+change.name).Close()
		c.Start(t)
	}
	c.AwaitReady(t)
	relay := c.Follower(t)
	dialMQTTLink(t, relay, "relayed", withWill)
	relay.Kill()
	c.Start(t)
	if got := published(0); len(got) > 0 {
		t.Fatalf("within the grace: %v", got)
	}
	want := []string{"wills/absent/kill", "wills/absent/stop", "wills/absent/transfer", "wills/relayed"}

	c.Stop(t)
	for _, n := range c.Nodes {
		n.Flags = []string{"--mqtt-will-grace", "100ms"}
	}
	c.Start(t)
	if got := published(len(want)); !slices.Equal(got, want) {
		t.Errorf("after the grace: got %v, want %v", got, want)
	}
}

func TestClusterDeliversMQTTQoS2ExactlyOnce(t *testing.T) {
	t.Parallel()
	c := brokertest.StartCluster(t)
	subscriber, publisher := startMQTTDevice(t, c, "subscriber", "numbers"), startMQTTDevice(t, c, "publisher", "")
	sent, received := 0, 0
	receive := func(n int) {
		for _, m := range subscriber.take(n) {
			if received++; m.payload != strconv.Itoa(received) {
				t.Fatalf("got message %s, want %d", m.payload, received)
			}
		}
	}
	publisher.mu.Lock()
	publisher.onComplete = func() {
		sent++
		publisher.publishLocked("numbers", strconv.Itoa(sent), false)
	}
	for range 8 { // this many exchanges are under way at any time
		publisher.onComplete()
	}
	publisher.mu.Unlock()

	for _, change := range slices.Concat(mqttLeaderChanges, mqttLeaderChanges[:2]) {
		change.make(t, c)
		receive(0)
		receive(200)
		c.Start(t)
	}

	publisher.mu.Lock()
	publisher.onComplete = nil
	publisher.mu.Unlock()
	publisher.publish("numbers", strconv.Itoa(sent+1), false) // a copy of an earlier message would come before this one
	receive(sent + 1 - received)
	if received != sent+1 {
		t.Errorf("%d messages received, %d sent", received, sent+1)
	}
}
