package broker_test

import (
	"testing"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/broker"
)

func TestWatchersSeeOnlyTheirOwnKeys(t *testing.T) {
	t.Parallel()
	f := open(t)
	seen := map[schema.KeyPrefix][]string{}
	for _, prefix := range []schema.KeyPrefix{schema.MQTTRetained, schema.MQTTSession} {
		f.broker.WatchClientState(prefix, func(_ *broker.VHost, key string, _ segment.LSN) { seen[prefix] = append(seen[prefix], key) })
	}
	c := f.holdState()
	for _, key := range []string{"s", "sensors/1", schema.MQTTSession.Key("id"), schema.MQTTGroups.Key("id"), "\x00zid"} {
		c.ch.Remember(key, []byte("value"))
	}
	c.flush()
	want(t, "keys", seen, map[schema.KeyPrefix][]string{schema.MQTTRetained: {"s", "sensors/1"}, schema.MQTTSession: {"\x00sid"}})
}
