package e2e_test

import (
	"crypto/tls"
	"crypto/x509/pkix"
	"fmt"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

func TestMessagesOverTLS(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	a := brokertest.NewAuthority(t)
	b := brokertest.Start(t, t.TempDir(), a.ServerFlags(t)...)
	c := b.OverTLS().ConnectWith(t, amqp.Config{TLSClientConfig: a.ClientConfig(t, nil)})
	if got := c.Conn.Config.SASL[0].Mechanism(); got != "PLAIN" {
		t.Errorf("mechanism %s", got)
	}
	c.Declare("q", brokertest.QueueSpec{Durable: true})
	c.ConfirmMode()
	var bodies []string
	for _, size := range []int{0, 100, 5_000, 131_072, 1 << 20} {
		body := strings.Repeat(fmt.Sprint(size%7), size)
		bodies = append(bodies, body)
		c.SendConfirmed("", "q", brokertest.Persistent(body))
	}
	b.Connect(t).WantBodies("q", bodies...) // without TLS; requeued when that channel closes
	deliveries, err := c.Consume("q", "", true, false, false, false, nil)
	c.Must(err)
	plain := b.Connect(t)
	for _, body := range bodies {
		plain.Send("", "q", body)
	}
	for i := range 5 {
		if got := brokertest.Await(t, "delivery", deliveries); string(got.Value.Body) != bodies[i] {
			t.Fatalf("delivery %d has %d bytes, want %d", i, len(got.Value.Body), len(bodies[i]))
		}
	}
}

func TestCertificatesLogIn(t *testing.T) { // CONN-05
	t.Parallel()
	brokertest.NeedsProcess(t)
	a := brokertest.NewAuthority(t)
	ann := pkix.Name{CommonName: "ann", Organization: []string{"Shop"}}
	external := []amqp.Authentication{&amqp.ExternalAuth{}}
	plain := []amqp.Authentication{&amqp.PlainAuth{Username: "CN=ann,O=Shop", Password: "guest"}}
	for _, test := range []struct {
		name, verify, from string
		user               string
		subject            *pkix.Name
		sasl               []amqp.Authentication
		want               string
	}{
		{"subject", "require", "distinguished_name", "CN=ann,O=Shop", &ann, external, ""},
		{"common name", "peer", "common_name", "ann", &ann, external, ""},
		{"another user", "peer", "common_name", "bob", &ann, external, amqp.ErrCredentials.Reason},
		{"no certificate", "peer", "common_name", "ann", nil, external, amqp.ErrCredentials.Reason},
		{"not verified", "none", "common_name", "ann", &ann, external, amqp.ErrSASL.Reason}, // not offered
		{"password beside", "require", "distinguished_name", "CN=ann,O=Shop", &ann, plain, ""},
		{"password instead", "peer", "distinguished_name", "CN=ann,O=Shop", nil, plain, ""},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			flags := a.ServerFlags(t, "--tls-verify", test.verify, "--tls-cert-name", test.from, "--default-user", test.user, "--default-pass", "guest")
			b := brokertest.Start(t, t.TempDir(), flags...)
			wantDial(t, "amqps://"+b.TLSAddress(), amqp.Config{TLSClientConfig: a.ClientConfig(t, test.subject), SASL: test.sasl}, test.want)
		})
	}
}

func TestCertificateIsRequired(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	a, stranger := brokertest.NewAuthority(t), brokertest.NewAuthority(t)
	b := brokertest.Start(t, t.TempDir(), a.ServerFlags(t, "--tls-verify", "require")...)
	unknown := stranger.ClientConfig(t, &pkix.Name{CommonName: "guest"})
	unknown.RootCAs.AddCert(a.Certificate)
	for name, config := range map[string]*tls.Config{"none": a.ClientConfig(t, nil), "of a stranger's": unknown} {
		conn, err := amqp.DialConfig(b.OverTLS().URL, amqp.Config{TLSClientConfig: config})
		if err == nil {
			conn.Close()
			t.Errorf("a client with a certificate %s is let in", name)
		}
	}
	brokertest.Eventually(t, "note in the log", func() bool {
		return strings.Count(b.Stderr.String(), "TLS handshake: tls: ") == 2
	})
}

func TestWrongPortIsHintedAt(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	a := brokertest.NewAuthority(t)
	b := brokertest.Start(t, t.TempDir(), a.ServerFlags(t)...)
	if conn, err := amqp.Dial("amqp://guest:guest@" + b.TLSAddress()); err == nil {
		conn.Close()
		t.Error("the TLS port serves a client without TLS")
	}
	_, address, _ := strings.Cut(b.URL, "@")
	if conn, err := amqp.DialConfig("amqps://guest:guest@"+address, amqp.Config{TLSClientConfig: a.ClientConfig(t, nil)}); err == nil {
		conn.Close()
		t.Error("the port without TLS serves a TLS client")
	}
	brokertest.Eventually(t, "hints in the log", func() bool {
		log := b.Stderr.String()
		return strings.Contains(log, "a client connected to the TLS port without TLS") && strings.Contains(log, "a TLS client connected to a port without TLS")
	})
}
