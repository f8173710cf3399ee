package e2e_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
)

func TestConvertedBridgeCarriesSharedSubscriptions(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	for _, version := range []string{"mqttv311", "mqttv50"} {
		port := brokertest.FreePort(t)
		cloud, home := fmt.Sprint("127.0.0.1:", port), fmt.Sprint("127.0.0.1:", brokertest.FreePort(t))
		runMosquitto(t, findMosquitto(t), writeTestFile(t, "mosquitto.conf", fmt.Sprintf("listener %d 127.0.0.1\nallow_anonymous true\n", port)))
		there := dialPeer(t, cloud, "", "there", nil)
		there.publish("ready", "yes", true) // the bridge subscribes to it last
		definitions, _ := convertBridges(t, fmt.Sprintf("connection up\naddress %s\nbridge_protocol_version %s\n"+
			"topic $share/g/jobs/# in 1\ntopic # in 1 near/ $share/g/far/\ntopic $share/g/done/# out 1\ntopic ready in 1\n", cloud, version))
		brokertest.Start(t, t.TempDir(), "--mqtt", home, "--sync", "os", "--definitions", definitions, "--mqtt-anonymous-user", "anonymous")
		here := dialPeer(t, home, "", "here", nil)
		here.subscribe("#")
		here.awaitAll(mqttMessage{"ready", "yes"})
		there.publish("jobs/1", "first", false)
		there.publish("far/2", "second", false)
		here.awaitAll(mqttMessage{"jobs/1", "first"}, mqttMessage{"near/2", "second"})
		there.subscribe("done/#")
		here.publish("done/1", "third", false)
		there.awaitAll(mqttMessage{"done/1", "third"})
	}
}

// sharingSite is one end of a bridge with shared subscriptions. Its queue "all" collects every topic.
type sharingSite struct {
	*brokertest.Site
	t    *testing.T
	mqtt string
	want []string // in that queue
}

func startSharingSite(t *testing.T) *sharingSite {
	address := brokertest.FreeAddress(t, "127.0.0.1")
	s := &sharingSite{brokertest.StartSite(t, nil, "--mqtt", address, "--mqtt-anonymous-user", "guest"), t, address, nil}
	client := s.Connect(t, "/")
	client.Declare("all", brokertest.QueueSpec{Durable: true})
	client.Bind("all", "#", "amq.topic", nil)
	return s
}

// publish sends a message with QoS 2 to each topic. The topic is also its body.
func (s *sharingSite) publish(topics ...string) {
	s.t.Helper()
	p := dialPeer(s.t, s.mqtt, "", "publisher", nil)
	for _, topic := range topics {
		if code := p.Publish(mqtt.Publish{QoS: 2, ID: 1, Topic: []byte(topic), Payload: []byte(topic)}); code.Failed() {
			s.t.Fatalf("%s: %s", topic, code)
		}
	}
	p.Disconnect()
}

// expect waits for the next messages. It leaves all in their queue, because a kill could undo an ack.
func (s *sharingSite) expect(next ...string) {
	s.t.Helper()
	s.want = append(s.want, next...)
	var got []string
	client := s.Connect(s.t, "/")
	defer client.Disconnect()
	brokertest.Eventually(s.t, fmt.Sprint("the messages ", next), func() bool {
		d, ok, err := client.Chan.Get("all", false)
		check(s.t, err)
		if ok {
			got = append(got, string(d.Body))
		}
		return len(got) == len(s.want)
	})
	if !slices.Equal(got, s.want) {
		s.t.Fatalf("got %q, want %q", got, s.want)
	}
}

// awaitShare waits for the queue of a shared subscription, and for its binding, which comes a moment later.
func (s *sharingSite) awaitShare() {
	s.t.Helper()
	s.awaitQueues("mqtt-shared-", 1)
	brokertest.Eventually(s.t, "the binding of the shared subscription", func() bool {
		type binding struct{ Source, Destination string }
		var bindings []binding
		check(s.t, s.Request("GET", "/api/bindings", nil, &bindings))
		return slices.ContainsFunc(bindings, func(b binding) bool { return b.Source != "" && strings.HasPrefix(b.Destination, "mqtt-shared-") })
	})
}

// awaitQueues waits until so many queues have a name with the prefix.
func (s *sharingSite) awaitQueues(prefix string, want int) {
	s.t.Helper()
	brokertest.Eventually(s.t, fmt.Sprint(want, " queues named ", prefix), func() bool {
		type queue struct{ Name string }
		var queues []queue
		check(s.t, s.Request("GET", "/api/queues", nil, &queues))
		return len(slices.DeleteFunc(queues, func(q queue) bool { return !strings.HasPrefix(q.Name, prefix) })) == want
	})
}

func TestSharedSubscriptionsOfABridgeSurviveKillsAndEndWithIt(t *testing.T) {
	t.Parallel()
	for _, version := range []string{"5", "3.1.1"} {
		near, far := startSharingSite(t), startSharingSite(t)
		near.SetParameter(t, "shovel", "/", "up", map[string]any{
			"uri": "mqtt://" + far.mqtt, "mqtt-client-id": "near", "mqtt-version": version, "reconnect-delay": 1,
			"mqtt-topics": []string{"$share/g/up/# out 2", "up/# in 2", "$share/g/down/# in 2", "down/# out 2"},
		})
		near.awaitShare()
		far.awaitShare()
		far.publish("down/first")
		near.expect("down/first")
		far.expect("down/first")

		far.Kill()
		brokertest.Eventually(t, "the loss of the link", func() bool { return strings.Contains(near.Millrace.Operate(t, "bridge", "list"), "refused") })
		near.publish("up/1", "up/2")
		near.expect("up/1", "up/2")
		brokertest.Eventually(t, "a backlog of 2", func() bool {
			var link struct{ Backlog int }
			check(t, json.Unmarshal([]byte(near.Millrace.Operate(t, "bridge", "list", "--json")), &link))
			return link.Backlog == 2
		})
		near.Kill()
		far.Start(t)
		far.publish("down/1", "down/2")
		far.expect("down/1", "down/2")
		near.Start(t)
		near.expect("down/1", "down/2")
		far.expect("up/1", "up/2")

		// A message that arrives against the shared direction goes back once. A further round would come before the last messages.
		far.publish("up/back")
		far.expect("up/back", "up/back")
		near.expect("up/back")
		near.publish("down/back")
		near.expect("down/back", "down/back")
		far.expect("down/back")
		far.publish("down/last")
		near.expect("down/last")
		near.publish("up/last")
		near.expect("up/last")
		far.expect("down/last", "up/last")

		check(t, near.Request("DELETE", "/api/parameters/shovel/%2F/up", nil, nil))
		near.awaitQueues("mqtt-", 0)
		far.awaitQueues("mqtt-", 0)
	}
}
