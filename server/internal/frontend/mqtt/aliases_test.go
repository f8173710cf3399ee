package mqtt

import (
	"bytes"
	"testing"

	"github.com/millrace-mq/millrace/internal/wire/mqtt"
)

func TestAliasOfARefusedTopicStaysSmallAndRefused(t *testing.T) {
	c := &conn{server: &Server{cfg: Config{}.WithDefaults()}, version: mqtt.V5}
	alias := mqtt.Properties(nil).AppendNumber(mqtt.TopicAlias, 1)
	set, use := mqtt.Publish{Topic: bytes.Repeat([]byte("x"), 65_000), Properties: alias}, mqtt.Publish{Properties: alias}
	for _, m := range []*mqtt.Publish{&set, &use} {
		if err := c.resolveAlias(m); err != nil || c.checkTopic(m) == nil {
			t.Errorf("a topic of %d bytes is not refused for its length: %v", len(m.Topic), err)
		}
	}
	if len(c.aliases[0]) > aliasBytes {
		t.Errorf("the alias keeps %d bytes", len(c.aliases[0]))
	}
}
