package e2e_test

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/mqtttest"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
)

func awaitBridge(t *testing.T, b *brokertest.Broker, command, text string) {
	t.Helper()
	var out string
	defer func() { t.Log(out) }()
	brokertest.Eventually(t, text, func() bool {
		out = brokertest.Run(t, append(strings.Fields(command), "--data", b.Dir)...).Stdout
		return strings.Contains(out, text)
	})
}

// tally resumes the session "watcher", and counts its messages by topic and payload until it has the last ones.
func tally(t *testing.T, address string, last ...string) map[string]int {
	c, session, counts := mqtttest.DialClient(t, address, mqtt.V5, brokertest.Timeout), mqtttest.NewSession(mqtt.V5), map[string]int{}
	c.Connect("watcher", mqtttest.Stored)
	for slices.ContainsFunc(last, func(m string) bool { return counts[m] == 0 }) {
		p, err := c.Read()
		check(t, err)
		result, err := session.Handle(p)
		check(t, err)
		if m := result.Message; m != nil {
			counts[fmt.Sprintf("%s %s", m.Topic, m.Payload)]++
		}
		c.Send(result.Reply)
	}
	return counts
}

// publishedAfterRelease counts how often Mosquitto has sent the bridge its nth QoS 2 message again after the PUBREL. Version 2.0.11 does that
// if it stops just after a client has reconnected. MQTT-4.3.3-6 forbids it, because every receiver must take that for a new message.
func publishedAfterRelease(t *testing.T, log string, n int) int {
	text, err := os.ReadFile(log)
	check(t, err)
	var ids []string
	sent := map[string]string{}
	for _, m := range regexp.MustCompile(`Sending (?:PUBLISH to \S+\.far \(d., q2, r., m(\d+)|PUBREL to \S+\.far \(m(\d+))`).FindAllStringSubmatch(string(text), -1) {
		if m[1] != "" && sent[m[1]] == "" {
			ids = append(ids, m[1])
		}
		sent[m[1]] += "publish "
		sent[m[2]] += "release "
	}
	return strings.Count(sent[ids[n]], "release publish")
}

func TestMQTTBridgeCarriesBothWaysThroughKills(t *testing.T) {
	t.Parallel()
	const messages = 100
	program, port := findMosquitto(t), brokertest.FreePort(t)
	far, packets := fmt.Sprint("127.0.0.1:", port), filepath.Join(t.TempDir(), "packets")
	conf := writeTestFile(t, "far.conf", fmt.Sprintf("listener %d 127.0.0.1\nuser root\nallow_anonymous true\nset_tcp_nodelay true\nmax_queued_messages 0\n"+
		"persistence true\npersistence_location %s/\nlog_type all\nlog_dest stderr\nlog_dest file %s\n", port, t.TempDir(), packets))
	stop, proxy := runMosquitto(t, program, conf), brokertest.StartProxy(t, far)
	flags, near := convertedFlags(t, "connection far\naddress "+proxy.Address+"\ntopic # both 2 near/ far/\n")
	b, sides := brokertest.Start(t, t.TempDir(), flags...), map[string]string{"near": near, "far": far}
	for side, other := range map[string]string{"near": "far", "far": "near"} {
		dialPeer(t, sides[side], "", "", nil).publish(side+"/state/"+side, "retained", true)
		p := dialPeer(t, sides[other], "", "", nil)
		p.subscribe(other + "/state/" + side)
		p.awaitAll(mqttMessage{other + "/state/" + side, "retained"})
		resumePeer(t, sides[other], "watcher", mqtttest.Filter(other+"/from/#", 2)).Disconnect()
	}
	proxy.StallAfter(0)
	for side, address := range sides {
		p := dialPeer(t, address, "", "", nil)
		for n := range 2 * messages {
			p.Publish(mqtt.Publish{QoS: uint8(1 + n%2), ID: 1, Topic: fmt.Appendf(nil, "%s/from/%[1]s/%d", side, 1+n%2), Payload: fmt.Append(nil, n/2)})
		}
	}
	for round := range 4 {
		proxy.StallAfter(2500)
		brokertest.Eventually(t, "messages in flight", proxy.Stalled)
		if round%2 == 0 {
			b.Kill()
			proxy.Cut()
			b = brokertest.Start(t, b.Dir, flags...)
		} else {
			stop(syscall.SIGTERM) // Mosquitto acks before it saves, so after SIGKILL it loses messages by itself
			proxy.Cut()
			stop = runMosquitto(t, program, conf)
		}
	}
	proxy.Resume()
	for side, address := range sides {
		name := func(from string, qos, n int) string { return fmt.Sprintf("%s/from/%s/%d %d", side, from, qos, n) }
		got := tally(t, address, name("near", 1, messages-1), name("near", 2, messages-1), name("far", 1, messages-1), name("far", 2, messages-1))
		for n := range messages {
			if side == "near" && got[name("far", 2, n)] > 1 {
				got[name("far", 2, n)] = max(got[name("far", 2, n)]-publishedAfterRelease(t, packets, n), 1)
			}
			for from := range sides {
				if once, least := got[name(from, 2, n)], got[name(from, 1, n)]; once != 1 || least == 0 || from == side && least > 1 {
					t.Errorf("%s has message %d from %s %d times with QoS 1, and %d times with QoS 2", side, n, from, least, once)
				}
			}
		}
	}
}

func TestRefusedMQTTBridgeIsNamedAndLosesNothing(t *testing.T) {
	t.Parallel()
	far := startMosquittoWith(t, findMosquitto(t), passwordFile("narrow", "wide"), "user narrow\ntopic up/open\nuser wide\ntopic #\n")
	near := brokertest.FreeAddress(t, "127.0.0.1")
	b, watcher := brokertest.Start(t, t.TempDir(), "--mqtt", near), dialPeer(t, far, "wide", "watcher", nil)
	watcher.subscribe("#")
	add := func(uri string) {
		b.Operate(t, "bridge", "add", "mqtt", "home", "mqtt://"+uri, "up/# out 1", "--replace")
	}
	add("narrow:wrong@" + far)
	awaitBridge(t, b, "attention", "login was refused")
	sensor := dialPeer(t, near, "", "sensor", nil)
	sensor.publish("up/open", "waits", false)
	add(near)
	awaitBridge(t, b, "bridge ls --json", "would circle")
	add("narrow:" + peerPassword + "@" + far)
	watcher.awaitAll(mqttMessage{"up/open", "waits"})
	b.Operate(t, "bridge", "delete", "home")
	brokertest.Eventually(t, "the end of the session", func() bool { return !strings.Contains(b.Operate(t, "queue", "ls"), "bridge-home") })
}

func TestMQTTBridgeSettlesRetainedConflictsAndSendsOneCopy(t *testing.T) {
	t.Parallel()
	far, near := startMosquittoWith(t, findMosquitto(t), passwordFile("wide"), "user wide\ntopic #\n"), brokertest.FreeAddress(t, "127.0.0.1")
	b := brokertest.Start(t, t.TempDir(), "--mqtt", near)
	here, there := dialPeer(t, near, "", "here", nil), dialPeer(t, far, "wide", "there", nil)
	here.subscribe("new/#", "ready")
	there.publish("ready", "yes", true)
	there.publish("state", "theirs", true)
	here.publish("state", "ours", true)
	b.Operate(t, "bridge", "add", "mqtt", "home", "mqtt://wide:"+peerPassword+"@"+far, "new/a in 2", "# both 1", "--set", "mqtt-version=3.1.1")
	here.receivedBefore("ready")
	there.publish("new/a", "once", false)
	there.publish("new/end", "", false)
	if got := here.receivedBefore("new/end"); len(got) != 1 {
		t.Errorf("got %q", got)
	}
	for _, p := range []*mqttPeer{here, there} {
		p.subscribe("state")
		p.awaitAll(mqttMessage{"state", "ours"})
	}
}

func TestMovedMQTTBridgeSendsOneCopyAndLeavesNoSubscription(t *testing.T) {
	t.Parallel()
	far := startMosquittoWith(t, findMosquitto(t), passwordFile("wide"), "user wide\ntopic #\n")
	near, first := brokertest.FreeAddress(t, "127.0.0.1"), brokertest.FreeAddress(t, "127.0.0.1")
	b, former := brokertest.Start(t, t.TempDir(), "--mqtt", near), brokertest.Start(t, t.TempDir(), "--mqtt", first)
	subscribed := func() bool { return strings.Contains(former.Operate(t, "binding", "ls"), "amq.topic") }
	b.Operate(t, "bridge", "add", "mqtt", "home", "mqtt://guest:guest@"+first, "a/+ in 2", "+/b in 1")
	brokertest.Eventually(t, "the subscription", subscribed)

	here, there := dialPeer(t, near, "", "here", nil), dialPeer(t, far, "wide", "there", nil)
	here.subscribe("#")
	there.publish("a/ready", "yes", true)
	b.Operate(t, "bridge", "add", "mqtt", "home", "mqtt://wide:"+peerPassword+"@"+far, "a/+ in 2", "+/b in 1", "--replace", "--yes")
	here.receivedBefore("a/ready")
	for _, topic := range []string{"a/b", "c/d", "a/end"} {
		there.publish(topic, "x", false)
	}
	if got := here.receivedBefore("a/end"); !slices.Equal(got, []mqttMessage{{"a/b", "x"}}) {
		t.Errorf("got %q", got)
	}
	brokertest.Eventually(t, "the end of the subscription", func() bool { return !subscribed() })
}
