package sessiontest_test

import (
	"fmt"
	"testing"

	"github.com/millrace-mq/millrace/server"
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
