package server_test

import (
	"bytes"
	"io"
	"log/slog"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/amqp091test"
	"github.com/millrace-mq/millrace/internal/dev/mqtttest"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire010 "github.com/millrace-mq/millrace/internal/wire/amqp010"
	wire1 "github.com/millrace-mq/millrace/internal/wire/amqp1"
	wireMQTT "github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/frontend"
	"github.com/millrace-mq/millrace/server/internal/frontend/amqp010"
	"github.com/millrace-mq/millrace/server/internal/frontend/amqp091"
	"github.com/millrace-mq/millrace/server/internal/frontend/amqp1"
	"github.com/millrace-mq/millrace/server/internal/frontend/amqpmux"
	"github.com/millrace-mq/millrace/server/internal/frontend/mqtt"
	"github.com/millrace-mq/millrace/server/internal/role/reception"
)

// scripts return everything that a client sends, from its first byte to its close.
var scripts = map[string]func(password, vhost string) []byte{
	"0-9-1": func(password, vhost string) []byte {
		login := amqp091test.Plain("guest", password, amqp.Table{"capabilities": amqp.Table{"authentication_failure_close": true}})
		b := amqp091test.Handshake(login, &amqp.ConnectionTuneOk{ChannelMax: 1, FrameMax: 8192}, vhost)
		return amqp.AppendMethod(b, 0, &amqp.ConnectionClose{})
	},
	"0-10": func(password, vhost string) []byte {
		b, framer := []byte(wire010.ProtocolHeader), wire010.Framer{MaxFrameSize: wire010.MinMaxFrameSize}
		for _, m := range []wire010.Method{
			&wire010.ConnectionStartOK{Mechanism: "PLAIN"},
			&wire010.ConnectionSecureOK{Response: []byte("\x00guest\x00" + password)},
			&wire010.ConnectionTuneOK{},
			&wire010.ConnectionOpen{VirtualHost: vhost},
			&wire010.ConnectionClose{},
		} {
			b = framer.Append(b, m)
		}
		return b
	},
	"1.0": func(password, vhost string) []byte {
		b := wire1.AppendFrame([]byte(wire1.HeaderSASL), 0, &wire1.SASLInit{Mechanism: "PLAIN"})
		b = wire1.AppendFrame(b, 0, &wire1.SASLResponse{Response: []byte("\x00guest\x00" + password)})
		b = wire1.AppendFrame(append(b, wire1.HeaderAMQP...), 0, &wire1.Open{ContainerID: "c", Hostname: "vhost:" + vhost})
		return wire1.AppendFrame(b, 0, &wire1.Close{})
	},
	"MQTT": func(password, vhost string) []byte {
		return wireMQTT.AppendPing(mqtttest.ConnectPacket(wireMQTT.V311, "c", mqtttest.Login(vhost+":guest", password)), wireMQTT.PINGREQ)
	},
}

func TestClientGetsTheSameAnswersAsWithoutADesk(t *testing.T) {
	b, err := broker.Open(broker.Config{Data: t.TempDir(), SegmentSize: 1 << 20})
	must(t, err)
	devices, err := mqtt.New(mqtt.Config{}, b)
	must(t, err)
	var conns frontend.Group
	defer func() {
		b.Stop()
		devices.Stop()
		conns.Wait()
		devices.Wait()
		must(t, b.Close())
	}()
	front := frontend.NewConfig(b, &conns, slog.New(slog.DiscardHandler))
	front.AuthFailureDelay = -1
	settings := reception.Settings{AMQP: &amqpmux.Config{
		AMQP091: amqp091.Config{}.WithDefaults(), AMQP1: amqp1.Config{}.WithDefaults(), AMQP010: amqp010.Config{SessionMax: 1},
	}}
	mux := amqpmux.New(b)
	desk := reception.New(reception.Config{NodeName: b.NodeName(), SyncLevel: b.SyncLevel(), Logger: front.Logger})

	for protocol, script := range scripts {
		settings, serve := settings, func(conn net.Conn) { mux.Serve(&front, settings.AMQP, settings.Listener, conn) }
		if protocol == "MQTT" {
			settings.MQTT, serve = new(mqtt.Config{}.WithDefaults()), func(conn net.Conn) { devices.Serve(&front, conn) }
		}
		for _, c := range []struct{ password, vhost string }{{"wrong", "/"}, {"guest", "missing"}, {"guest", "/"}} {
			input := script(c.password, c.vhost)
			want := converse(t, input, serve)
			got := converse(t, input, func(conn net.Conn) {
				arrival := desk.Receive(b.Control(), &settings, conn)
				if arrival == nil {
					t.Errorf("%s %v: the client was not referred", protocol, c)
					return
				}
				if c.password == "guest" && (!arrival.Named || arrival.VHost != c.vhost) {
					t.Errorf("%s %v: referred to %q", protocol, c, arrival.VHost)
				}
				serve(arrival)
			})
			// The order of a table's fields is not fixed.
			if len(want) == 0 || !bytes.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want))) {
				t.Errorf("%s %v:\n got %q\nwant %q", protocol, c, got, want)
			}
		}
	}

	desk.Stop()
	converse(t, scripts["0-9-1"]("guest", "/"), func(conn net.Conn) {
		if desk.Receive(b.Control(), &settings, conn) != nil {
			t.Error("a stopped desk has referred a client")
			conn.Close()
		}
	})
}

// converse sends input in one write, and returns all that the server sends.
func converse(t *testing.T, input []byte, serve func(net.Conn)) []byte {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer l.Close()
	client, err := net.Dial("tcp", l.Addr().String())
	must(t, err)
	defer client.Close()
	conn, err := l.Accept()
	must(t, err)
	_, err = client.Write(input)
	must(t, err)
	must(t, client.(*net.TCPConn).CloseWrite())
	serve(conn)
	must(t, client.SetReadDeadline(time.Now().Add(10*time.Second)))
	output, _ := io.ReadAll(client) // a refusal may end with a reset
	return output
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
