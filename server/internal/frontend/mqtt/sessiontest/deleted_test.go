package sessiontest_test

import (
	"fmt"
	"testing"

	"github.com/millrace-mq/millrace/server"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/mqtt"
)

func TestSessionEndsWithItsQueue(t *testing.T) { // MQTT-AMQP-18, MQTT-AMQP-19
	for _, restarts := range []bool{false, true} {
		t.Run(fmt.Sprint("restart ", restarts), func(t *testing.T) {
			cfg := server.Config{Data: t.TempDir()}
			first := mqtt.Publish{Topic: []byte("t"), Payload: []byte("first"), QoS: 2, ID: 7}
			leave := func(t *testing.T, s *server.Server, address string) {
				c := client(t, address, mqtt.V5, "device", kept)
				c.subscribe("to/device:1", "$share/g/jobs:1")
				c.Send(c.PublishPacket(first))
				c.ExpectAck(mqtt.PUBREC, first.ID) // and no PUBREL follows
				c.Disconnect()
				if _, err := channel(t, s).QueueDelete("mqtt-subscription-deviceqos1", false, false, false); err != nil {
					t.Fatal(err)
				}
			}
			if restarts {
				t.Run("before", func(t *testing.T) {
					s, address := start(t, cfg)
					leave(t, s, address)
				})
			}
			s, address := start(t, cfg)
			if !restarts {
				leave(t, s, address)
			}
			c, watcher := dial(t, address, mqtt.V5), client(t, address, mqtt.V5, "watcher")
			if c.ConnectWith(hello(mqtt.V5, "device", kept)) {
				t.Fatal("the session is present, so its client does not subscribe again")
			}
			watcher.subscribe("t:0")
			c.Publish(mqtt.Publish{Topic: []byte("t"), Payload: []byte("second"), QoS: 2, ID: first.ID})
			if got := watcher.got(1); got != "t=second/0" {
				t.Errorf("got %s", got)
			}
			if _, err := channel(t, s).QueueDeclarePassive("mqtt-shared-g/jobs", true, false, false, false, nil); err == nil {
				t.Error("the group outlives its last member")
			}
			c.Disconnect()
			if !dial(t, address, mqtt.V5).ConnectWith(hello(mqtt.V5, "device", kept)) {
				t.Error("the new session is not kept")
			}
		})
	}
}

// The broker stops between the deletion of a session's queue and the session's review. A broker without front ends has the same effect.
func TestStartTakesASessionWithoutAQueueOutOfItsGroupsOnce(t *testing.T) {
	const group = "mqtt-shared-g/jobs"
	cfg := server.Config{Data: t.TempDir()}
	t.Run("the client joins", func(t *testing.T) {
		_, address := start(t, cfg)
		c := client(t, address, mqtt.V5, "device", kept)
		c.subscribe("to/device:1", "$share/g/jobs:1")
		c.Disconnect()
	})
	t.Run("its queue is deleted", func(t *testing.T) {
		b, err := broker.Open(broker.Config{Data: cfg.Data, SegmentSize: 1 << 20})
		if err != nil {
			t.Fatal(err)
		}
		host := b.Hosts()[0].Leader().(*broker.VHost)
		host.DeleteIf(host.QueueNamed("mqtt-subscription-deviceqos1"), func() bool { return true })
		if err := b.Close(); err != nil {
			t.Fatal(err)
		}
	})
	t.Run("the group is deleted", func(t *testing.T) {
		s, address := start(t, cfg)
		client(t, address, mqtt.V5, "watcher") // CONNACK follows the review of all sessions
		if _, err := channel(t, s).QueueDeclarePassive(group, true, false, false, false, nil); err == nil {
			t.Fatal("the group outlives its last member")
		}
		if _, err := channel(t, s).QueueDeclare(group, true, false, false, false, nil); err != nil {
			t.Fatal(err)
		}
	})
	t.Run("a new queue of that name stays", func(t *testing.T) {
		s, address := start(t, cfg)
		client(t, address, mqtt.V5, "watcher")
		if _, err := channel(t, s).QueueDeclarePassive(group, true, false, false, false, nil); err != nil {
			t.Error(err)
		}
	})
}
