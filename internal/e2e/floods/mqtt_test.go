package floods_test

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/mqtttest"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
)

const mqttObjectLimit = "max-object-memory of vhost 'flooder'"

// device is an MQTT 5.0 connection of the flooder. It reads only when a test awaits a packet.
type device struct{ *mqtttest.Conn }

// dialMQTT connects a device. It returns the broker's refusal, if there is one.
func (s *site) dialMQTT(id string, options ...mqtttest.Option) (device, error) {
	conn, err := mqtttest.Dial(s.mqttAddress, mqtt.V5, brokertest.Timeout)
	if err != nil {
		return device{}, err
	}
	s.t.Cleanup(func() { conn.Close() })
	d, login := device{conn}, mqtttest.Login(flooder+":"+flooder, flooder)
	return d, d.call(mqtttest.ConnectPacket(mqtt.V5, id, append(options, login)...), mqtt.CONNACK)
}

func (s *site) device(id string, options ...mqtttest.Option) device {
	s.t.Helper()
	d, err := s.dialMQTT(id, options...)
	s.noMQTTError(err)
	return d
}

func (s *site) noMQTTError(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

// await skips packets until one of the given type. It returns the reason if that is a refusal, or if a DISCONNECT comes first.
func (d device) await(want mqtt.Type) error {
	for {
		p, err := d.Read()
		if err != nil {
			return err
		}
		if p.Type != want && p.Type != mqtt.DISCONNECT {
			continue
		}
		code, properties, err := d.Reason(p)
		if reason, _ := properties.Text(mqtt.ReasonString); code.Failed() {
			return fmt.Errorf("%#x: %s", byte(code), reason)
		}
		return err
	}
}

func (d device) call(packets []byte, reply mqtt.Type) error {
	return errors.Join(d.Write(packets), d.await(reply))
}

// publishes returns n messages with QoS 0, and then one with QoS 1. format makes the topics from the numbers that follow first.
func publishes(format string, first, n int, m mqtt.Publish) (packets []byte) {
	for i := range n + 1 {
		if m.Topic = fmt.Appendf(nil, format, first+i); i == n {
			m.QoS, m.ID = 1, 1
		}
		packets = mqtt.AppendPublish(packets, mqtt.V5, &m)
	}
	return packets
}

var retainedByte = mqtt.Publish{Payload: []byte("x"), Retain: true}

// subscribePacket returns a SUBSCRIBE with n filters.
func subscribePacket(n int, qos uint8, filter func(i int) string) []byte {
	s := mqtt.Subscribe{ID: 1}
	for i := range n {
		s.Filters = append(s.Filters, mqtttest.Filter(filter(i), qos))
	}
	return mqtt.AppendSubscribe(nil, mqtt.V5, mqtt.SUBSCRIBE, &s)
}

func everyTopic(int) string { return "#" }

// untilQuota calls step until it fails, which must be with the code Quota exceeded at the given limit, and after at least least calls.
func untilQuota(t *testing.T, limit string, least, most int, step func(n int) error) {
	t.Helper()
	for n := range most {
		if err := step(n); err != nil {
			t.Logf("refused after %d", n)
			if !strings.Contains(err.Error(), "0x97: ") || !strings.Contains(err.Error(), limit) || n < least {
				t.Errorf("after %d: %v; want %s, after %d or more", n, err, limit, least)
			}
			return
		}
	}
	t.Errorf("no refusal after %d", most)
}

func TestMQTTRetainedTopics(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	d, deep := s.device("d"), "%d"+strings.Repeat("/", 240)
	untilQuota(t, mqttObjectLimit, 10, 40, func(n int) error { return d.call(publishes(deep, n*10_000, 9999, retainedByte), mqtt.PUBACK) })
	s.restart()
	s.mustAsk("PUT", "/permissions/"+flooder+"/guest", `{"configure":".*","write":".*","read":".*"}`)
	s.mustAsk("DELETE", "/mqtt-retained/"+flooder+"?prefix=", "")
	s.noMQTTError(s.device("d").call(publishes(deep, 0, 9999, retainedByte), mqtt.PUBACK))
}

func TestMQTTFiltersTimesRetainedMessages(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.noMQTTError(s.device("sender").call(publishes("r/%d", 0, 5000, retainedByte), mqtt.PUBACK))
	s.noMQTTError(s.device("repeats").call(subscribePacket(10_000, 0, everyTopic), mqtt.SUBACK))
	untilQuota(t, "16384 topic filters", 0, 1, func(int) error {
		return s.device("too many").call(subscribePacket(20_000, 0, everyTopic), mqtt.SUBACK)
	})
}

// The client acks nothing, so each SUBSCRIBE adds to what waits for it.
func TestMQTTRetainedMessagesThatAreNeverAcked(t *testing.T) {
	t.Parallel()
	s := newSite(t, "--mqtt-max-subscriptions", "5000", "--mqtt-prefetch", "1")
	sender := s.device("sender")
	for i := range 2 {
		s.noMQTTError(sender.call(publishes("r/%d", i*2000, 1999, retainedByte), mqtt.PUBACK))
		s.noMQTTError(sender.call(publishes("a/%d", i, 0, retainedByte), mqtt.PUBACK))
	}
	d := s.device("d")
	untilQuota(t, "mqtt-max-subscriptions", 4999, 5002, func(int) error { return d.call(subscribePacket(1, 1, everyTopic), mqtt.SUBACK) })
}

func TestMQTTSubscriptions(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	d := s.device("d")
	untilQuota(t, mqttObjectLimit, 2, 100, func(n int) error {
		return d.call(subscribePacket(1000, 0, func(i int) string { return fmt.Sprint(n*1000+i, strings.Repeat("/+", 120)) }), mqtt.SUBACK)
	})
}

func TestMQTTSharedSubscriptions(t *testing.T) {
	t.Parallel()
	s := newSite(t, "--sync", "os")
	d := s.device("d", mqtttest.Stored)
	untilQuota(t, "1000 shared subscriptions", 10, 11, func(n int) error {
		return d.call(subscribePacket(100, 1, func(i int) string { return fmt.Sprint("$share/", n*100+i, "/a") }), mqtt.SUBACK)
	})
}

func largeWill(delay uint32) mqtttest.Option {
	return func(c *mqtt.Connect) {
		c.Will = &mqtt.Will{Topic: []byte("gone"), Payload: make([]byte, 60_000), Properties: mqtt.Properties(nil).AppendNumber(mqtt.WillDelay, delay)}
	}
}

func TestMQTTSessionsWithDelayedWills(t *testing.T) {
	t.Parallel()
	s := newSite(t, "--sync", "os")
	untilQuota(t, mqttObjectLimit, 500, 2000, func(n int) error {
		d, err := s.dialMQTT(fmt.Sprint(n), mqtttest.Stored, largeWill(3600))
		if err == nil {
			d.Close()
		}
		return err
	})
	s.restart()
}

func TestMQTTConnectionsWithWills(t *testing.T) {
	t.Parallel()
	s := newSite(t, "--sync", "os")
	untilQuota(t, clientLimit, 500, 2000, func(n int) error {
		_, err := s.dialMQTT(fmt.Sprint(n), largeWill(0))
		return err
	})
}

func TestMQTTPacketIdentifiersThatAreNeverReleased(t *testing.T) {
	t.Parallel()
	s := newSite(t, "--sync", "os")
	s.mustAsk("PUT", "/vhost-limits/"+flooder+"/max-object-memory", `{"value":4000000}`)
	var packets []byte
	for id := range uint16(1000) {
		packets = mqtt.AppendPublish(packets, mqtt.V5, &mqtt.Publish{Topic: []byte("a"), QoS: 2, ID: id + 1})
	}
	untilQuota(t, mqttObjectLimit, 10, 20, func(n int) error {
		d, err := s.dialMQTT(fmt.Sprintf("%0230d", n), mqtttest.Stored)
		if err != nil {
			return err
		}
		defer d.Close()
		err = d.call(packets, mqtt.PUBREC)
		for i := 1; i < 1000 && err == nil; i++ {
			err = d.await(mqtt.PUBREC)
		}
		return err
	})
}

func TestMQTTPacketsThatAreNeverFinished(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	packet := publishes("%d", 0, 0, mqtt.Publish{Payload: make([]byte, 12<<20)})
	var devices []device
	for i := range 40 {
		devices = append(devices, s.device(fmt.Sprint(i)))
	}
	for _, d := range devices {
		go d.Write(packet[:len(packet)-1]) // blocks while the packet waits
	}
	brokertest.Eventually(t, "all but a few packets to wait", func() bool { return strings.Count(s.Stderr.String(), clientLimit) >= 37 })
}

// Together the messages are several times the limit, but the publishers take turns.
func TestMQTTPublishersOfLargeMessages(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	packet := publishes("%d", 0, 0, mqtt.Publish{Payload: make([]byte, 8<<20)})
	var publishers sync.WaitGroup
	for i := range 12 {
		d := s.device(fmt.Sprint(i))
		publishers.Go(func() {
			if err := d.call(packet, mqtt.PUBACK); err != nil {
				t.Error(err)
			}
		})
	}
	publishers.Wait()
}

func TestMQTTLargeMessagesThatAreNeverRead(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	payload := bytes.Repeat([]byte("x"), 15<<20)
	s.noMQTTError(s.device("sender").call(publishes("%d", 0, 0, mqtt.Publish{Payload: payload, Retain: true}), mqtt.PUBACK))
	var d device
	for i := range 25 {
		d = s.device(fmt.Sprint(i))
		s.noMQTTError(d.Socket.(*net.TCPConn).SetReadBuffer(64 << 10))
		s.noMQTTError(d.call(subscribePacket(1, 0, everyTopic), mqtt.SUBACK))
	}
	p, err := d.Read()
	if err != nil || !bytes.HasSuffix(p.Body, payload) {
		t.Errorf("the last subscriber got %d bytes, %v", len(p.Body), err)
	}
}

func TestMQTTTopicAliasesAndProperties(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	alias := mqtt.Publish{Properties: mqtt.Properties(nil).AppendNumber(mqtt.TopicAlias, 65_535)}
	if err := s.device("alias").call(publishes("%d", 0, 0, alias), mqtt.PUBACK); err == nil || !strings.Contains(err.Error(), "the maximum is 16") {
		t.Errorf("an alias above the limit: %v", err)
	}
	d := s.device("d")
	var m mqtt.Publish
	for i := range 20_000 {
		m.Properties = m.Properties.AppendPair(fmt.Append(nil, i), nil)
	}
	untilQuota(t, "1000 user properties", 0, 1, func(int) error { return d.call(publishes("%d", 0, 0, m), mqtt.PUBACK) })
}

// An alarm blocks the publishes that would clear retained messages.
func TestMQTTStateIsDeletedDuringAnAlarm(t *testing.T) {
	t.Parallel()
	for _, alarm := range [][]string{{"--memory-limit", "1MiB"}, {"--disk-free-limit", "1000000GiB"}} {
		s := newSite(t)
		s.noMQTTError(s.device("d", mqtttest.Stored).call(publishes("r/%d", 0, 9, retainedByte), mqtt.PUBACK))
		s.stopNeighbour()
		s.Stop()
		b := brokertest.Start(t, s.Dir, append(s.flags, alarm...)...)
		brokertest.Eventually(t, "the alarm", func() bool { return strings.Contains(b.Stderr.String(), "publishers are blocked") })
		for list, want := range map[string]string{"/mqtt-retained/": `"deleted":10`, "/mqtt-sessions/": `"deleted":1`} {
			if status, answer := s.ask(flooder, "DELETE", list+flooder+"?prefix=", ""); !strings.Contains(answer, want) {
				t.Errorf("%s, %s: %d %s", alarm[0], list, status, answer)
			}
		}
		b.Stop()
	}
}
