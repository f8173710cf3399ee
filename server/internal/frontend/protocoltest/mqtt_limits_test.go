package protocoltest_test

import (
	"bytes"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/server"
)

func (s *site) limit(name string, bytes int) {
	s.t.Helper()
	s.api("PUT", "vhost-limits/%2F/"+name, fmt.Sprintf(`{"value":%d}`, bytes))
}

// wantQuota checks that a reply is a refusal that names a limit.
func wantQuota(t *testing.T, code mqtt.ReasonCode, p mqtt.Properties, limit string) {
	t.Helper()
	if reason, _ := p.Text(mqtt.ReasonString); code != mqtt.QuotaExceeded || !strings.Contains(string(reason), limit) {
		t.Errorf("got %v, %q; want a refusal that names %s", code, reason, limit)
	}
}

// refuses sends a message with QoS 1 or 2, and expects a refusal that names a limit.
func (p *mqttPeer) refuses(t *testing.T, m mqtt.Publish, limit string) {
	t.Helper()
	m.ID = 60_000
	p.Send(p.PublishPacket(m))
	a := p.ExpectAck([]mqtt.Type{1: mqtt.PUBACK, 2: mqtt.PUBREC}[m.QoS], m.ID)
	wantQuota(t, a.Code, a.Properties, limit)
}

func numberedAs(format string, n int) (all []string) {
	for i := range n {
		all = append(all, fmt.Sprintf(format, i))
	}
	return all
}

func TestRetainedMessagesAreReplacedAndClearedAtTheLimit(t *testing.T) {
	t.Parallel()
	s := newSite(t, server.Config{})
	s.limit("max-object-memory", 20_000)
	c, old := connectMQTT(t, s.address, mqtt.V5, "c"), connectMQTT(t, s.address, mqtt.V311, "old")
	c.retain(numberedAs("t/%03d", 500)...)
	c.refuses(t, mqtt.Publish{Topic: []byte("t/new"), Payload: []byte("x"), QoS: 1, Retain: true}, "max-object-memory of vhost '/'")
	old.Send(old.PublishPacket(mqtt.Publish{Topic: []byte("t/old"), Payload: []byte("x"), QoS: 1, ID: 1, Retain: true}))
	old.ExpectClose()
	if got := s.api("GET", "mqtt-retained?name=t/old", ""); got != "[]" {
		t.Errorf("a client of 3.1.1 has passed the limit: %s", got)
	}
	if code := c.retain("t/000"); code.Failed() {
		t.Errorf("replacing: %v", code)
	}
	c.Publish(mqtt.Publish{Topic: []byte("t/001"), Retain: true})
	if code := c.retain("t/new"); code.Failed() {
		t.Errorf("after clearing another topic: %v", code)
	}

	before := s.api("GET", "mqtt-retained", "")
	s.limit("max-object-memory", 1)
	s.restart()
	if after := s.api("GET", "mqtt-retained", ""); after != before {
		t.Errorf("a start above the limit has %s, want %s", after, before)
	}
}

func TestStoredSessionsGoOnAtTheLimit(t *testing.T) {
	t.Parallel()
	s := newSite(t, server.Config{})
	s.limit("max-object-memory", 20_000)
	c := s.resume("c", false)
	c.subscribe("r/#:1")
	c.Disconnect()
	connectMQTT(t, s.address, mqtt.V5, "filler").retain(numberedAs("r/%03d", 500)...)

	refused := dial(t, s.address, mqtt.V5)
	refused.Send(hello(mqtt.V5, "new", kept))
	a := refused.Connack()
	wantQuota(t, a.Code, a.Properties, "max-object-memory")
	connectMQTT(t, s.address, mqtt.V5, "clean", retainedWill("gone", 0))

	c = s.resume("c", true, retainedWill("gone", 3600))
	c.got(499) // the last one had QoS 1, and was refused
	if code := c.Publish(mqtt.Publish{Topic: []byte("a"), QoS: 2}); code.Failed() {
		t.Errorf("QoS 2: %v", code)
	}
	for id := range uint16(100) { // never released
		c.Send(c.PublishPacket(mqtt.Publish{Topic: []byte("a"), QoS: 2, ID: id + 1}))
	}
	for id := range uint16(100) {
		c.ExpectAck(mqtt.PUBREC, id+1)
	}
	c.refuses(t, mqtt.Publish{Topic: []byte("a"), QoS: 2}, "max-object-memory")
}

func TestSubscriptionsHaveALimit(t *testing.T) {
	t.Parallel()
	_, address := startMQTT(t, server.Config{MQTT: server.MQTTConfig{MaxSubscriptions: 2}})
	c := connectMQTT(t, address, mqtt.V5, "c")
	if got, want := c.subscribe("a:0", "b:0", "c:0", "a:1"), []mqtt.ReasonCode{0, 0, mqtt.QuotaExceeded, 1}; !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
	c.Unsubscribe("b")
	if got := c.subscribe("c:0"); got[0].Failed() {
		t.Errorf("after an UNSUBSCRIBE: %v", got)
	}
	// All reasons together would not fit in a reason string.
	if got := c.subscribe(numberedAs("many/%d:0", 3000)...); len(got) != 3000 || got[2999] != mqtt.QuotaExceeded {
		t.Errorf("%d codes for 3000 refused filters", len(got))
	}
	c.Send(mqtt.AppendSubscribe(nil, c.Version, mqtt.SUBSCRIBE, &mqtt.Subscribe{ID: 1, Filters: slices.Repeat([]mqtt.Filter{{Name: []byte("a")}}, 16_385)}))
	c.ExpectClose(mqtt.QuotaExceeded)
}

func TestPropertiesHaveALimit(t *testing.T) {
	t.Parallel()
	_, address := startMQTT(t, server.Config{})
	pairs := func(n, size int) mqtt.Properties {
		return bytes.Repeat(mqtt.Properties(nil).AppendPair([]byte("k"), bytes.Repeat([]byte("v"), size)), n)
	}
	c := connectMQTT(t, address, mqtt.V5, "c")
	if code := c.Publish(mqtt.Publish{Topic: []byte("a"), QoS: 1, Properties: pairs(1000, 100)}); code.Failed() {
		t.Errorf("at the limit: %v", code)
	}
	c.refuses(t, mqtt.Publish{Topic: []byte("a"), QoS: 1, Properties: pairs(1001, 0)}, "1000 user properties")
	c.refuses(t, mqtt.Publish{Topic: []byte("a"), QoS: 1, Properties: pairs(5, 60_000)}, "262144 bytes of properties")
	w := dial(t, address, mqtt.V5)
	w.Send(hello(mqtt.V5, "w", func(c *mqtt.Connect) { c.Will = &mqtt.Will{Topic: []byte("a"), Properties: pairs(1001, 0)} }))
	w.ExpectClose(mqtt.QuotaExceeded)
}

func TestLargePacketNeedsClientMemory(t *testing.T) {
	t.Parallel()
	s := newSite(t, server.Config{})
	s.limit("max-client-memory", 2<<20)
	c := connectMQTT(t, s.address, mqtt.V5, "c")
	c.subscribe("a:0")
	for i := range 4 { // together more than the limit
		m := mqtt.Publish{Topic: []byte("a"), Payload: bytes.Repeat([]byte{'a' + byte(i)}, 600_000)}
		c.Publish(m)
		if !bytes.Equal(c.Message().Payload, m.Payload) {
			t.Fatalf("message %d has changed", i)
		}
	}
	c.Send(mqtt.AppendPublishHead(nil, c.Version, &mqtt.Publish{Topic: []byte("a")}, 3<<20))
	d, err := mqtt.ParseDisconnect(c.Expect(mqtt.DISCONNECT), c.Version)
	if err != nil {
		t.Fatal(err)
	}
	wantQuota(t, d.Code, d.Properties, "max-client-memory")
}

func TestRetainedMessagesComeOnceAcrossAReconnect(t *testing.T) {
	t.Parallel()
	s := newSite(t, server.Config{})
	topics, device := numberedAs("r/%03d", 700), connectMQTT(t, s.address, mqtt.V5, "device")
	for i, topic := range topics {
		device.Send(device.PublishPacket(mqtt.Publish{Topic: []byte(topic), Payload: []byte("x"), QoS: 1, ID: uint16(i + 1), Retain: true}))
	}
	for i := range topics {
		device.ExpectAck(mqtt.PUBACK, uint16(i+1))
	}
	c := s.resume("c", false)
	c.subscribe("r/#:1", "r/#:1", "r/#:1")
	c.Message() // it stays unacked, and the search waits
	c.Disconnect()
	c = s.resume("c", true)
	c.expect(strings.Join(topics, "=x/1r ") + "=x/1r")
	s.send("r/marker")
	c.expect("r/marker=x/1")
}

// memory returns what the accounts of the default virtual host hold.
func (s *timedSite) memory() (objects, clients int64) {
	m := s.broker.Hosts()[0].Memory
	objects, _ = m.Objects.Usage()
	clients, _ = m.Clients.Usage()
	return objects, clients
}

func (s *timedSite) awaitMemory(objects, clients int64) {
	s.t.Helper()
	for deadline := time.Now().Add(eventTimeout); ; runtime.Gosched() {
		gotObjects, gotClients := s.memory()
		if gotObjects == objects && gotClients == clients {
			return
		}
		if time.Now().After(deadline) {
			s.t.Fatalf("the accounts hold %d and %d bytes, want %d and %d", gotObjects, gotClients, objects, clients)
		}
	}
}

func TestDeletingEverythingEmptiesTheAccounts(t *testing.T) {
	t.Parallel()
	s := newTimedSite(t)
	s.check(s.broker.VHost("/").HoldClientState())
	empty, _ := s.memory()
	for _, restart := range []bool{false, true} {
		device := connectMQTT(t, s.address, mqtt.V5, "device", retainedWill("gone/device", 0))
		device.subscribe("$share/g/s:1", "own:1")
		for _, topic := range numberedAs("r/%d", 3) {
			device.retain(topic)
		}
		one := func(c *mqtt.Connect) { c.Properties = c.Properties.AppendNumber(mqtt.ReceiveMaximum, 1) }
		c := s.resume("c", false, retainedWill("gone/c", 3600), one)
		c.Send(c.PublishPacket(mqtt.Publish{Topic: []byte("a"), QoS: 2, ID: 1}))
		c.ExpectAck(mqtt.PUBREC, 1)
		c.subscribe("$share/g/s:2", "r/#:1", "r/+:1")
		c.Message() // the others stay in the backlog
		c.DisconnectWithWill()
		device.DisconnectWithWill()
		if restart {
			s.stopFor(0)
		}
		if objects, _ := s.memory(); objects <= empty {
			t.Errorf("restart %v: nothing is counted", restart)
		}
		s.deleteAll("")
		s.awaitMemory(empty, 0)
	}
}

func heapBytes() int64 {
	runtime.GC()
	runtime.GC() // pools are emptied in two cycles
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// The test measures the whole heap, so it must not be parallel. It compares the heap with and without the objects after they were made,
// so that the buffers of the log and the index, which have grown meanwhile, do not count.
func TestEstimatesMatchTheHeap(t *testing.T) {
	retain := func(format string) func(*timedSite) {
		return func(s *timedSite) {
			c := connectMQTT(s.t, s.address, mqtt.V5, "c")
			c.retain(numberedAs(format, 8000)...)
			c.Disconnect()
		}
	}
	for name, fill := range map[string]func(*timedSite){
		"short topics": retain("plant/%d/state"),
		"deep topics":  retain("%d" + strings.Repeat("/", 240)),
		"deep filters": func(s *timedSite) {
			s.resume("c", false).subscribe(numberedAs("%d"+strings.Repeat("/+", 120)+":1", 1000)...)
		},
		"sessions with wills": func(s *timedSite) {
			var all []*mqttPeer
			for _, id := range numberedAs("meter-%d", 800) {
				c := dial(s.t, s.address, mqtt.V5)
				c.Send(hello(mqtt.V5, id, kept, retainedWill("gone", 3000)), mqtt.AppendDisconnect(nil, c.Version, &mqtt.Disconnect{Code: 4}))
				if all = append(all, c); len(all) == 100 {
					for _, c := range all {
						c.ExpectClose()
						c.Close()
					}
					all = nil
				}
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			measure := func(s *timedSite) (heap, counted int64) {
				objects, clients := s.memory()
				return heapBytes(), objects + clients
			}
			for range 4 { // what an earlier test or a closed connection has left may be freed between two measurements
				s := newSiteWithSegments(t, 32<<20) // one file holds it all, so no compaction allocates meanwhile
				fill(s)
				heap, counted := measure(s)
				s.deleteAll("")
				heapAfter, countedAfter := measure(s)
				heap, counted = heap-heapAfter, counted-countedAfter
				t.Logf("%d bytes counted, %d in the heap", counted, heap)
				if heap <= 2*counted && counted <= 2*heap {
					return
				}
			}
			t.Error("the estimate is not within a factor of two")
		})
	}
}
