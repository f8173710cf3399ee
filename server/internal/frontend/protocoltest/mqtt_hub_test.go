package protocoltest_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/server"
)

func TestClientWithThousandsOfSubscriptionsGetsWhatEachSays(t *testing.T) {
	cfg := server.Config{Data: t.TempDir()}
	var filters []string
	for i := range 1000 {
		filters = append(filters, fmt.Sprintf("home/%d/state:0", i), fmt.Sprintf("home/%d/+/set:1", i))
	}
	t.Run("subscribes", func(t *testing.T) {
		_, address := startMQTT(t, cfg)
		hub := connectMQTT(t, address, mqtt.V5, "hub", kept)
		if codes := hub.subscribe(filters...); len(codes) != len(filters) || slices.ContainsFunc(codes, mqtt.ReasonCode.Failed) {
			t.Errorf("codes %v", codes)
		}
		hub.subscribe("home/8/state:1", "home/9/#:2")
		hub.Unsubscribe("home/6/state")
		hub.Disconnect()
	})
	_, address := startMQTT(t, cfg)
	hub, device := connectMQTT(t, address, mqtt.V5, "hub", kept), connectMQTT(t, address, mqtt.V5, "device")
	for _, topic := range []string{"home/6/state", "home/7/state", "home/7/lamp/set", "home/8/state"} {
		device.Publish(mqtt.Publish{Topic: []byte(topic), Payload: []byte("on"), QoS: 1})
	}
	if got, want := hub.got(3), "home/7/state=on/0 home/7/lamp/set=on/1 home/8/state=on/1"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
