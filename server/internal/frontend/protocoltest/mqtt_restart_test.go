package protocoltest_test

import (
	"fmt"
	"log/slog"
	"net"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	frontmqtt "github.com/millrace-mq/millrace/server/internal/frontend/mqtt"
	"github.com/millrace-mq/millrace/server/internal/group/grouptest"
	"github.com/millrace-mq/millrace/server/internal/rules/definitions"
)

// timedSite is a broker with only an MQTT port, whose clock a test moves forward at each start.
type timedSite struct {
	*site
	segmentSize int64
	data        string
	ahead       time.Duration
	logins      []access.Step // for the next start
	grace       time.Duration // if it is not 0, the next start is that of a cluster's new leader
	broker      *broker.Broker
	mqtt        *frontmqtt.Server
	close       func()
}

func newTimedSite(t *testing.T) *timedSite { return newSiteWithSegments(t, 0) }

func newSiteWithSegments(t *testing.T, size int64) *timedSite {
	s := &timedSite{site: &site{t: t}, data: t.TempDir(), segmentSize: size}
	s.open(0)
	t.Cleanup(func() { s.close() })
	return s
}

func (s *timedSite) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *timedSite) open(downtime time.Duration) {
	s.t.Helper()
	s.ahead += downtime
	ahead := s.ahead
	b, err := broker.Open(broker.Config{
		Data: s.data, SegmentSize: max(s.segmentSize, 1<<20), Logins: s.logins, Replicate: grouptest.Lag(), TopicQueues: frontmqtt.Config{}.TopicQueues(),
		Clock: broker.Clock{Wall: func() time.Time { return time.Now().Add(ahead) }},
	})
	s.check(err)
	m, err := frontmqtt.New(frontmqtt.Config{
		MaxSessionExpiry: 24 * 60 * 60,
		Anonymous:        access.Credentials{Name: "guest", Password: "guest"}, Clustered: s.grace != 0, WillGrace: s.grace,
	}, b)
	s.check(err)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	s.check(err)
	var conns frontend.Group
	var serving sync.WaitGroup
	front := frontend.NewConfig(b, &conns, slog.New(slog.DiscardHandler))
	serving.Go(func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			serving.Go(func() { m.Serve(&front, conn) })
		}
	})
	s.broker, s.mqtt, s.address = b, m, l.Addr().String()
	s.close = sync.OnceFunc(func() {
		l.Close()
		b.Stop()
		m.Stop()
		conns.Stop()
		serving.Wait()
		conns.Wait()
		m.Wait()
		s.check(b.Close())
	})
}

func (s *timedSite) stopFor(downtime time.Duration) {
	s.t.Helper()
	s.close()
	s.open(downtime)
}

// crashFor continues with a copy of the running broker's folder, which lacks all that a stop would write. It first closes clients.
func (s *timedSite) crashFor(downtime time.Duration, clients ...*mqttPeer) {
	s.t.Helper()
	s.data = filepath.Join(s.t.TempDir(), "copy")
	_, err := s.broker.Backup(s.t.Context(), s.data)
	s.check(err)
	for _, c := range clients {
		c.reset()
	}
	s.stopFor(downtime)
}

// has checks the sessions and the topics of retained messages.
func (s *timedSite) has(sessions, retained string) {
	s.t.Helper()
	var ids, topics []string
	h := s.broker.Hosts()[0]
	for _, v := range s.mqtt.RetainedIn(h) {
		topics = append(topics, v.Topic)
	}
	for _, v := range s.mqtt.SessionsIn(h) {
		ids = append(ids, v.ClientID)
	}
	if fmt.Sprint(ids) != sessions || fmt.Sprint(topics) != retained {
		s.t.Errorf("after %v: sessions %v and retained %v, want %s and %s", s.ahead, ids, topics, sessions, retained)
	}
}

func (s *timedSite) hasQueues(want int64) {
	s.t.Helper()
	if got := s.broker.Hosts()[0].QueueCount.Load(); got != want {
		s.t.Errorf("after %v: %d queues, want %d", s.ahead, got, want)
	}
}

func TestExpiryAndWillDelayCountFromWhenTheClientLeft(t *testing.T) {
	s := newTimedSite(t)
	c := s.resume("meter", false, retainedWill("state", 30*60))
	c.subscribe("t:1", "$share/g/jobs:1")
	c.DisconnectWithWill()
	s.stopFor(25 * time.Minute)
	s.has("[meter]", "[]")
	s.crashFor(25 * time.Minute)
	s.has("[meter]", "[state]")
	s.stopFor(25 * time.Minute)
	s.has("[]", "[state]")
	s.hasQueues(0)
	s.crashFor(0)
	s.resume("meter", false).Disconnect()
}

func TestClientConnectedAtACrashLeftAtTheNextStart(t *testing.T) {
	s := newTimedSite(t)
	s.resume("meter", false).Disconnect()
	s.stopFor(50 * time.Minute)
	s.crashFor(2*time.Hour, s.resume("meter", true))
	s.has("[meter]", "[]")
	s.crashFor(40 * time.Minute)
	s.has("[meter]", "[]")
	s.crashFor(40 * time.Minute)
	s.has("[]", "[]")
}

func TestAdoptedSessionExpires(t *testing.T) {
	s := newTimedSite(t)
	d, err := definitions.Parse("rabbit.json", []byte(rabbitSession))
	s.check(err)
	s.check(s.broker.ApplyDefinitions(d, nil))
	s.has("[valve]", "[]")
	s.stopFor(15 * time.Hour)
	s.has("[valve]", "[]")
	s.stopFor(15 * time.Hour)
	s.has("[]", "[]")
	s.hasQueues(0)
}

func TestWillOfACleanSessionIsPublishedOnceAfterACrash(t *testing.T) {
	s := newTimedSite(t)
	watcher := s.resume("watcher", false)
	watcher.subscribe("#:1")
	watcher.Disconnect()
	connectMQTT(t, s.address, mqtt.V5, "polite", retainedWill("polite", 0)).Disconnect()
	connectMQTT(t, s.address, mqtt.V5, "lost", retainedWill("lost", 0)).DisconnectWithWill()
	s.crashFor(0, connectMQTT(t, s.address, mqtt.V311, "connected", retainedWill("connected", 0)))
	s.has("[watcher]", "[connected lost]")
	s.crashFor(0)
	s.send("last")
	watcher = s.resume("watcher", true)
	watcher.expect("lost=gone/1 connected=gone/1 last=x/1")
	watcher.Disconnect()
}

func TestCleanSessionWithoutAWillWritesNothing(t *testing.T) {
	s := newTimedSite(t)
	before := s.broker.Log().Last()
	connectMQTT(t, s.address, mqtt.V5, "plain").Disconnect()
	if after := s.broker.Log().Last(); after != before {
		t.Errorf("it wrote %d records", after-before)
	}
}

func TestCrashEndsSessionsThatEndWithTheirConnection(t *testing.T) {
	s := newTimedSite(t)
	c := s.resume("meter", false)
	c.subscribe("t:1")
	c.Disconnect()
	last, member := connectMQTT(t, s.address, mqtt.V5, "meter", unclean), connectMQTT(t, s.address, mqtt.V5, "member")
	member.subscribe("$share/g/jobs:1")
	s.crashFor(0, last, member)
	s.has("[]", "[]")
	s.hasQueues(0)
}

func TestLastConnectionOfASessionLeavesNoPacketIdentifier(t *testing.T) {
	s := newTimedSite(t)
	m := mqtt.Publish{Topic: []byte("t"), Payload: []byte("x"), QoS: 2, ID: 7}
	c := s.resume("meter", false)
	c.Send(c.PublishPacket(m))
	c.ExpectAck(mqtt.PUBREC, m.ID)
	c.Disconnect()
	c = connectMQTT(t, s.address, mqtt.V5, "meter", unclean)
	c.Ack(mqtt.PUBREL, m.ID)
	c.ExpectAck(mqtt.PUBCOMP, m.ID)
	c.Disconnect()
	s.resume("meter", false).Disconnect()
	s.stopFor(0)
	c, m.Retain = s.resume("meter", true), true
	c.Publish(m)
	s.has("[meter]", "[t]")
	c.Disconnect()
}
