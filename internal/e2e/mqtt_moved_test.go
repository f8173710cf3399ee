package e2e_test

import (
	"bytes"
	"fmt"
	"path/filepath"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/mqtttest"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
)

func TestMQTTMessageSurvivesReplaysArchivesAndMoves(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	start := func() (*brokertest.Broker, *mqtttest.Client) {
		address := fmt.Sprint("127.0.0.1:", brokertest.FreePort(t))
		b := brokertest.Start(t, t.TempDir(), "--mqtt", address)
		c := mqtttest.DialClient(t, address, mqtt.V5, brokertest.Timeout)
		c.Connect("device")
		return b, c
	}
	from, publisher := start()
	to, subscriber := start()
	old := from.Connect(t)
	old.Declare("q", brokertest.QueueSpec{Durable: true})
	old.Bind("q", "#", "amq.topic", nil)
	to.Connect(t).Declare("q", brokertest.QueueSpec{Durable: true})
	subscriber.Subscribe(mqtttest.Filter("v1.0/+", 2))

	properties := mqtt.Properties{}.AppendNumber(mqtt.PayloadFormat, 1).AppendPair([]byte("tag"), []byte("a")).AppendPair([]byte("tag"), []byte("b"))
	publisher.Publish(mqtt.Publish{QoS: 2, ID: 1, Topic: []byte("v1.0/t"), Properties: properties, Payload: []byte("x")})
	arrives := func(command ...string) {
		t.Helper()
		run(t, command...)
		if m := subscriber.Message(); m.QoS != 2 || string(m.Topic) != "v1.0/t" || !bytes.HasPrefix(m.Properties, properties) {
			t.Errorf("%q: got QoS %d, topic %s and properties %q", command, m.QoS, m.Topic, m.Properties)
		}
	}
	arrives("replay", "--data", from.Dir, "--queue", "q", "--as-published", "--flat-out", "--to-url", to.URL)

	archive := filepath.Join(t.TempDir(), "archive")
	run(t, "log", "export", "--data", from.Dir, "--queue", "q", "-o", archive)
	arrives("log", "import", archive, "--url", to.URL)
	for _, file := range savedLines(t, from, "q") {
		arrives("log", "import", file, "--as-published", "--url", to.URL)
	}
	for _, file := range savedLines(t, from, "q", `"headers":{`, `"headers":{"state":"repaired",`) {
		run(t, "log", "import", file, "--as-published", "--url", to.URL)
		if m := subscriber.Message(); !bytes.HasPrefix(m.Properties, properties) || !bytes.Contains(m.Properties, []byte("repaired")) {
			t.Errorf("%s: the edited message has the properties %q", file, m.Properties)
		}
	}

	run(t, "move", "q", "--from-url", from.URL, "--to-url", to.URL)
	arrives("queue", "move", "q", "--to-exchange", "amq.topic", "--data", to.Dir)
}
