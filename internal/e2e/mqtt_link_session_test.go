package e2e_test

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/mqtttest"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
)

func startMQTTSite(t *testing.T) (b *brokertest.Broker, address string) {
	address = brokertest.FreeAddress(t, "127.0.0.1")
	return brokertest.Start(t, t.TempDir(), "--mqtt", address), address
}

func TestMQTTBridgeEndsOldSubscriptionsAfterAKill(t *testing.T) {
	t.Parallel()
	cloud, far := startMQTTSite(t)
	home, _ := startMQTTSite(t)
	home.Operate(t, "bridge", "add", "mqtt", "up", "mqtt://"+far, "first in 2")
	awaitBridge(t, cloud, "binding ls", "first")
	cloud.Stop()
	for _, topic := range []string{"second in 2", "third in 2"} {
		home.Operate(t, "bridge", "add", "mqtt", "up", "mqtt://"+far, topic, "--replace")
	}
	home.Kill()
	cloud = brokertest.Start(t, cloud.Dir, "--mqtt", far)
	brokertest.Start(t, home.Dir)
	brokertest.Eventually(t, "only the last subscription", func() bool {
		bindings := cloud.Operate(t, "binding", "ls")
		return strings.Contains(bindings, "third") && !strings.Contains(bindings, "first")
	})
}

func TestBacklogOfARemovedMQTTTopicIsSetAside(t *testing.T) {
	t.Parallel()
	cloud, far := startMQTTSite(t)
	home, near := startMQTTSite(t)
	add := func(topic string) {
		home.Operate(t, "bridge", "add", "mqtt", "up", "mqtt://"+far, topic+" both 1", "--replace")
	}
	add("old")
	awaitBridge(t, cloud, "binding ls", "old")
	elsewhere := brokertest.FreeAddress(t, "127.0.0.1")
	cloud = cloud.Restart(t, "--mqtt", elsewhere)
	for _, address := range []string{near, elsewhere} {
		dialPeer(t, address, "", "app", nil).publish("old", "waiting", false)
	}
	add("new")
	cloud.Restart(t, "--mqtt", far)
	awaitBridge(t, home, "attention", "2 messages set aside")
}

func TestAbsentSubscriberLearnsThatABridgeIsConnected(t *testing.T) {
	t.Parallel()
	_, far := startMQTTSite(t)
	home, _ := startMQTTSite(t)
	watch := func() *mqtttest.Client {
		c := mqtttest.DialClient(t, far, mqtt.V311, brokertest.Timeout)
		c.Connect("watcher", mqtttest.Stored)
		return c
	}
	absent := watch()
	absent.Subscribe(mqtttest.Filter("state", 1))
	absent.Disconnect()
	home.Operate(t, "bridge", "add", "mqtt", "up", "mqtt://"+far, "a", "--set", "mqtt-notifications=both", "--set", "mqtt-notification-topic=state")
	if m := watch().Message(); string(m.Payload) != "1" || m.QoS != 1 {
		t.Errorf("got %q with QoS %d", m.Payload, m.QoS)
	}
}

func TestSitesWithOneBridgeNameHaveTheirOwnSessions(t *testing.T) {
	t.Parallel()
	cloud, far := startMQTTSite(t)
	for _, name := range []string{"north", "south"} {
		site, _ := startMQTTSite(t)
		for _, topic := range []string{name, name + "ern"} {
			site.Operate(t, "bridge", "add", "mqtt", "up", "mqtt://"+far, topic+" in 1", "--replace")
			awaitBridge(t, cloud, "binding ls", topic)
		}
	}
	if queues := cloud.Operate(t, "queue", "ls"); strings.Count(queues, "mqtt-subscription-up") != 2 {
		t.Errorf("want one session for each site:\n%s", queues)
	}
}

func TestOverlappingMQTTPatternsGiveOneCopyOfEachMessage(t *testing.T) {
	t.Parallel()
	far := startMosquittoWith(t, findMosquitto(t), passwordFile("wide"), "user wide\ntopic #\n")
	home, near := startMQTTSite(t)
	here, there := dialPeer(t, near, "", "here", nil), dialPeer(t, far, "wide", "there", nil)
	here.subscribe("#")
	there.publish("ready/b", "yes", true)
	home.Operate(t, "bridge", "add", "mqtt", "up", "mqtt://wide:"+peerPassword+"@"+far, "a/+ in 0", "+/b in 1")
	here.receivedBefore("ready/b")
	for _, topic := range []string{"a/b", "a/b", "a/end"} {
		there.publish(topic, "x", false)
	}
	if got := here.receivedBefore("a/end"); !slices.Equal(got, []mqttMessage{{"a/b", "x"}, {"a/b", "x"}}) {
		t.Errorf("got %q", got)
	}
}

func TestFullQueueMakesNoMQTTBridgeRepeatAMessage(t *testing.T) {
	t.Parallel()
	for _, direction := range []string{"in", "out"} {
		source, from := startMQTTSite(t)
		destination, to := startMQTTSite(t)
		destination.Operate(t, "queue", "declare", "audit")
		destination.Operate(t, "policy", "set", "full", "^audit$", "max-length=0", "overflow=reject-publish")
		destination.Operate(t, "binding", "add", "amq.topic", "audit", "gate.set")
		owner, far := source, to
		if direction == "in" {
			owner, far = destination, from
		}
		owner.Operate(t, "bridge", "add", "mqtt", "up", "mqtt://"+far, "gate/# "+direction+" 1")
		awaitBridge(t, source, "binding ls", "gate")
		app, device := dialPeer(t, from, "", "app", nil), dialPeer(t, to, "", "device", nil)
		device.subscribe("#")
		app.publish("gate/set", "toggle", false)
		awaitBridge(t, owner, "attention", "set-aside.mqtt.up")
		app.publish("gate/end", "", false)
		if got := device.receivedBefore("gate/end"); len(got) != 1 {
			t.Errorf("%s: got %q", direction, got)
		}
	}
}

func TestConvertedBridgePublishesItsStateAtBothBrokers(t *testing.T) {
	t.Parallel()
	const topic = "$SYS/broker/connection/home/state"
	_, far := startMQTTSite(t)
	proxy := brokertest.StartProxy(t, far)
	flags, near := convertedFlags(t, "connection up\naddress "+proxy.Address+"\nremote_clientid home\ntopic a\n")
	brokertest.Start(t, t.TempDir(), flags...)
	watchers := []*mqttPeer{dialPeer(t, near, "", "", nil), dialPeer(t, far, "", "", nil)}
	for _, w := range watchers {
		w.subscribe(topic)
		w.awaitAll(mqttMessage{topic, "1"})
	}
	proxy.Cut()
	for _, w := range watchers {
		w.awaitAll(mqttMessage{topic, "0"})
		w.awaitAll(mqttMessage{topic, "1"})
	}
}

func TestBridgeAsksForItsALPNProtocol(t *testing.T) {
	t.Parallel()
	var offered brokertest.LockedBuffer
	far, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	defer far.Close()
	go func() {
		if conn, err := far.Accept(); err == nil {
			defer conn.Close()
			_ = tls.Server(conn, &tls.Config{GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
				fmt.Fprint(&offered, hello.SupportedProtos)
				return nil, errors.ErrUnsupported
			}}).Handshake()
		}
	}()
	home, _ := startMQTTSite(t)
	home.Operate(t, "bridge", "add", "mqtt", "up", "mqtts://"+far.Addr().String()+"?alpn=mqtt", "a")
	brokertest.Eventually(t, "the offer", func() bool { return offered.String() == "[mqtt]" })
}
