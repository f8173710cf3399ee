package protocoltest_test

import (
	"bytes"
	"log/slog"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/alarm"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	front "github.com/millrace-mq/millrace/server/internal/frontend/mqtt"
	"github.com/millrace-mq/millrace/server/internal/group/grouptest"
	"github.com/millrace-mq/millrace/wal"
)

// gated is an MQTT front end on a broker whose Safe a test can hold back.
type gated struct {
	grouptest.Gate
	t       *testing.T
	broker  *broker.Broker
	admin   *broker.Connection // declares and counts
	address string
}

// unheard is the sink of a connection that neither publishes nor consumes.
type unheard struct{ broker.Sink }

func (unheard) Facts() *broker.Facts { return nil }

func startGated(t *testing.T, cfg broker.Config) *gated {
	return startGatedWith(t, cfg, front.Config{})
}

func startGatedWith(t *testing.T, cfg broker.Config, settings front.Config) *gated {
	t.Parallel()
	g := &gated{t: t}
	cfg.Data, cfg.SegmentSize, cfg.CheckpointEvery = t.TempDir(), 64<<10, time.Hour
	if cfg.Cluster == nil {
		cfg.Replicate = g.Replicate
	}
	var err error
	g.broker, err = broker.Open(cfg)
	g.check(err)
	guest := access.Credentials{Name: "guest", Password: "guest"}
	login, err := g.broker.Login(guest, true)
	g.check(err)
	g.admin, err = g.broker.Connect(broker.UserOf(login), "/", unheard{})
	g.check(err)
	settings.Anonymous = guest
	s, err := front.New(settings, g.broker)
	g.check(err)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	g.check(err)
	g.address = l.Addr().String()
	var conns frontend.Group
	var running sync.WaitGroup
	shared := frontend.NewConfig(g.broker, &conns, slog.New(slog.DiscardHandler))
	running.Go(func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			running.Go(func() { s.Serve(&shared, conn) })
		}
	})
	t.Cleanup(func() {
		l.Close()
		g.admin.Close()
		g.broker.Stop()
		s.Stop()
		conns.Stop()
		running.Wait()
		conns.Wait()
		s.Wait()
		g.check(g.broker.Close())
	})
	return g
}

func (g *gated) check(err error) {
	g.t.Helper()
	if err != nil {
		g.t.Fatal(err)
	}
}

// queue declares a durable queue that gets the messages of the topics.
func (g *gated) queue(name string, arguments amqp.Table, topics ...string) {
	g.t.Helper()
	_, err := g.admin.DeclareQueue(topology.QueueDeclaration{Name: name, Durable: true, Arguments: arguments})
	g.check(err)
	for _, topic := range topics {
		g.check(g.admin.BindQueue("amq.topic", name, topic, nil))
	}
}

func (g *gated) ready(name string) int {
	g.t.Helper()
	info, err := g.admin.DeclareQueue(topology.QueueDeclaration{Name: name, Passive: true})
	g.check(err)
	return info.Ready
}

func (g *gated) wantReady(name string, want int) {
	g.t.Helper()
	if got := g.ready(name); got != want {
		g.t.Errorf("queue %s has %d messages, want %d", name, got, want)
	}
}

// connect begins or resumes a stored session.
func (g *gated) connect(v mqtt.Version, id string) *mqttPeer {
	g.t.Helper()
	p := dial(g.t, g.address, v)
	p.ConnectWith(hello(v, id, kept))
	return p
}

// until polls for what the broker tells nobody.
func (g *gated) until(what string, done func() bool) {
	g.t.Helper()
	tick, end := time.NewTicker(time.Millisecond), time.After(eventTimeout)
	defer tick.Stop()
	for !done() {
		select {
		case <-tick.C:
		case <-end:
			g.t.Fatalf("timeout: %s", what)
		}
	}
}

// reconnectWhileHeld sends a packet with Safe held back, and repeats it, unless it is nil, on a new connection. That one must hear
// nothing until the effect of the first is safe.
func (g *gated) reconnectWhileHeld(p *mqttPeer, id string, first, repeated []byte) *mqttPeer {
	g.t.Helper()
	g.check(g.broker.AwaitAllSafe())
	release, last := g.Hold(g.t), g.broker.Log().Last()
	p.Send(first)
	g.until("the packet is logged", func() bool { return g.broker.Log().Synced() > last })
	again := dial(g.t, g.address, p.Version)
	again.Send(hello(p.Version, id, kept), repeated)
	again.ExpectSilence(silence)
	release()
	if !again.Connack().SessionPresent {
		g.t.Fatal("the session is gone")
	}
	return again
}

func numberedPublish(p *mqttPeer, topic string, qos uint8, id uint16, dup bool) []byte {
	return p.PublishPacket(mqtt.Publish{Topic: []byte(topic), Payload: []byte("m"), QoS: qos, ID: id, Dup: dup})
}

func TestRepeatedAnswersWaitForSafe(t *testing.T) {
	g := startGated(t, broker.Config{})
	g.queue("q", nil, "a")
	p := g.connect(mqtt.V311, "device")
	p = g.reconnectWhileHeld(p, "device", numberedPublish(p, "a", 2, 7, false), numberedPublish(p, "a", 2, 7, true))
	p.ExpectAck(mqtt.PUBREC, 7)
	pubrel := mqtt.AppendAck(nil, p.Version, mqtt.Ack{Type: mqtt.PUBREL, ID: 7})
	g.reconnectWhileHeld(p, "device", pubrel, pubrel).ExpectAck(mqtt.PUBCOMP, 7)
	g.wantReady("q", 1)
}

func TestResumedPubrelWaitsForSafe(t *testing.T) {
	g := startGated(t, broker.Config{})
	p := g.connect(mqtt.V311, "device")
	p.subscribe("a:2")
	g.connect(mqtt.V311, "sender").Publish(mqtt.Publish{Topic: []byte("a"), QoS: 2})
	id := p.Message().ID
	g.reconnectWhileHeld(p, "device", mqtt.AppendAck(nil, p.Version, mqtt.Ack{Type: mqtt.PUBREC, ID: id}), nil).ExpectAck(mqtt.PUBREL, id)
}

func TestDuplicateOnTheSameConnectionWaitsForSafe(t *testing.T) {
	g := startGated(t, broker.Config{})
	g.queue("q", nil, "a")
	p := g.connect(mqtt.V5, "device")
	release := g.Hold(t)
	p.Send(numberedPublish(p, "a", 2, 7, false), numberedPublish(p, "a", 2, 7, true))
	p.ExpectSilence(silence)
	release()
	p.ExpectAck(mqtt.PUBREC, 7)
	g.wantReady("q", 1)
}

// A rate limit flushes before it pauses, which must not part the two.
func TestMessageAndPacketIDAreOneBatch(t *testing.T) {
	g := startGated(t, broker.Config{})
	g.queue("q", nil, "a")
	g.check(g.broker.ChangeAccess(access.SetVHostLimits{VHost: "/", Limits: access.Limits{access.MaxPublishRate: 0}}))
	p := g.connect(mqtt.V311, "device")
	before := g.broker.Log().Stats().AppendRecords
	p.Send(numberedPublish(p, "a", 2, 7, false))
	p.ExpectAck(mqtt.PUBREC, 7) // during the pause, which never ends
	g.wantReady("q", 1)
	after := g.broker.Log().Stats().AppendRecords
	if records, pairs := after.Sum-before.Sum, after.Counts[1]-before.Counts[1]; records != 2 || pairs != 1 {
		t.Errorf("%d records and %d batches of two, want one such batch", records, pairs)
	}
}

var refusesAll = amqp.Table{"x-max-length": int32(0), "x-overflow": "reject-publish"}

func TestPartialRefusalKeepsThePacketID(t *testing.T) {
	g := startGated(t, broker.Config{})
	g.queue("full", refusesAll, "a")
	g.queue("q", nil, "a")
	for i := range 3 {
		p := g.connect(mqtt.V311, "device")
		p.Send(numberedPublish(p, "a", 2, 1, i > 0))
		p.ExpectAck(mqtt.PUBREC, 1)
	}
	g.wantReady("q", 1)
}

func TestNoQueueTakesAQoS2MessageOfMQTT5ThatOneRefuses(t *testing.T) {
	g := startGated(t, broker.Config{})
	g.queue("full", refusesAll, "a")
	g.queue("q", nil, "a")
	p := g.connect(mqtt.V5, "device")
	for qos, ack := range map[uint8]mqtt.Type{1: mqtt.PUBACK, 2: mqtt.PUBREC} {
		p.Send(numberedPublish(p, "a", qos, 1, false))
		if code := p.ExpectAck(ack, 1).Code; code != mqtt.QuotaExceeded {
			t.Errorf("%v says %v", ack, code)
		}
	}
	p.Send(numberedPublish(p, "elsewhere", 1, 2, false))
	p.ExpectAck(mqtt.PUBACK, 2)
	g.wantReady("q", 1) // that of QoS 1
}

func TestPubackOfAPartialRefusalWaitsForSafe(t *testing.T) {
	g := startGated(t, broker.Config{})
	g.queue("full", refusesAll, "a")
	g.queue("q", nil, "a")
	p := g.connect(mqtt.V311, "device")
	release := g.Hold(t)
	p.Send(numberedPublish(p, "a", 1, 1, false))
	p.ExpectSilence(silence)
	release()
	p.ExpectAck(mqtt.PUBACK, 1)
	g.wantReady("q", 1)
}

func TestRefusalComesAfterEarlierAcks(t *testing.T) {
	for _, v := range []mqtt.Version{mqtt.V311, mqtt.V5} {
		for qos, ack := range map[uint8]mqtt.Type{1: mqtt.PUBACK, 2: mqtt.PUBREC} {
			t.Run(v.String()+" "+ack.String(), func(t *testing.T) {
				g := startGated(t, broker.Config{})
				g.queue("full", refusesAll, "refused")
				g.queue("q", nil, "a")
				p := g.connect(v, "device")
				release := g.Hold(t)
				p.Send(numberedPublish(p, "a", qos, 1, false), numberedPublish(p, "refused", qos, 2, false))
				p.ExpectSilence(silence)
				release()
				p.ExpectAck(ack, 1)
				if v == mqtt.V311 {
					p.ExpectClose()
					p = g.connect(v, "device")
				} else if code := p.ExpectAck(ack, 2).Code; code != mqtt.QuotaExceeded {
					t.Errorf("got %v", code)
				}
				p.Send(numberedPublish(p, "a", qos, 2, false)) // the identifier is free
				p.ExpectAck(ack, 2)
				g.wantReady("q", 2)
			})
		}
	}
}

func TestMessageDroppedOnAFullDiskIsNoDuplicate(t *testing.T) {
	var full atomic.Bool
	disk := wal.Disk{Allocate: func(file *os.File, size int64, _ func(int64) error) error {
		if full.Load() && size > 128<<10 {
			return unix.ENOSPC
		}
		return file.Truncate(size)
	}}
	g := startGated(t, broker.Config{Disk: disk, Alarms: alarm.Config{Every: 10 * time.Millisecond}})
	g.queue("q", nil, "a")
	p := g.connect(mqtt.V311, "device")
	m := mqtt.Publish{Topic: []byte("a"), Payload: bytes.Repeat([]byte("x"), 256<<10), QoS: 2, ID: 7} // needs a larger segment
	full.Store(true)
	p.Send(p.PublishPacket(m))
	g.until("the disk alarm", func() bool { return g.broker.Alarms().Active() != 0 })
	p = g.connect(mqtt.V311, "device")
	g.wantReady("q", 0)
	full.Store(false)
	m.Dup = true
	p.Send(p.PublishPacket(m))
	p.ExpectAck(mqtt.PUBREC, 7)
	g.wantReady("q", 1)
}
