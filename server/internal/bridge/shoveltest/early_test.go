package shoveltest_test

import (
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"testing"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/server"
)

// silentWay returns a way to a site on which connections open, but get no answer until it is resumed.
func silentWay(t *testing.T, to *site) (way *brokertest.Proxy, uri string) {
	way = brokertest.StartProxy(t, to.AMQP)
	way.StallAfter(0)
	return way, "amqp://guest:guest@" + way.Address
}

func TestALocalSourceCollectsFromTheAnswerOn(t *testing.T) {
	t.Parallel()
	stream := object{"arguments": object{"x-queue-type": "stream"}}
	for name, c := range map[string]struct {
		source        object
		queue         object // the queue "from", if it exists before
		exchange, key string
	}{
		"exchange":             {source: object{"src-exchange": "amq.topic", "src-exchange-key": "#"}, exchange: "amq.topic", key: "k"},
		"exchange in AMQP 1.0": {source: object{"src-protocol": "amqp10", "src-address": "/exchanges/amq.topic/k"}, exchange: "amq.topic", key: "k"},
		"missing queue":        {source: object{"src-queue": "from"}, key: "from"},
		"auto-delete queue":    {source: object{"src-queue": "from", "ack-mode": "no-ack"}, queue: object{"auto_delete": true}, key: "from"},
		"stream":               {source: object{"src-queue": "from"}, queue: stream, key: "from"},
		"stream from next":     {source: object{"src-queue": "from", "src-consumer-args": object{"x-stream-offset": "next"}}, queue: stream, key: "from"},
		"stream in AMQP 1.0":   {source: object{"src-protocol": "amqp10", "src-address": "/queues/from"}, queue: stream, key: "from"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			near, far := newSite(t, server.Config{}), newSite(t, server.Config{})
			far.fill("to")
			if c.queue != nil {
				near.API().Call(t, "PUT", "/api/queues/%2F/from", c.queue, nil)
			}
			if c.queue["arguments"] != nil {
				near.publish("", "from", "older than the shovel")
			}
			way, uri := silentWay(t, far)
			settings := object{"src-queue": nil, "dest-uri": uri}
			maps.Copy(settings, c.source)
			near.setShovel("guest", settings)
			near.publish(c.exchange, c.key, "1", "2")
			way.Resume()
			far.take("to", "1", "2")
		})
	}
}

func TestDefinitionsBindTheirShovelsBeforeClientsPublish(t *testing.T) {
	t.Parallel()
	for _, by := range []string{"request", "start", "reload"} {
		far := newSite(t, server.Config{})
		far.fill("to")
		way, uri := silentWay(t, far)
		value := object{"src-uri": "amqp://", "src-exchange": "sales", "dest-uri": uri, "dest-queue": "to"}
		definitions := object{
			"exchanges":  []object{{"vhost": "/", "name": "sales", "type": "fanout", "durable": true}},
			"parameters": []object{{"vhost": "/", "component": "shovel", "name": "s", "value": value}},
		}
		var cfg server.Config
		write := func(definitions object) {
			text, err := json.Marshal(definitions)
			far.Must(err)
			far.Must(os.WriteFile(cfg.Definitions, text, 0o600))
		}
		if by != "request" {
			cfg.Definitions = filepath.Join(t.TempDir(), "definitions.json")
			write(map[string]object{"start": definitions, "reload": {}}[by])
		}
		near := newSite(t, cfg)
		switch by {
		case "request":
			near.API().Call(t, "POST", "/api/plans/apply/definitions", definitions, nil)
		case "reload":
			write(definitions)
			near.Must(near.ReloadDefinitions())
		}
		near.publish("sales", "", "1")
		way.Resume()
		far.take("to", "1")
	}
}

func TestARemoteSourceIsBoundWhileTheDestinationIsDown(t *testing.T) {
	t.Parallel()
	near, far := newSite(t, server.Config{}), newSite(t, server.Config{})
	far.fill("to")
	way := brokertest.StartProxy(t, far.AMQP)
	way.Refuse()
	near.setShovel("guest", object{"src-uri": far.uri("guest"), "src-queue": nil, "src-exchange": "late", "dest-uri": "amqp://guest:guest@" + way.Address})
	near.awaitCause("no exchange 'late'")
	far.API().Call(t, "PUT", "/api/exchanges/%2F/late", object{"type": "fanout", "durable": true}, nil)
	far.API().AwaitText(t, "/api/exchanges/%2F/late/bindings/source", "amq.gen-")
	far.publish("late", "", "1")
	way.Resume()
	far.take("to", "1")
}

func TestALocalUpstreamIsBoundWhenItsPolicyIsSet(t *testing.T) {
	t.Parallel()
	s := newSite(t, server.Config{})
	s.fill("to")
	s.API().Call(t, "PUT", "/api/exchanges/%2F/copy", object{"type": "fanout", "durable": true}, nil)
	s.API().Call(t, "POST", "/api/bindings/%2F/e/copy/q/to", object{}, nil)
	s.API().Call(t, "PUT", "/api/parameters/federation-upstream/%2F/u", object{"value": object{"uri": "amqp://", "exchange": "amq.fanout"}}, nil)
	s.API().Call(t, "PUT", "/api/policies/%2F/p", object{"pattern": "^copy$", "definition": object{"federation-upstream": "u"}}, nil)
	s.publish("amq.fanout", "", "1")
	s.take("to", "1")
}

func TestAnMQTTBridgeCollectsAtOnceAndAsksOnlyAboutABacklog(t *testing.T) {
	t.Parallel()
	near, far := newSite(t, server.Config{}), newSite(t, server.Config{})
	far.fill("to")
	far.API().Call(t, "POST", "/api/bindings/%2F/e/amq.topic/q/to", object{"routing_key": "up"}, nil)
	plain, _, _ := far.MQTTAddrs()
	way := brokertest.StartProxy(t, plain[0].String())
	way.StallAfter(0)
	const path = "parameters/shovel/%2F/s"
	asks := func() bool {
		var line api.PlanLine
		near.API().Call(t, "DELETE", "/api/plans/"+path, nil, &line)
		return line.Plan.NeedsConsent
	}
	near.API().Call(t, "PUT", "/api/"+path, object{"value": object{"uri": "mqtt://guest:guest@" + way.Address, "mqtt-client-id": "near", "mqtt-topics": []string{"up out 1", "down in 1"}}}, nil)
	if asks() {
		t.Error("a bridge that has never connected has no backlog")
	}
	near.publish("amq.topic", "up", "1")
	if !asks() {
		t.Error("the bridge has missed a message")
	}
	way.Resume()
	far.take("to", "1")
	brokertest.Eventually(t, "an idle bridge to need no consent", func() bool { return !asks() })
	way.Refuse()
	near.awaitCause("")
	if !asks() {
		t.Error("messages may wait at the other broker")
	}
}
