package protocoltest_test

import (
	"context"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/bytesearch"
	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
	"github.com/millrace-mq/millrace/server"
	"github.com/millrace-mq/millrace/tools"
)

// A session stores the packet of a shared subscription's message with QoS 2, until the client has answered.
func TestAnErasureTakesThePacketThatASessionKeeps(t *testing.T) {
	const secret = "zq7kv9wb2hn5"
	for name, selection := range map[string]string{"by text": `"text":"` + secret + `"`, "by topic": `"select":{"key":"t.secret"}`} {
		t.Run(name, func(t *testing.T) {
			var s *site
			s = newSharedSite(t, server.Config{LogTool: func(ctx context.Context, q *logquery.Query, emit logquery.Emit) error {
				return tools.Reader(s.server.Config.Data, "test", tools.Offline{})(ctx, q, emit)
			}})
			c, sender := s.resume("c", false), connectMQTT(t, s.address, mqtt.V5, "sender")
			c.subscribe("$share/g/t/#:2")
			sender.Publish(mqtt.Publish{Topic: []byte("t/secret"), Payload: []byte(secret), QoS: 2})
			erased := c.Message().ID
			sender.Publish(mqtt.Publish{Topic: []byte("t/public"), Payload: []byte("x"), QoS: 2})
			c.Message()
			c.Disconnect()
			if answer := s.api("POST", "erase", `{"dry_run":false,`+selection+`}`); !strings.Contains(answer, `"doubts":[]`) {
				t.Errorf("the erasure has doubts: %s", answer)
			}
			brokertest.Eventually(t, "the end of the erasure", func() bool { return s.api("GET", "erasures", "") == "[]" })
			c = s.resume("c", true)
			c.ExpectAck(mqtt.PUBREL, erased)
			c.expect("t/public=x/2")
			s.server.Stop()
			if files, err := bytesearch.Files(secret, s.server.Config.Data); err != nil || len(files) > 0 {
				t.Errorf("the erased text is still in %v (%v)", files, err)
			}
		})
	}
}
