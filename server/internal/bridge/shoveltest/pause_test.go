package shoveltest_test

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/server"
)

// restore starts the site again with the file that a restore leaves.
func (s *site) restore() *site {
	s.Must(os.WriteFile(filepath.Join(s.Server.Config.Data, groupdir.PauseBridges), nil, 0o600))
	return s.restart()
}

func (s *site) wantPaused(want bool) {
	s.t.Helper()
	type finding struct{ Kind string }
	var found []finding
	s.API().Call(s.t, "GET", "/api/attention", nil, &found)
	if slices.Contains(found, finding{"bridge-paused"}) != want {
		s.t.Fatalf("findings are %v; want a pause: %v", found, want)
	}
}

func TestRestoredBridgesWaitForAnOperator(t *testing.T) {
	t.Parallel()
	near, far := newSite(t, server.Config{}).restore(), newSite(t, server.Config{})
	near.wantPaused(false) // it had no bridges
	far.fill("from")
	near.setShovel("guest", object{"src-uri": far.uri("guest")})
	near.awaitRunning()
	_, err := near.QueueDeclare("brief", true, false, false, false,
		amqp.Table{"x-message-ttl": 20, "x-dead-letter-exchange": "", "x-dead-letter-routing-key": "to"})
	near.Must(err)
	near.publish("", "brief", "expired")

	near = near.restore().restore() // the second is like a crash before the file is removed
	near.take("to", "expired")
	far.fill("from", "kept")
	near.Must(near.Shutdown())
	_, err = server.Compact(t.Context(), near.Server.Config.Data, true, nil)
	near.Must(err)
	near.Must(os.RemoveAll(filepath.Join(near.Server.Config.Data, "index")))
	near = near.restart()
	near.awaitThat("a paused shovel", func(b shown) bool { return b.State == "paused" })
	near.wantPaused(true)
	far.WantReady("from", 1)

	near.API().Call(t, "POST", "/api/bridges/resume", nil, nil)
	near.take("to", "kept")
	near = near.restart()
	near.awaitRunning()
	near.wantPaused(false)
}

func TestRestoredBrokerLeavesItsSourcesAlone(t *testing.T) {
	t.Parallel()
	near, far := newSite(t, server.Config{}), newSite(t, server.Config{})
	proxy := brokertest.StartProxy(t, far.AMQP)
	near.setShovel("guest", fromExchange(proxy.Address))
	near.awaitRunning()
	before := proxy.Accepted()
	near = near.restore()
	near.API().Call(t, "DELETE", "/api/parameters/shovel/%2F/s", nil, nil)
	near.awaitGone()
	near = near.restart()
	near.wantPaused(true)
	far.awaitOwnQueues(1)
	if proxy.Accepted() != before {
		t.Error("a paused broker has connected to its source")
	}
	near.API().Call(t, "POST", "/api/bridges/resume", nil, nil)
	far.awaitOwnQueues(0)
}

func TestShovelRepeatsNothingOfARestoredStream(t *testing.T) {
	t.Parallel()
	near, far := newSite(t, server.Config{}), newSite(t, server.Config{})
	_, err := far.QueueDeclare("from", true, false, false, false, amqp.Table{"x-queue-type": "stream"})
	far.Must(err)
	far.publish("", "from", "saved")
	far.Must(far.Shutdown())
	backup := t.TempDir()
	far.Must(os.CopyFS(backup, os.DirFS(far.Server.Config.Data)))
	far.Must(os.WriteFile(filepath.Join(backup, groupdir.Rewound), nil, 0o600))
	far = far.restart()
	far.publish("", "from", "lost")
	proxy := brokertest.StartProxy(t, far.AMQP)
	near.setShovel("guest", object{"src-uri": "amqp://guest:guest@" + proxy.Address, "src-consumer-args": object{"x-stream-offset": "first"}})
	near.awaitForwarded(2)
	proxy.Refuse()
	near.awaitCause("source")

	far = newSite(t, server.Config{Data: backup})
	proxy.Redirect(far.AMQP)
	proxy.Resume()
	near.awaitRunning()
	far.publish("", "from", "new")
	near.take("to", "saved", "lost", "new")
}
