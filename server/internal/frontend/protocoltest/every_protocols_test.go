package protocoltest_test

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/server"
	"github.com/millrace-mq/millrace/server/rig"
)

const (
	stallTimeout = 500 * time.Millisecond
	segmentSize  = 512 << 10
	hugeDisk     = 1 << 60 // as a limit of free space, it makes every disk full
)

// TestEveryProtocol checks that all protocols behave alike on every transport. Each case has its own server.
func TestEveryProtocol(t *testing.T) {
	t.Parallel()
	scenarios := []struct {
		name string
		cfg  server.Config
		run  func(*testing.T, *transportFixture)
	}{
		{"stalled publisher", server.Config{StallTimeout: stallTimeout}, stalledPublisher},
		{"stalled consumer", server.Config{StallTimeout: stallTimeout}, stalledConsumer},
		{"slow consumer", server.Config{MQTT: server.MQTTConfig{Prefetch: 2000}}, slowConsumer},
		{"rate limit", server.Config{}, rateLimit},
		{"storage limit", server.Config{}, storageLimit},
		{"disk alarm", server.Config{MQTT: server.MQTTConfig{Prefetch: 1}}, diskAlarm},
		{"full log", server.Config{}, fullLog},
		{"tracing", server.Config{}, tracing},
		{"shutdown", server.Config{}, shutdown},
		{"shutdown while blocked", server.Config{DiskFreeLimit: hugeDisk}, shutdownWhileBlocked},
	}
	transports := []transport{overTCP, overProxy, overTLS, overProxyTLS, overWebSocket}
	for _, scenario := range scenarios {
		for _, name := range slices.Sorted(maps.Keys(protocols)) {
			p := protocols[name]
			for _, tr := range transports {
				t.Run(fmt.Sprintf("%s/%s/%s", scenario.name, name, tr), func(t *testing.T) {
					t.Parallel()
					scenario.run(t, startWithTransport(t, scenario.cfg, p, tr))
				})
			}
		}
	}
}

// A client that stops in the middle of a message is closed. A client that is idle between messages stays.
func stalledPublisher(t *testing.T, f *transportFixture) {
	idle := f.connect("idle")
	idle.publish("before")
	stalled := f.connect("stalled")
	began := time.Now()
	stalled.sendHalf()
	reason, _ := f.protocol.closeReasons()
	stalled.expectClose(reason)
	if after := time.Since(began); after < stallTimeout {
		t.Errorf("closed after %v, before the stall timeout of %v", after, stallTimeout)
	}
	idle.publish("after")
}

// A consumer that reads nothing is closed, and its unacknowledged messages return to the queue.
func stalledConsumer(_ *testing.T, f *transportFixture) {
	const messages = 24 // 6 MiB, more than the socket buffers of both sides hold
	consumer := f.subscribe()
	resume := consumer.stopReading()
	defer resume()
	f.awaitConnections("running")
	// The API publishes: on a busy machine, a client could exceed the short stall timeout within a large message.
	message := object{
		"routing_key": topic, "properties": object{"delivery_mode": 2},
		"payload": strings.Repeat("m", 256<<10), "payload_encoding": "string",
	}
	for range messages {
		f.server.API().Call(f.t, "POST", "/api/exchanges/%2F/"+exchange+"/publish", message, nil)
	}
	f.awaitConnections()
	f.awaitQueue(messages)
	resume()
	consumer.awaitClose()
}

// A consumer that reads late gets everything in order. Small messages come one at a time, so their publisher sends them itself until
// the socket is full.
func slowConsumer(_ *testing.T, f *transportFixture) {
	consumer, publisher := f.subscribe(), f.connect("publisher")
	resume := consumer.stopReading()
	defer resume()
	bodies := numberedBodies(1500) // 6 MB, more than the socket buffers of both sides hold
	for i := range bodies {
		bodies[i] += strings.Repeat("m", 4000)
		publisher.send(bodies[i])
		await(publisher, "confirm", publisher.confirms)
	}
	large := []string{strings.Repeat("a", 5000), strings.Repeat("b", 64<<10), strings.Repeat("c", 300<<10), "last"}
	publisher.publish(large...)
	resume()
	consumer.receive(append(bodies, large...)...)
	f.awaitQueue(0)
}

// A rate limit slows a publisher down, shows in the API and loses nothing.
func rateLimit(t *testing.T, f *transportFixture) {
	const rate, messages = 20, 50
	consumer, publisher := f.subscribe(), f.connect("publisher")
	bodies := numberedBodies(messages)
	f.limitRate(0) // holds the publisher for as long as the API takes to report it
	publisher.send(bodies...)
	f.awaitConnections("flow", "running")

	began := time.Now()
	f.limitRate(rate)
	publisher.awaitConfirms()
	// One message passed before the limit applied, and one second's worth may pass at once. The last is confirmed before its wait.
	if took, least := time.Since(began), (messages-rate-2)*time.Second/rate; took < least*9/10 {
		t.Errorf("%d messages at %d a second took %v, want about %v or more", messages, rate, took, least)
	}
	consumer.receive(bodies...)
	f.awaitQueue(0)
}

// At max-stored-bytes publishes wait, and all arrive in order once a consumer makes room.
func storageLimit(t *testing.T, f *transportFixture) {
	f.server.API().Call(f.t, "PUT", "/api/vhost-limits/%2F/max-stored-bytes", object{"value": 1000}, nil)
	consumer, publisher := f.subscribe(), f.connect("publisher")
	large := strings.Repeat("m", 2000)
	publisher.publish(large)
	publisher.awaitBlock()
	publisher.send("first", "second")
	f.awaitConnections("flow", "running")
	if publisher.allConfirmed() {
		t.Error("a full virtual host confirmed a message")
	}
	consumer.receive(large, "first", "second")
	publisher.awaitConfirms()
}

// While free disk space is below the limit, publishers are blocked and consumers go on.
func diskAlarm(t *testing.T, f *transportFixture) {
	consumer, publisher := f.subscribe(), f.connect("publisher")
	backlog := numberedBodies(5) // with a prefetch of 1, each delivery needs the previous acknowledgement
	publisher.publish(backlog...)
	f.limitDisk(hugeDisk)
	f.awaitDiskAlarm()

	publisher.send("first") // AMQP 0-9-1 accepts the message that gets a connection blocked
	f.awaitConnections("blocked", "running")
	publisher.awaitBlock()
	publisher.send("second")
	consumer.receive(backlog...)
	f.awaitConnections("blocked", "running")
	if publisher.allConfirmed() {
		t.Error("a message from a blocked connection was confirmed")
	}

	f.limitDisk(0)
	publisher.awaitConfirms()
	consumer.receive("first", "second")
	f.awaitConnections("running", "running")
	f.awaitQueue(0)
}

// A message that the log has no room for blocks its publisher, and is stored once there is room.
//
// The log applies a new limit of free space at once, while the alarm polls. So a message that needs a new file gets wal.ErrFull,
// unless a poll comes first and blocks the publisher. The client must see the same in both cases.
func fullLog(t *testing.T, f *transportFixture) {
	consumer, publisher := f.subscribe(), f.connect("publisher")
	large := func(letter string) string { return strings.Repeat(letter, segmentSize+1) } // needs a file of its own
	backlog := []string{large("a"), large("b")}                                          // a log's first files ignore the limit
	publisher.publish(backlog...)

	f.limitDisk(hugeDisk)
	refused := large("cc")
	publisher.send(refused)
	f.awaitConnections("blocked", "running")
	f.awaitDiskAlarm()
	consumer.receive(backlog...)
	f.awaitQueue(0)
	if publisher.allConfirmed() {
		t.Error("a message was confirmed although the log had no room for it")
	}

	f.limitDisk(0)
	publisher.awaitConfirms()
	consumer.receive(refused)
	f.awaitConnections("running", "running")
	f.awaitQueue(0)
}

// With tracing on, a message is copied to amq.rabbitmq.trace when it is published and when it is delivered.
func tracing(_ *testing.T, f *transportFixture) {
	consumer, publisher := f.subscribe(), f.connect("publisher")
	queue := f.queues()[0].Name
	f.server.API().Call(f.t, "PUT", "/api/queues/%2F/traces", object{"durable": true}, nil)
	f.server.API().Call(f.t, "POST", "/api/bindings/%2F/e/amq.rabbitmq.trace/q/traces", object{"routing_key": "#"}, nil)
	f.server.API().Call(f.t, "PUT", "/api/vhosts/%2F", object{"tracing": true}, nil)
	publisher.publish("traced")
	consumer.receive("traced")

	// Reading the traces through the API is not traced itself.
	eventuallyEqual(f, "traces", []string{"publish." + exchange + " traced", "deliver." + queue + " traced"}, func() (traces []string) {
		var messages []struct {
			Key     string `json:"routing_key"`
			Payload string
		}
		f.server.API().Call(f.t, "POST", "/api/queues/%2F/traces/get", object{"count": 10, "ackmode": "ack_requeue_true", "encoding": "auto"}, &messages)
		for _, m := range messages {
			traces = append(traces, m.Key+" "+m.Payload)
		}
		return traces
	})
}

// Shutdown gives its reason to an idle client, a consumer with an unacknowledged message and a rate-limited publisher.
func shutdown(_ *testing.T, f *transportFixture) {
	idle, consumer, publisher := f.connect("idle"), f.subscribe(), f.connect("publisher")
	publisher.publish("unacknowledged")
	await(consumer, "delivery", consumer.deliveries)
	f.limitRate(0)
	publisher.send(numberedBodies(5)...)
	f.awaitConnections("flow", "running", "running")
	f.expectShutdown(idle, consumer, publisher)
}

// Shutdown gives its reason to a blocked publisher, although the server has not handled all of its input.
func shutdownWhileBlocked(_ *testing.T, f *transportFixture) {
	f.awaitDiskAlarm()
	publisher := f.connect("publisher")
	publisher.send("first")
	f.awaitConnections("blocked")
	publisher.send("second")
	f.expectShutdown(publisher)
}

func numberedBodies(n int) (bodies []string) {
	for i := range n {
		bodies = append(bodies, fmt.Sprint("message ", i))
	}
	return bodies
}

// transportFixture is a running server, with the protocol and the transport that its clients use.
type transportFixture struct {
	t         *testing.T
	protocol  protocol
	transport transport
	server    *rig.Server
}

func startWithTransport(t *testing.T, cfg server.Config, p protocol, tr transport) *transportFixture {
	t.Helper()
	cfg.SegmentSize = cmp.Or(cfg.SegmentSize, segmentSize)
	cfg.NoHeartbeat = true // the clients send none, and those of AMQP 1.0 cannot decline them
	if tr == overTLS || tr == overProxyTLS {
		cfg.TLSListen, cfg.MQTT.TLSListen, cfg.STOMP.TLSListen = rig.AnyPort, rig.AnyPort, rig.AnyPort
		cfg.TLS.CertificateFile, cfg.TLS.KeyFile = brokertest.NewAuthority(t).ServerFiles(t)
	}
	switch tr {
	case overProxy, overProxyTLS:
		cfg.ProxyProtocol, cfg.MQTT.ProxyProtocol, cfg.STOMP.ProxyProtocol = true, true, true
		cfg.LoopbackUsers = []string{} // a client behind a proxy is not local
	case overWebSocket:
		cfg.WebSocketListen, cfg.MQTT.WebSocketListen, cfg.STOMP.WebSocketListen = rig.AnyPort, rig.AnyPort, rig.AnyPort
	}
	return &transportFixture{t: t, protocol: p, transport: tr, server: rig.Start(t, rig.Options{Config: cfg})}
}

// subscribe connects the subscriber. It has the same prefetch in every protocol.
func (f *transportFixture) subscribe() *anyClient {
	f.t.Helper()
	c := f.connect(subscriberID)
	c.prefetch = cmp.Or(f.server.Config.MQTT.Prefetch, 100)
	c.call(f.protocol.subscribe(c.prefetch))
	return c
}

func (f *transportFixture) expectShutdown(clients ...*anyClient) {
	f.t.Helper()
	f.server.Stop()
	_, reason := f.protocol.closeReasons()
	for _, c := range clients {
		c.expectClose(reason)
	}
}

func (f *transportFixture) limitDisk(free int64) {
	f.t.Helper()
	f.server.Config.DiskFreeLimit = free
	if err := f.server.Reconfigure(f.server.Config); err != nil {
		f.t.Fatal(err)
	}
}

func (f *transportFixture) limitRate(perSecond int) {
	f.t.Helper()
	f.server.API().Call(f.t, "PUT", "/api/vhost-limits/%2F/max-publish-rate", object{"value": perSecond}, nil)
}

func (f *transportFixture) awaitDiskAlarm() {
	f.t.Helper()
	brokertest.EventuallyWithin(f.t, timeout, "the disk alarm is active", func() bool {
		var nodes []struct {
			Alarm bool `json:"disk_free_alarm"`
		}
		f.server.API().Call(f.t, "GET", "/api/nodes?columns=disk_free_alarm", nil, &nodes)
		return nodes[0].Alarm
	})
}

// awaitConnections waits until the API lists exactly one connection for each of the states, which must be sorted.
func (f *transportFixture) awaitConnections(states ...string) {
	f.t.Helper()
	eventuallyEqual(f, "connection states", states, func() (got []string) {
		var connections []struct{ State string }
		f.server.API().Call(f.t, "GET", "/api/connections?columns=state", nil, &connections)
		for _, c := range connections {
			got = append(got, c.State)
		}
		slices.Sort(got)
		return got
	})
}

type queueInfo struct {
	Name    string
	Ready   int `json:"messages_ready"`
	Unacked int `json:"messages_unacknowledged"`
}

func (f *transportFixture) queues() (all []queueInfo) {
	f.t.Helper()
	f.server.API().Call(f.t, "GET", "/api/queues?columns=name,messages_ready,messages_unacknowledged", nil, &all)
	return all
}

// awaitQueue waits until the subscriber's queue has this many ready messages and no unacknowledged ones.
func (f *transportFixture) awaitQueue(ready int) {
	f.t.Helper()
	eventuallyEqual(f, "ready and unacknowledged messages", []int{ready, 0}, func() (got []int) {
		for _, q := range f.queues() {
			got = append(got, q.Ready, q.Unacked)
		}
		return got
	})
}

// eventuallyEqual polls get until it returns want. On failure it reports the last value.
func eventuallyEqual[T comparable](f *transportFixture, what string, want []T, get func() []T) {
	f.t.Helper()
	var got []T
	defer func() {
		if !slices.Equal(got, want) {
			f.t.Logf("last %s: %v", what, got)
		}
	}()
	brokertest.EventuallyWithin(f.t, timeout, fmt.Sprintf("%s are %v", what, want), func() bool {
		got = get()
		return slices.Equal(got, want)
	})
}
