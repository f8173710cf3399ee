package admin_test

import (
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/rigs/coretest"
)

func TestRequestsReadAQueueOnDiskInBatches(t *testing.T) {
	t.Parallel()
	const last = `"message_id":"95"`
	for name, test := range map[string]struct {
		method, path, body, answer string
		headers                    amqp.Table
	}{
		"groups":   {"POST", "messages/groups", `{}`, `"matched":96`, nil},
		"list":     {"POST", "messages/list", `{"count":96}`, last, nil},
		"download": {"POST", "messages/download", `{}`, last, nil},
		"retry":    {"POST", "messages/retry", `{"to_queue":"other"}`, `"done":96`, nil},
		"discard":  {"POST", "messages/discard", `{"selector":"JMSPriority >= 0"}`, `"done":96`, nil},
		"move":     {"POST", "move", `{"to_queue":"other"}`, `"moved":96`, nil},
		"browse":   {"POST", "get", `{"count":96,"encoding":"auto","ackmode":"browse"}`, last, nil},
		"get":      {"POST", "get", `{"count":96,"encoding":"auto","ackmode":"ack_requeue_false"}`, last, nil},
		"waiting":  {"GET", "waiting?count=96", "", last, coretest.DelayedBy(time.Hour)},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			core, disk := coretest.OpenCold(t)
			c := core.Client()
			c.Durable("other")
			disk.Scatter("", c.Durable("q"), test.headers)
			disk.Evict()
			answer := fixtureOf(t, core.Broker).want(200, test.method, "/api/queues/%2F/q/"+test.path, test.body)
			if !strings.Contains(answer, test.answer) {
				t.Errorf("the answer lacks %s: %.300s", test.answer, answer)
			}
			disk.WantBatches()
		})
	}
}
