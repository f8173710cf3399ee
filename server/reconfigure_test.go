package server_test

import (
	"crypto/tls"
	"testing"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/server"
	"github.com/millrace-mq/millrace/server/rig"
)

// Files may get other names while a server runs, and a port for TLS keeps what it asks of clients.
func TestReconfiguredServerReadsOtherFiles(t *testing.T) {
	t.Parallel()
	first, second := newAuthority(t, "first"), newAuthority(t, "second")
	cfg := server.Config{TLSListen: "127.0.0.1:0", TLS: first.serverFiles(t, "")}
	s := rig.Start(t, rig.Options{Config: cfg})
	trusts := func(a *authority) error {
		conn, err := tls.Dial("tcp", s.TLSAddr().String(), a.client())
		if err == nil {
			conn.Close()
		}
		return err
	}
	if err := s.ReloadDefinitions(); err == nil {
		t.Error("definitions were read without a file")
	}

	cfg.Data, cfg.Listen = "data", "127.0.0.1:0"
	cfg.TLS = second.serverFiles(t, "")
	cfg.Definitions = writeFile(t, "definitions.json", `{"vhosts": [{"name": "/"}], "queues": [{"vhost": "/", "name": "defined"}]}`)
	rig.Must(t, s.Reconfigure(cfg))
	if err := trusts(first); err != nil {
		t.Errorf("the certificate changed before it was read: %v", err)
	}
	rig.Must(t, s.ReloadCertificates())
	if err := trusts(second); err != nil {
		t.Errorf("the new certificate is not shown: %v", err)
	}
	rig.Must(t, s.ReloadDefinitions())
	_, ch := s.Connect()
	if _, err := ch.QueueDeclarePassive("defined", true, false, false, false, nil); err != nil {
		t.Error(err)
	}
}

func TestLimitsChangeWhileTheServerRuns(t *testing.T) {
	t.Parallel()
	s := rig.Start(t, rig.Options{Config: server.Config{Limits: server.Limits{Channels: 1}}})
	conn, _ := s.Connect()
	cfg := server.Config{Data: "data", Listen: "127.0.0.1:0", Heartbeat: 3 * time.Second, Limits: server.Limits{Channels: 2, ConsumersPerChannel: 1, Queues: 1, Exchanges: 8}}
	if err := s.Reconfigure(server.Config{Limits: server.Limits{Channels: -1}}); err == nil {
		t.Error("a wrong configuration was taken")
	}
	rig.Must(t, s.Reconfigure(cfg))
	open := func() *amqp091.Channel {
		t.Helper()
		ch, err := conn.Channel()
		rig.Must(t, err)
		return ch
	}
	for name, exceed := range map[string]func(ch *amqp091.Channel, name string) error{
		"queues": func(ch *amqp091.Channel, name string) error {
			_, err := ch.QueueDeclare(name, false, false, false, false, nil)
			return err
		},
		"exchanges": func(ch *amqp091.Channel, name string) error {
			return ch.ExchangeDeclare(name, "fanout", false, false, false, false, nil)
		},
	} {
		ch := open()
		if err := exceed(ch, "one"); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if exceed(ch, "two") == nil {
			t.Errorf("%s: there are more than the new limit allows", name)
		}
	}
	if later, _ := s.Connect(); later.Config.Heartbeat != 3*time.Second || later.Properties["broker_version"] != conn.Properties["broker_version"] {
		t.Errorf("a new connection has a heartbeat of %v, and %v", later.Config.Heartbeat, later.Properties)
	}
}
