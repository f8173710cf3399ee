package brokertest

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/lane"
	"github.com/millrace-mq/millrace/internal/dev/proc"
)

// RabbitMQ is a private RabbitMQ of one node.
type RabbitMQ struct {
	proc.RabbitMQ
	URL string // amqp://guest:guest@host:port/
	API string // URL of the management API
}

// rabbitMQPlugins lists the plugins whose exchanges and exchange types Millrace also provides.
var rabbitMQPlugins = []string{
	"rabbitmq_consistent_hash_exchange", "rabbitmq_random_exchange", "rabbitmq_sharding", "rabbitmq_recent_history_exchange",
	"rabbitmq_federation", "rabbitmq_management", "rabbitmq_event_exchange", "rabbitmq_jms_topic_exchange",
}

// IsRabbitMQ4 reports whether b is RabbitMQ 4.0 or later, by the properties that it sends to clients.
func (b *Broker) IsRabbitMQ4(t testing.TB) bool {
	t.Helper()
	if !b.External() {
		return false
	}
	conn, err := amqp.Dial(b.URL)
	if err != nil {
		t.Errorf("ask for the broker's version: %v", err)
		return false
	}
	defer conn.Close()
	version, _ := conn.Properties["version"].(string)
	return conn.Properties["product"] == "RabbitMQ" && !strings.HasPrefix(version, "3.")
}

// NeedsRabbitMQ returns the folder of RabbitMQ 4. A test that calls it waits for the night.
func NeedsRabbitMQ(t testing.TB) (home string) {
	t.Helper()
	NeedsProcess(t)
	lane.Nightly(t, "needs RabbitMQ")
	if home = proc.RabbitMQ4Home(); home == "" {
		t.Skip("RabbitMQ 4 is not on the PATH; internal/e2e/doc.go says how to install it")
	}
	return home
}

// StartRabbitMQ starts a node in an empty folder and returns once it responds. The node is killed when the test ends.
func StartRabbitMQ(t testing.TB, home string) *RabbitMQ {
	t.Helper()
	return StartRabbitMQWith(t, home, "")
}

// StartRabbitMQWith is like StartRabbitMQ, with extra configuration lines and the plugins they need.
func StartRabbitMQWith(t testing.TB, home, settings string, plugins ...string) *RabbitMQ {
	t.Helper()
	SkipIfShort(t)
	management := FreePort(t)
	r := &RabbitMQ{API: fmt.Sprint("http://127.0.0.1:", management)}
	r.Home, r.Dir, r.Plugins = home, t.TempDir(), append(pluginsIn(home), plugins...)
	r.Settings = fmt.Sprintf("log.file.level = warning\nmanagement.tcp.ip = 127.0.0.1\nmanagement.tcp.port = %d\n%s", management, settings)
	t.Cleanup(r.Close)
	check(t, r.Start(t.Context(), 1))
	r.URL = "amqp://guest:guest@" + r.Nodes[0].AMQP + "/"
	return r
}

// pluginsIn returns the rabbitMQPlugins that are installed in home.
func pluginsIn(home string) []string {
	return slices.DeleteFunc(slices.Clone(rabbitMQPlugins), func(name string) bool {
		found, _ := filepath.Glob(filepath.Join(home, "plugins", name+"-*"))
		return len(found) == 0
	})
}
