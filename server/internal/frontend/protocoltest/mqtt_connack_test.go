package protocoltest_test

import (
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/server"
)

func withNumber(id mqtt.PropertyID, n uint32) func(*mqtt.Connect) {
	return func(c *mqtt.Connect) { c.Properties = c.Properties.AppendNumber(id, n) }
}

func TestCONNACKIsLegalAtExtremeSettings(t *testing.T) {
	t.Parallel()
	for _, cfg := range []server.Config{
		{MaxMessageSize: 512 << 20, MQTT: server.MQTTConfig{
			ReceiveMaximum: 65535, TopicAliases: 65535, MaxKeepAlive: 65535 * time.Second, MaxSessionExpiry: -1, ResponsePrefix: strings.Repeat("r", 250),
		}},
		{MaxMessageSize: 1024, MQTT: server.MQTTConfig{
			ReceiveMaximum: 1, TopicAliases: -1, MaxKeepAlive: time.Second, MaxSessionExpiry: time.Millisecond, ResponsePrefix: "replies/",
		}},
	} {
		cfg.LoginWait = -1
		_, address := startMQTT(t, cfg)
		for _, id := range []string{"", "a", "a#", strings.Repeat("i", 233), strings.Repeat("i", 234)} {
			for _, user := range []string{"guest", "\x01\uffff" + strings.Repeat("\u00e4", 30000)} {
				for _, limit := range []uint32{80, 1 << 31} {
					c := dial(t, address, mqtt.V5)
					c.Send(hello(mqtt.V5, id, kept, login(user, "guest"), withNumber(mqtt.RequestResponseInfo, 1), withNumber(mqtt.MaximumPacketSize, limit)))
					packet := c.Expect(mqtt.CONNACK)
					a, err := mqtt.ParseConnack(packet, mqtt.V5)
					if err != nil || len(packet.Body)+2 > int(limit) {
						t.Fatalf("%.10q: CONNACK of %d bytes, %v", id, len(packet.Body)+2, err)
					}
					for p := range a.Properties.All() {
						if p.ID == mqtt.MaximumPacketSize && p.Number > 268_435_455 || p.ID == mqtt.ReasonString && !mqtt.ValidName(p.Text) ||
							p.ID == mqtt.ResponseInfo && (len(p.Text) > 254 || strings.ContainsAny(string(p.Text), "+#")) {
							t.Errorf("%.10q: illegal property %+v", id, p)
						}
					}
					c.Close()
				}
			}
		}
	}
}

func TestConnectionsShowClientIDVersionAndKeepAlive(t *testing.T) {
	t.Parallel()
	s := newSite(t, server.Config{MQTT: server.MQTTConfig{MaxKeepAlive: 30 * time.Second}})
	connectMQTT(t, s.address, mqtt.V311, "old")
	connectMQTT(t, s.address, mqtt.V5, "new")
	const want = `[{"client_properties":{"client_id":"new"},"protocol":"MQTT 5-0","timeout":30},{"client_properties":{"client_id":"old"},"protocol":"MQTT 3-1-1","timeout":60}]`
	if got := s.api("GET", "connections?sort=timeout&columns=client_properties.client_id,protocol,timeout", ""); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

// Only bridges of MQTT 3 with try_private say in CONNECT that they are bridges.
func TestAnyClientMayPublishABridgeState(t *testing.T) {
	t.Parallel()
	address := withDevices(t, server.MQTTConfig{})
	versions(t, func(t *testing.T, v mqtt.Version) {
		state := "$SYS/broker/connection/site/" + v.String() + "/state"
		will := func(c *mqtt.Connect) { c.Will = &mqtt.Will{Topic: []byte(state), Payload: []byte("0"), QoS: 1} }
		watcher := connectMQTT(t, address, v, "watcher")
		watcher.subscribe(state + ":1")

		// A bridge that may not publish its state stays connected.
		restricted := connectMQTT(t, address, v, "restricted", device, will)
		restricted.Publish(mqtt.Publish{Topic: []byte(state), Payload: []byte("forbidden"), QoS: 1})
		restricted.Publish(mqtt.Publish{Topic: []byte("d/restricted/x"), QoS: 1})

		bridge := connectMQTT(t, address, v, "bridge", will)
		bridge.Publish(mqtt.Publish{Topic: []byte(state), Payload: []byte("1"), QoS: 1})
		bridge.reset()
		watcher.hears(state+"=1/1", state+"=0/1")
	})
}
