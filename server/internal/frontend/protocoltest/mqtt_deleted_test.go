package protocoltest_test

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/server"
	"github.com/millrace-mq/millrace/server/internal/broker"
)

func TestSessionEndsWithItsQueue(t *testing.T) { // MQTT-AMQP-18, MQTT-AMQP-19
	for _, restarts := range []bool{false, true} {
		t.Run(fmt.Sprint("restart ", restarts), func(t *testing.T) {
			cfg := server.Config{Data: t.TempDir()}
			first := mqtt.Publish{Topic: []byte("t"), Payload: []byte("first"), QoS: 2, ID: 7}
			leave := func(t *testing.T, s *server.Server, address string) {
				c := connectMQTT(t, address, mqtt.V5, "device", kept)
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
					s, address := startMQTT(t, cfg)
					leave(t, s, address)
				})
			}
			s, address := startMQTT(t, cfg)
			if !restarts {
				leave(t, s, address)
			}
			c, watcher := dial(t, address, mqtt.V5), connectMQTT(t, address, mqtt.V5, "watcher")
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
	type step func(*testing.T, server.Config)
	join := func(t *testing.T, cfg server.Config) {
		_, address := startMQTT(t, cfg)
		c := connectMQTT(t, address, mqtt.V5, "device", kept)
		c.subscribe("to/device:1", "$share/g/jobs:1")
		c.Disconnect()
	}
	offline := func(change func(*broker.VHost) error) step {
		return func(t *testing.T, cfg server.Config) {
			b, err := broker.Open(broker.Config{Data: cfg.Data, SegmentSize: 1 << 20})
			if err != nil {
				t.Fatal(err)
			}
			if err := errors.Join(change(b.Hosts()[0].Leader().(*broker.VHost)), b.Close()); err != nil {
				t.Fatal(err)
			}
		}
	}
	deleteQueue := offline(func(vh *broker.VHost) error {
		vh.DeleteIf(vh.QueueNamed("mqtt-subscription-deviceqos1"), func() bool { return true })
		return nil
	})
	storeAsOlderVersion := offline(func(vh *broker.VHost) error {
		record := mqtt.Connect{Version: mqtt.V5, ClientID: []byte("qos1"), Properties: mqtt.Properties(nil).AppendNumber(mqtt.SessionExpiry, 3600)}
		value := binary.BigEndian.AppendUint64(mqtt.AppendConnect(nil, &record), uint64(time.Now().UnixMilli())) // when the client left
		return vh.StoreState(broker.StateChange{Key: schema.MQTTSession.Key("device"), Value: value})
	})
	removeIndex := func(t *testing.T, cfg server.Config) {
		dir := filepath.Join(cfg.Data, "index")
		if _, err := os.Stat(dir); err != nil || os.RemoveAll(dir) != nil {
			t.Fatal("cannot remove the index:", err)
		}
	}
	wantGroup := func(want bool) step { // declares a queue of that name afterwards
		return func(t *testing.T, cfg server.Config) {
			s, address := startMQTT(t, cfg)
			connectMQTT(t, address, mqtt.V5, "watcher") // CONNACK follows the review of all sessions
			if _, err := channel(t, s).QueueDeclarePassive(group, true, false, false, false, nil); (err == nil) != want {
				t.Fatalf("the group's queue exists: %t, want %t", err == nil, want)
			} else if want {
				return
			}
			if _, err := channel(t, s).QueueDeclare(group, true, false, false, false, nil); err != nil {
				t.Fatal(err)
			}
		}
	}
	gone, stays := wantGroup(false), wantGroup(true)
	for name, steps := range map[string][]step{
		"with an index":                 {join, deleteQueue, gone, stays},
		"without an index":              {join, deleteQueue, removeIndex, gone, removeIndex, stays},
		"member of an older version":    {join, storeAsOlderVersion, stays, deleteQueue, gone, stays},
		"suspended by an older version": {join, deleteQueue, storeAsOlderVersion, stays, stays},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := server.Config{Data: t.TempDir()}
			for i, step := range steps { // a subtest ends with the shutdown of its server
				if !t.Run(fmt.Sprint("step ", i+1), func(t *testing.T) { step(t, cfg) }) {
					return
				}
			}
		})
	}
}
