package e2e_test

import (
	"flag"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

var bridgeMessages = flag.Int("bridges.messages", 100_000, "messages that each bridge carries through faults, or in the benchmark")

// brokerPair is a Millrace and a RabbitMQ whose TLS certificates have one authority.
type brokerPair struct {
	millrace, rabbitMQ *brokertest.Site
	caFile             string
}

// The parts of this test share one RabbitMQ, which takes long to start.
func TestBridgesWithRabbitMQ(t *testing.T) {
	a := brokertest.NewAuthority(t)
	rabbitMQ := brokertest.StartRabbitMQSite(t, brokertest.NeedsRabbitMQ(t), a)
	caFile := a.Write(t, "ca.pem", "CERTIFICATE", a.Certificate.Raw)
	t.Run("export", func(t *testing.T) { testFreshExport(t, rabbitMQ) })
	t.Run("manual", func(t *testing.T) { testBridgesPage(t, rabbitMQ) })
	for _, part := range []struct {
		name string
		test func(brokerPair, *testing.T)
	}{
		{"exchanges", brokerPair.testFederatedExchanges},
		{"queues", brokerPair.testFederatedQueues},
		{"ring", brokerPair.testRing},
		{"limit", brokerPair.testDeliveryLimit},
		{"requeue", func(p brokerPair, t *testing.T) { p.testLateRequeue(t, p.rabbitMQ) }},
		{"faults", brokerPair.testFaults},
	} {
		t.Run(part.name, func(t *testing.T) {
			part.test(brokerPair{brokertest.StartSite(t, a, "--segment-size", "16MiB"), rabbitMQ, caFile}, t)
		})
	}
}

// route returns the address of a site's plain or TLS port, and the file with which to verify the site there.
func (p brokerPair) route(s *brokertest.Site, transport string) (address, caFile string) {
	if transport == "tls" {
		return s.TLS, p.caFile
	}
	return s.AMQP, ""
}
