package e2e_test

import (
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

func TestShovelKeepsOrderWhenItsSourceNoticesACutLate(t *testing.T) {
	t.Parallel()
	brokerPair{millrace: brokertest.StartSite(t, nil)}.testLateRequeue(t, brokertest.StartSite(t, nil))
}

// testLateRequeue cuts a shovel's connection so that the source keeps the old consumer, with its unacked messages, for a while.
func (p brokerPair) testLateRequeue(t *testing.T, source *brokertest.Site) {
	const count, size = 100, 1000
	vhost := addBridgeVHost(t, p.millrace, source)
	from, to := source.Connect(t, vhost), p.millrace.Connect(t, vhost)
	fillNumbered(from, "", from.Declare("q", classicQueue), count, size)
	proxy := brokertest.StartProxy(t, source.AMQP)
	proxy.StallAfter(count * size / 4)
	shovel := shovelBetween(
		shovelEnd{"amqp091", remoteURI("amqp091", proxy.Address, vhost, ""), "q"}, shovelEnd{"amqp091", localURI(vhost), to.Declare("q", classicQueue)})
	shovel["src-prefetch-count"] = 10
	p.millrace.SetParameter(t, "shovel", vhost, "pull", shovel)
	brokertest.Eventually(t, "a stall", proxy.Stalled)
	brokertest.LetRealTimePass(time.Second / 10) // for the acks on their way to run into the stall

	before := proxy.Accepted()
	proxy.CutClients()
	proxy.Resume()
	brokertest.Eventually(t, "a new connection", func() bool { return proxy.Accepted() > before })
	brokertest.LetRealTimePass(time.Second)
	proxy.Cut()
	wantFirstArrivals(to, "q", count, size)
}
