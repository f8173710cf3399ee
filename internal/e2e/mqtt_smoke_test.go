package e2e_test

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/server/mqtt"
)

// A message published with QoS 1 is acknowledged and reaches an MQTT subscriber and an AMQP queue.
func TestSmokeMQTT(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	address := fmt.Sprint("127.0.0.1:", brokertest.FreePort(t))
	c := brokertest.Start(t, t.TempDir(), "--mqtt", address).Connect(t)
	q := c.Queue("q", brokertest.QueueSpec{})
	c.Bind(q, "room.*", "amq.topic", nil)

	subscriber := connectMQTT(t, address, "subscriber")
	subscribe := &mqtt.Subscribe{ID: 1, Filters: []mqtt.Filter{{Name: []byte("room/+")}}}
	exchangeMQTT(t, subscriber, mqtt.AppendSubscribe(nil, mqtt.V311, mqtt.SUBSCRIBE, subscribe), "\x90\x03\x00\x01\x00") // SUBACK

	publish := &mqtt.Publish{QoS: 1, ID: 7, Topic: []byte("room/1"), Payload: []byte("hello")}
	exchangeMQTT(t, connectMQTT(t, address, "publisher"), mqtt.AppendPublish(nil, mqtt.V311, publish), "\x40\x02\x00\x07") // PUBACK

	exchangeMQTT(t, subscriber, nil, "\x30\x0d\x00\x06room/1hello") // PUBLISH with QoS 0
	c.WantBodies(q, "hello")
}

// connectMQTT opens an MQTT 3.1.1 connection with a clean session.
func connectMQTT(t *testing.T, address, id string) net.Conn {
	t.Helper()
	conn, err := net.DialTimeout("tcp", address, brokertest.Timeout)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	connect := &mqtt.Connect{Version: mqtt.V311, Clean: true, ClientID: []byte(id)}
	exchangeMQTT(t, conn, mqtt.AppendConnect(nil, connect), "\x20\x02\x00\x00") // CONNACK
	return conn
}

// exchangeMQTT sends bytes and checks the bytes that arrive next.
func exchangeMQTT(t *testing.T, conn net.Conn, send []byte, want string) {
	t.Helper()
	_ = conn.SetDeadline(time.Now().Add(brokertest.Timeout))
	if _, err := conn.Write(send); err != nil {
		t.Fatal(err)
	}
	got := make([]byte, len(want))
	if _, err := io.ReadFull(conn, got); err != nil || !bytes.Equal(got, []byte(want)) {
		t.Fatalf("got % x, %v; want % x", got, err, want)
	}
}
