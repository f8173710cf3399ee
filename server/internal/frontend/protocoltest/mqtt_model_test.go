package protocoltest_test

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/mqtt"
)

// fleet is a set of mostly offline devices, and a model of the state that the server must keep for them.
type fleet struct {
	process
	random   *rand.Rand
	sent     int
	retained map[string]string         // payloads by topic
	sessions map[string]*sessionOfTest // by client identifier
}

type sessionOfTest struct {
	topics  map[string]bool
	waiting []string        // payloads
	seen    map[string]bool // payloads that may be redelivered after a crash
}

// Checkpoints and compaction run between the steps, so recovery has little to replay. The test fails if they drop any
// state.
func TestStoredStateFollowsAModelThroughCrashes(t *testing.T) {
	f := &fleet{process: startProcess(t), random: rand.New(rand.NewPCG(uint64(*killRounds), 5)), retained: map[string]string{}, sessions: map[string]*sessionOfTest{}}
	for round := range *killRounds {
		for range 1 + f.random.IntN(1+4*round) {
			f.step()
		}
		if f.random.IntN(2) == 0 {
			f.fillFiles()
		}
		<-time.After(time.Duration(f.random.IntN(400)) * time.Millisecond) // pause: the kill comes at a random time, after up to four checkpoints
		f.Running.Kill()
		if f.random.IntN(3) == 0 {
			if err := os.RemoveAll(filepath.Join(f.Config.Data, "index")); err != nil {
				t.Fatal(err)
			}
		}
		f.Start(f.T)
		f.checkRetained()
	}
	for id := range f.sessions {
		f.visit(id).Disconnect()
	}
}

func (f *fleet) step() {
	id, topic := fmt.Sprint("device-", f.random.IntN(4)), fmt.Sprint("t/", f.random.IntN(6))
	switch f.random.IntN(8) {
	case 0, 1:
		c := f.visit(id)
		c.SubscribeWith(mqtt.Subscribe{Filters: []mqtt.Filter{{Name: []byte(topic), Options: mqtt.Options{QoS: uint8(1 + f.random.IntN(2)), RetainHandling: 2}}}})
		f.sessions[id].topics[topic] = true
		c.Disconnect()
	case 2:
		c := f.visit(id)
		c.Unsubscribe(topic)
		delete(f.sessions[id].topics, topic)
		c.Disconnect()
	case 3:
		f.passer(id).Disconnect()
		delete(f.sessions, id)
	case 4:
		f.publish(topic, "", true)
	default:
		f.sent++
		f.publish(topic, fmt.Sprint(f.sent), f.random.IntN(2) == 0)
	}
}

// passer connects with a clean start and leaves no session behind.
func (f *fleet) passer(id string) *mqttPeer {
	c := dial(f.T, f.MQTT, mqtt.V5)
	c.ConnectWith(hello(mqtt.V5, id))
	return c
}

func (f *fleet) publish(topic, payload string, retain bool) {
	c := f.passer("publisher")
	c.Publish(mqtt.Publish{Topic: []byte(topic), Payload: []byte(payload), QoS: 1, Retain: retain})
	c.Disconnect()
	if retain && payload == "" {
		delete(f.retained, topic)
	} else if retain {
		f.retained[topic] = payload
	}
	for _, s := range f.sessions {
		if s.topics[topic] && payload != "" {
			s.waiting = append(s.waiting, payload)
		}
	}
}

// visit connects a device and receives its queued messages. A message to the device's own topic marks the end of the
// backlog.
func (f *fleet) visit(id string) *mqttPeer {
	c, s := dial(f.T, f.MQTT, mqtt.V5), f.sessions[id]
	if present := c.ConnectWith(hello(mqtt.V5, id, kept)); present != (s != nil) {
		f.T.Fatalf("%s: session present is %v", id, present)
	}
	if s == nil {
		c.subscribe(id + ":1")
		f.sessions[id] = &sessionOfTest{topics: map[string]bool{id: true}, seen: map[string]bool{"": true}}
		return c
	}
	f.sent++
	last := fmt.Sprint(f.sent)
	var got []string
	for f.publish(id, last, false); !s.seen[last]; {
		m := c.Message()
		c.Ack(mqtt.PUBACK, m.ID)
		if !s.seen[string(m.Payload)] {
			got, s.seen[string(m.Payload)] = append(got, string(m.Payload)), true
		}
	}
	if !slices.Equal(got, s.waiting) {
		f.T.Fatalf("%s got %v, want %v", id, got, s.waiting)
	}
	s.waiting = nil
	return c
}

// fillFiles fills a few log files with messages that are no longer needed afterwards.
func (f *fleet) fillFiles() {
	c := f.passer("noisy")
	c.subscribe("noise:0")
	for range 100 {
		c.Publish(mqtt.Publish{Topic: []byte("noise"), Payload: make([]byte, 50<<10)})
		c.Message()
	}
	c.Disconnect()
}

func (f *fleet) checkRetained() {
	c, got := f.passer("reader"), map[string]string{}
	f.publish("t/last", "retained behind all others", true)
	for c.subscribe("t/#:0"); got["t/last"] == ""; {
		m := c.Message()
		got[string(m.Topic)] = string(m.Payload)
	}
	c.Disconnect()
	if !maps.Equal(got, f.retained) {
		f.T.Fatalf("retained are %v, want %v", got, f.retained)
	}
}
