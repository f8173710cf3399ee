package protocoltest_test

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/coder/websocket"
	"github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/apitest"
	"github.com/millrace-mq/millrace/internal/dev/mqtttest"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/server"
)

// versions calls test with each version of MQTT.
func versions(t *testing.T, test func(*testing.T, mqtt.Version)) {
	for _, v := range []mqtt.Version{mqtt.V31, mqtt.V311, mqtt.V5} {
		t.Run(v.String(), func(t *testing.T) { test(t, v) })
	}
}

func channel(t *testing.T, s *server.Server) *amqp091.Channel {
	t.Helper()
	conn, err := amqp091.Dial("amqp://guest:guest@" + s.Addr().String() + "/")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	ch, err := conn.Channel()
	if err != nil {
		t.Fatal(err)
	}
	return ch
}

// T-71, T-72, T-73
func TestProgramsOfAMQPAndClientsOfMQTTHearEachOther(t *testing.T) {
	s, address := startMQTT(t, server.Config{})
	versions(t, func(t *testing.T, v mqtt.Version) {
		ch, topic := channel(t, s), fmt.Sprint("t", v.String()[:1], "x", int(v))
		if _, err := ch.QueueDeclare("", false, false, true, false, nil); err != nil {
			t.Fatal(err)
		}
		if err := ch.QueueBind("", topic+".*.c", "amq.topic", false, nil); err != nil {
			t.Fatal(err)
		}
		heard, err := ch.Consume("", "", true, false, false, false, nil)
		if err != nil {
			t.Fatal(err)
		}
		c := dial(t, address, v)
		c.ConnectWith(hello(v, topic))
		c.Publish(mqtt.Publish{Topic: []byte(topic + "/b/c"), Payload: []byte("to AMQP"), QoS: 1})
		if d := <-heard; d.RoutingKey != topic+".b.c" || d.DeliveryMode != 2 || string(d.Body) != "to AMQP" || len(d.Headers) > 0 {
			t.Errorf("AMQP got %s, mode %d, %s, %v", d.RoutingKey, d.DeliveryMode, d.Body, d.Headers)
		}
		c.subscribe("#:1")
		publish := func(key, body string, mode uint8) {
			t.Helper()
			if err := ch.PublishWithContext(context.Background(), "amq.topic", key, false, false, amqp091.Publishing{Body: []byte(body), DeliveryMode: mode}); err != nil {
				t.Fatal(err)
			}
		}
		publish("", "no topic", 2)
		publish("a*#.b", "no topic", 2)
		publish(topic+".b.c", "1", 2)
		publish(topic+".b.c", "2", 1)
		if got, want := c.got(2), fmt.Sprintf("%[1]s/b/c=1/1 %[1]s/b/c=2/0", topic); got != want {
			t.Errorf("MQTT got %s, want %s", got, want)
		}
	})
}

// T-79 (except the PROXY protocol), T-80
func TestPermissionsHoldForTopicsAndClients(t *testing.T) {
	t.Parallel()
	definitions := filepath.Join(t.TempDir(), "definitions.json")
	if err := os.WriteFile(definitions, []byte(`{
		"users": [{"name": "ann", "password": "secret", "tags": ""}, {"name": "guest", "password": "guest", "tags": "administrator"}],
		"vhosts": [{"name": "/"}, {"name": "shop"}],
		"permissions": [{"user": "guest", "vhost": "/", "configure": ".*", "write": ".*", "read": ".*"}, {"user": "ann", "vhost": "shop", "configure": ".*", "write": ".*", "read": ".*"}],
		"topic_permissions": [{"user": "ann", "vhost": "shop", "exchange": "amq.topic", "write": "^w\\.{client_id}\\.", "read": "^w\\.{client_id}\\."}]
	}`), 0o600); err != nil {
		t.Fatal(err)
	}
	_, address := startMQTT(t, server.Config{Definitions: definitions, LoginWait: -1})

	versions(t, func(t *testing.T, v mqtt.Version) {
		id := fmt.Sprint("dev", int(v))
		c := dial(t, address, v)
		c.ConnectWith(hello(v, id, login("shop:ann", "secret")))
		if codes := c.subscribe("#:0", "w/"+id+"/#:1"); !codes[0].Failed() || codes[1] != mqtt.GrantedQoS1 {
			t.Errorf("subscribed with %v", codes)
		}
		c.Publish(mqtt.Publish{Topic: []byte("w/" + id + "/a"), QoS: 1})
		c.got(1)
		foreign := mqtt.Publish{Topic: []byte("w/other/a"), QoS: 1, ID: 4}
		c.Send(c.PublishPacket(foreign))
		if v != mqtt.V5 {
			c.ExpectClose()
		} else if code := c.ExpectAck(mqtt.PUBACK, 4).Code; code != mqtt.NotAuthorized {
			t.Errorf("a foreign topic: %v", code)
		}
		for user, want := range map[string]mqtt.ReasonCode{
			"shop:ann wrong": mqtt.BadUserNameOrPassword, "none:ann secret": mqtt.BadUserNameOrPassword, "ann secret": mqtt.NotAuthorized,
		} {
			c := dial(t, address, v)
			name, password, _ := strings.Cut(user, " ")
			c.Send(hello(v, id, login(name, password)))
			if got := c.Connack().Code; got != want {
				t.Errorf("%s: %v, want %v", user, got, want)
			}
		}
	})
}

// T-78
func TestMQTTComesOverWebSocket(t *testing.T) {
	s, _ := startMQTT(t, server.Config{MQTT: server.MQTTConfig{WebSocketListen: "127.0.0.1:0"}})
	_, _, web := s.MQTTAddrs()
	url := "ws://" + web[0].String()
	ctx, cancel := context.WithTimeout(t.Context(), eventTimeout)
	defer cancel()
	versions(t, func(t *testing.T, v mqtt.Version) {
		socket, _, err := websocket.Dial(ctx, url+"/ws", &websocket.DialOptions{HTTPClient: apitest.Unpooled, Subprotocols: []string{"mqtt"}})
		if err != nil || socket.Subprotocol() != "mqtt" {
			t.Fatalf("%v", err)
		}
		packet := hello(v, "web")
		for _, part := range [][]byte{packet[:5], packet[5:]} {
			if err := socket.Write(ctx, websocket.MessageBinary, part); err != nil {
				t.Fatal(err)
			}
		}
		if kind, data, err := socket.Read(ctx); err != nil || kind != websocket.MessageBinary || data[0] != byte(mqtt.CONNACK)<<4 {
			t.Errorf("answered % X, %v", data, err)
		}
		if err := socket.Write(ctx, websocket.MessageText, []byte("text")); err != nil {
			t.Fatal(err)
		}
		if _, _, err := socket.Read(ctx); websocket.CloseStatus(err) != websocket.StatusUnsupportedData {
			t.Errorf("a text frame: %v", err)
		}
	})
	for path, want := range map[string]int{"/ws": 400, "/other": 400} {
		if _, response, err := websocket.Dial(ctx, url+path, &websocket.DialOptions{HTTPClient: apitest.Unpooled}); err == nil || response == nil || response.StatusCode != want {
			t.Errorf("%s without sub-protocol: %v, %v", path, response, err)
		}
	}
}

// A connection releases its buffers after two idle seconds, which it detects by a read timeout.
func TestAWebSocketOutlivesSilenceAndHeedsOrigins(t *testing.T) {
	t.Parallel()
	s, _ := startMQTT(t, server.Config{MQTT: server.MQTTConfig{WebSocketListen: "127.0.0.1:0", WebSocketOrigins: []string{"https://shop.example"}}})
	_, _, web := s.MQTTAddrs()
	from := func(origin string) (*websocket.Conn, *http.Response, error) {
		return websocket.Dial(t.Context(), "ws://"+web[0].String()+"/ws", &websocket.DialOptions{HTTPClient: apitest.Unpooled, Subprotocols: []string{"mqtt"}, HTTPHeader: http.Header{"Origin": {origin}}})
	}
	if _, answer, err := from("https://other.example"); answer == nil || answer.StatusCode != http.StatusForbidden {
		t.Errorf("another origin: %v", err)
	}
	socket, _, err := from("https://shop.example")
	if err != nil {
		t.Fatal(err)
	}
	c := mqtttest.NewClient(t, websocket.NetConn(t.Context(), socket, websocket.MessageBinary), mqtt.V5, eventTimeout)
	c.ConnectWith(hello(c.Version, "page", func(c *mqtt.Connect) { c.KeepAlive = 3 }))
	c.ExpectClose(mqtt.KeepAliveTimeout)
}

// T-79
func TestAProxySaysWhoConnects(t *testing.T) {
	t.Parallel()
	_, address := startMQTT(t, server.Config{MQTT: server.MQTTConfig{ProxyProtocol: true}, LoginWait: -1})
	versions(t, func(t *testing.T, v mqtt.Version) {
		var clients []*mqttPeer
		for _, header := range []string{
			"PROXY TCP4 192.0.2.1 192.0.2.2 1000 1883\r\n",
			"PROXY TCP4 127.0.0.1 127.0.0.1 1000 1883\r\n",
			"PROXY UNKNOWN\r\n",
			"\r\n\r\n\x00\r\nQUIT\n\x20\x00\x00\x00", // version 2, LOCAL
		} {
			c := dial(t, address, v)
			c.Send([]byte(header), hello(v, "proxied"))
			clients = append(clients, c)
		}
		for i, c := range clients {
			if got := c.Connack().Code; got != mqtt.BadUserNameOrPassword { // guest may only connect from this machine
				t.Errorf("header %d: %v", i, got)
			}
		}
		c := dial(t, address, v)
		c.Send(hello(v, "direct"))
		c.Socket.SetReadDeadline(time.Now().Add(eventTimeout))
		if n, err := c.Socket.Read(make([]byte, 1)); n > 0 || err == nil {
			t.Error("answered without a header")
		} else if timeout, ok := err.(net.Error); ok && timeout.Timeout() {
			t.Error("not closed without a header")
		}
	})
}

// The client acts like a Mosquitto bridge: it sets the bridge bit in the protocol level and publishes its state under
// $SYS.
func TestABridgeGetsWhatOthersSay(t *testing.T) {
	_, address := startMQTT(t, server.Config{})
	for _, v := range []mqtt.Version{mqtt.V31, mqtt.V311} {
		state := "$SYS/broker/connection/" + v.String() + "/state"
		bridge, other := dial(t, address, v), dial(t, address, v)
		bridge.ConnectWith(hello(v, "bridge", func(c *mqtt.Connect) {
			c.Bridge, c.Will = true, &mqtt.Will{Topic: []byte(state), Payload: []byte("0"), QoS: 1, Retain: true}
		}))
		other.ConnectWith(hello(v, "other"))
		other.subscribe("b/#:1", state+":1")
		bridge.Publish(mqtt.Publish{Topic: []byte(state), Payload: []byte("1"), QoS: 1})
		if got := other.got(1); got != state+"=1/1" {
			t.Errorf("%v: others got %s", v, got)
		}
		bridge.subscribe("b/#:1")
		bridge.Publish(mqtt.Publish{Topic: []byte("b/x"), Payload: []byte("from the bridge"), QoS: 1})
		if got := other.got(1); got != "b/x=from the bridge/1" {
			t.Errorf("%v: others got %s", v, got)
		}
		other.Publish(mqtt.Publish{Topic: []byte("b/x"), Payload: []byte("to the bridge"), QoS: 1})
		if got := bridge.got(1); got != "b/x=to the bridge/1" { // its own earlier message is not echoed
			t.Errorf("%v: the bridge got %s", v, got)
		}
		bridge.Close()
		if got := other.got(2); got != "b/x=to the bridge/1 "+state+"=0/1" {
			t.Errorf("%v: others got %s", v, got)
		}
		other.Disconnect()
	}
}

func TestOperatorsSeeClientsOfMQTT(t *testing.T) {
	s, address := startMQTT(t, server.Config{MetricsListen: "127.0.0.1:0"})
	ask := func(url string) string { return apitest.Guest.Must(t, http.MethodGet, url, nil) }
	for _, id := range []string{"away", "here", "here"} { // the second one takes over
		c := dial(t, address, mqtt.V5)
		c.ConnectWith(hello(mqtt.V5, id, kept))
		c.Publish(mqtt.Publish{Topic: []byte("state/" + id), Payload: []byte("x"), QoS: 1, Retain: true})
		c.subscribe("to/"+id+":1", "$share/g/jobs:2")
		if id == "away" {
			c.Disconnect()
		}
	}
	for _, line := range []string{
		`millrace_mqtt_sessions{state="connected"} 1`, `millrace_mqtt_sessions{state="away"} 1`,
		`millrace_mqtt_takeovers_total 1`, `millrace_mqtt_retained_messages 2`,
	} {
		// The server may finish closing a connection shortly after the client sees the close.
		for end := time.Now().Add(eventTimeout); !strings.Contains(ask("http://"+s.MetricsAddr().String()+"/metrics"), "\n"+line+"\n"); {
			if time.Now().After(end) {
				t.Fatalf("metrics have no line %q", line)
			}
		}
	}
	for path, want := range map[string]string{
		"sessions?columns=client_id,connected,subscriptions": `[{"client_id":"away","connected":false,"subscriptions":2},{"client_id":"here","connected":true,"subscriptions":2}]`,
		"subscriptions/%2F?columns=filter,qos":               `[{"filter":"$share/g/jobs","qos":2},{"filter":"to/away","qos":1},{"filter":"$share/g/jobs","qos":2},{"filter":"to/here","qos":1}]`,
		"retained?columns=bytes,topic":                       `[{"bytes":1,"topic":"state/away"},{"bytes":1,"topic":"state/here"}]`,
	} {
		if got := strings.TrimSpace(ask("http://" + s.HTTPAddr().String() + "/api/mqtt-" + path)); got != want {
			t.Errorf("%s:\n got %s\nwant %s", path, got, want)
		}
	}
	if all := ask("http://" + s.HTTPAddr().String() + "/api/connections"); !strings.Contains(all, `"protocol":"MQTT 5-0"`) || !strings.Contains(all, `"client_id":"here"`) {
		t.Errorf("connections are %s", all)
	}
}
