package broker_test

import (
	"testing"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

func TestWatchersSeeOnlyTheirOwnKeys(t *testing.T) {
	t.Parallel()
	f := coretest.Open(t)
	seen := map[schema.KeyPrefix][]string{}
	for _, prefix := range []schema.KeyPrefix{schema.MQTTRetained, schema.MQTTSession} {
		f.Broker.WatchClientState(prefix, func(_ *broker.VHost, key string, _ segment.LSN) { seen[prefix] = append(seen[prefix], key) })
	}
	c := holdState(f)
	for _, key := range []string{"s", "sensors/1", schema.MQTTSession.Key("id"), schema.MQTTGroups.Key("id"), "\x00zid"} {
		c.Ch.Remember(key, []byte("value"))
	}
	c.MustFlush()
	coretest.Want(t, "keys", seen, map[schema.KeyPrefix][]string{schema.MQTTRetained: {"s", "sensors/1"}, schema.MQTTSession: {"\x00sid"}})
}
