package amqp091

import (
	"sync/atomic"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// greeting holds all that connection.start depends on.
type greeting struct {
	cluster, identity, version, sync, mechanisms string
	old                                          bool // for AMQP 0-8
}

func (c *conn) greeting() greeting {
	return greeting{c.Config.Access().ClusterName(), c.Config.Identity(), c.cfg.Version, c.Config.SyncLevel(), c.cfg.SASL.OfferedText(c.Listener), c.old}
}

type encodedGreeting struct {
	of    greeting
	frame []byte
}

// lastGreeting saves most connections the encoding.
var lastGreeting atomic.Pointer[encodedGreeting]

// frame returns connection.start. The caller must not change it.
func (g greeting) frame() []byte {
	if last := lastGreeting.Load(); last != nil && last.of == g {
		return last.frame
	}
	start := &amqp.ConnectionStart{VersionMinor: 9, ServerProperties: g.serverProperties(), Mechanisms: g.mechanisms, Locales: "en_US"}
	if g.old {
		start.VersionMajor, start.VersionMinor = 8, 0
		start.ServerProperties["capabilities"] = amqp.Table{} // capabilities postdate 0-8 and use a type that its clients cannot read
		delete(start.ServerProperties, amqp.TransferProperty) // booleans too
		delete(start.ServerProperties, amqp.OnceProperty)
		delete(start.ServerProperties, amqp.BridgeProperty)
		delete(start.ServerProperties, amqp.ReplayProperty)
	}
	frame := amqp.AppendMethod(nil, 0, start)
	lastGreeting.Store(&encodedGreeting{g, frame})
	return frame
}

// serverProperties returns the properties for connection.start. Clients branch on them (CONN-02, CONN-03), hence the product name.
func (g greeting) serverProperties() amqp.Table {
	capabilities := amqp.Table{}
	for _, name := range []string{
		"publisher_confirms", "exchange_exchange_bindings", "basic.nack", "consumer_cancel_notify",
		"connection.blocked", "consumer_priorities", "authentication_failure_close", "per_consumer_qos",
		"direct_reply_to",
	} {
		capabilities[name] = true
	}
	return amqp.Table{
		"capabilities":   capabilities,
		"product":        "RabbitMQ",
		"version":        "4.1.0",
		"cluster_name":   g.cluster,
		"platform":       "Go",
		"copyright":      "The Millrace authors",
		"information":    "Licensed under the Apache License 2.0",
		"broker":         "Millrace",
		"broker_version": g.version,
		"sync":           g.sync, // the durability that a confirm guarantees

		amqp.TransferProperty: true,
		amqp.OnceProperty:     true,
		amqp.BridgeProperty:   true,
		amqp.ReplayProperty:   true,
		amqp.IdentityProperty: g.identity,
	}
}
