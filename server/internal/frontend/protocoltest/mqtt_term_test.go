package protocoltest_test

import (
	"fmt"
	"net"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/server/internal/broker"
	front "github.com/millrace-mq/millrace/server/internal/frontend/mqtt"
	"github.com/millrace-mq/millrace/server/internal/group/grouptest"
)

// newLeaderSite returns a site at which each stop and start is a change of leader. Its grace is ten minutes.
func newLeaderSite(t *testing.T) *timedSite {
	t.Parallel()
	s := &timedSite{site: &site{t: t}, data: t.TempDir(), grace: 10 * time.Minute}
	s.open(0)
	t.Cleanup(func() { s.close() })
	return s
}

// handOver ends the term, checks how the clients are closed, and begins the next term after a downtime.
func (s *timedSite) handOver(downtime time.Duration, clients ...*mqttPeer) {
	s.t.Helper()
	closed := make(chan struct{})
	go func() {
		defer close(closed)
		s.close()
	}()
	for _, c := range clients {
		c.ExpectClose(mqtt.ServerShuttingDown)
		c.Close()
	}
	<-closed
	s.open(downtime)
}

func TestWillOfAnAbsentClientIsPublishedOnceAfterTheGrace(t *testing.T) {
	s := newLeaderSite(t)
	watcher := s.resume("watcher", false)
	watcher.subscribe("#:1")
	member := connectMQTT(t, s.address, mqtt.V5, "member", retainedWill("member", 0))
	member.subscribe("$share/g/jobs:1", "own:1")
	s.handOver(0, watcher, member,
		connectMQTT(t, s.address, mqtt.V311, "clean", retainedWill("clean", 0)), s.resume("stored", false, retainedWill("stored", 0)))
	s.has("[stored watcher]", "[]")
	s.hasQueues(1)

	s.grace = 50 * time.Millisecond
	s.handOver(0)
	watcher = s.resume("watcher", true)
	watcher.got(3)
	watcher.Disconnect()
	s.has("[stored watcher]", "[clean member stored]")
	s.grace = -1
	s.handOver(time.Hour / 2)
	s.send("last")
	watcher = s.resume("watcher", true)
	watcher.expect("last=x/1")
	watcher.Disconnect()
}

func TestReturningClientCancelsItsWill(t *testing.T) {
	s := newLeaderSite(t)
	s.handOver(0,
		connectMQTT(t, s.address, mqtt.V311, "clean", retainedWill("clean", 0)),
		s.resume("resumed", false, retainedWill("resumed", 0)),
		s.resume("restarted", false, retainedWill("restarted", 30*60)),
		s.resume("absent", false, retainedWill("absent", 0)),
	)
	connectMQTT(t, s.address, mqtt.V311, "clean").Disconnect()
	s.resume("resumed", true).Disconnect()
	connectMQTT(t, s.address, mqtt.V5, "restarted").Disconnect()
	s.has("[absent resumed]", "[]")
	s.grace = -1
	s.handOver(45 * time.Minute)
	s.has("[absent resumed]", "[absent]")
}

func TestAnotherUserDoesNotCancelAWill(t *testing.T) {
	s := newLeaderSite(t)
	s.putUser("other")
	s.handOver(0, connectMQTT(t, s.address, mqtt.V311, "meter", retainedWill("state", 0)))
	connectMQTT(t, s.address, mqtt.V311, "meter", login("other", "secret")).Disconnect()
	s.has("[]", "[state]")
}

func TestChangesOfLeaderPostponeNothingForEver(t *testing.T) {
	s := newLeaderSite(t)
	s.handOver(0, s.resume("stored", false, retainedWill("delayed", 55*60)), connectMQTT(t, s.address, mqtt.V5, "clean", retainedWill("clean", 0)))
	s.has("[stored]", "[]")
	for range 4 { // the client had no leader to return to, so its grace starts again
		s.handOver(11 * time.Minute)
		s.has("[stored]", "[]")
	}
	s.handOver(0)
	s.has("[stored]", "[clean]")
	s.handOver(20 * time.Minute)
	s.has("[]", "[clean]") // the will is held beyond the end of its session
	s.grace = -1
	s.handOver(0)
	s.has("[]", "[clean delayed]")
}

func TestWillWaitsForItsDelayBeyondTheGrace(t *testing.T) {
	s := newLeaderSite(t)
	s.grace = -1
	s.handOver(time.Hour, s.resume("meter", false, retainedWill("state", 30*60)))
	s.has("[meter]", "[]")
	s.handOver(20 * time.Minute)
	s.has("[meter]", "[]")
	s.handOver(20 * time.Minute)
	s.has("[meter]", "[state]")
}

func TestDeletingASessionPublishesItsHeldWill(t *testing.T) {
	s := newLeaderSite(t)
	s.handOver(0, s.resume("meter", false, retainedWill("state", 0)))
	s.deleteAll("meter")
	s.has("[]", "[state]")
}

func TestNewLeaderStoresAbsentClientsInOneBatch(t *testing.T) {
	s := newLeaderSite(t)
	var clients []*mqttPeer
	for i := range 20 {
		clients = append(clients, connectMQTT(t, s.address, mqtt.V5, fmt.Sprint(i), retainedWill("state", 0)))
	}
	s.handOver(0, clients...)
	s.has("[]", "[]")
	if batches := s.broker.Log().Stats().AppendRecords; batches.Sum < 20 || batches.Counts[0] >= 10 {
		t.Errorf("%d records, and %d batches of a single record", batches.Sum, batches.Counts[0])
	}
}

func TestLeaderSendsOnlySafeRetainedAndQoS2Messages(t *testing.T) {
	for name, m := range map[string]mqtt.Publish{"retained": {QoS: 1, Retain: true}, "QoS 2": {QoS: 2}} {
		t.Run(name, func(t *testing.T) {
			g := startGatedWith(t, broker.Config{}, front.Config{Clustered: true})
			sender, receiver := g.connect(mqtt.V5, "sender"), connectMQTT(t, g.address, mqtt.V5, "receiver")
			if !m.Retain {
				receiver.subscribe("a:2")
			}
			g.check(g.broker.AwaitAllSafe())
			release, last := g.Hold(t), g.broker.Log().Last()
			m.Topic, m.Payload, m.ID = []byte("a"), []byte("m"), 1
			sender.Send(sender.PublishPacket(m))
			g.until("the message is logged", func() bool { return g.broker.Log().Synced() > last })
			if m.Retain {
				receiver.Send(receiver.SubscribePacket(mqtt.Filter{Name: m.Topic}))
			}
			for packet, err := receiver.ReadWithin(silence); err == nil; packet, err = receiver.ReadWithin(silence) {
				if packet.Type != mqtt.SUBACK {
					t.Fatalf("got %s before the message was safe", packet.Type)
				}
			}
			release()
			for packet := (mqtt.Packet{}); packet.Type != mqtt.PUBLISH; { // the SUBACK may have waited with it
				var err error
				if packet, err = receiver.Read(); err != nil {
					t.Fatal("the message does not come")
				}
			}
		})
	}
}

// startLeader starts the leader of a fake cluster.
func startLeader(t *testing.T) (*gated, *grouptest.Cluster) {
	cluster := new(grouptest.Cluster)
	return startGatedWith(t, broker.Config{Cluster: cluster}, front.Config{Clustered: true}), cluster
}

func TestFormerLeaderGivesNoFinalAnswer(t *testing.T) {
	g, cluster := startLeader(t)
	g.queue("full", refusesAll, "refused")
	g.queue("q", nil, "a")
	requests := make(map[*mqttPeer][]byte)
	for i, m := range []mqtt.Publish{
		{Topic: []byte("a"), QoS: 1},
		{Topic: []byte("a"), QoS: 2},
		{Topic: []byte("a"), QoS: 1, Retain: true, Payload: []byte("m")},
		{Topic: []byte("refused"), QoS: 1},
		{Topic: []byte("$SYS/broker/uptime"), QoS: 2},
	} {
		p := g.connect(mqtt.V5, fmt.Sprint(i))
		m.ID = 1
		requests[p] = p.PublishPacket(m)
	}
	requests[g.connect(mqtt.V5, "subscriber")] = mqtt.AppendSubscribe(nil, mqtt.V5, mqtt.SUBSCRIBE, &mqtt.Subscribe{
		ID: 1, Filters: []mqtt.Filter{{Name: []byte("a")}},
	})

	g.check(g.broker.AwaitAllSafe())
	cluster.Hold(t)
	waiting, last := dial(t, g.address, mqtt.V5), g.broker.Log().Last()
	waiting.Send(hello(mqtt.V5, "waiting", kept))
	g.until("the session is logged", func() bool { return g.broker.Log().Last() > last })
	cluster.EndTerm()
	waiting.ExpectClose(mqtt.ServerUnavailable)

	for p, request := range requests {
		p.Send(request)
		if d, err := mqtt.ParseDisconnect(p.Expect(mqtt.DISCONNECT), p.Version); err != nil || d.Code != mqtt.ServerShuttingDown {
			t.Errorf("% x: DISCONNECT says %v, %v", request, d.Code, err)
		}
	}
	for _, v := range []mqtt.Version{mqtt.V311, mqtt.V5} {
		for _, connect := range [][]byte{hello(v, "late"), hello(v, "late", login("elsewhere:guest", "guest"))} {
			p := dial(t, g.address, v)
			p.Send(connect)
			if p.Connack().Code != mqtt.ServerUnavailable {
				t.Errorf("% x is not answered with server unavailable", connect)
			}
		}
	}
}

func TestLeaderThatHandsOverPublishesNoWillButHeedsDisconnect(t *testing.T) {
	g, _ := startLeader(t)
	g.queue("q", nil, "state")
	lost, polite := connectMQTT(t, g.address, mqtt.V5, "lost", retainedWill("state", 0)), connectMQTT(t, g.address, mqtt.V5, "polite", retainedWill("state", 0))
	g.broker.Drain(t.Context())
	g.check(lost.Socket.(*net.TCPConn).CloseWrite())
	lost.ExpectClose()
	polite.Disconnect()
	g.wantReady("q", 0)
	vh := g.broker.VHost("/")
	for id, want := range map[string]bool{"lost": true, "polite": false} {
		if stored := vh.ClientKeys.Record(schema.MQTTSession.Key(id)) != 0; stored != want {
			t.Errorf("%s: a stored will is %v, want %v", id, stored, want)
		}
	}
}
