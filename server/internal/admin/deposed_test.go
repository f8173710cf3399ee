package admin_test

import (
	"net/http"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/group/grouptest"
)

func TestEndOfTheTermAnswersWaitingRequestsWith503(t *testing.T) {
	const message = `{"properties": {"delivery_mode": 2}, "routing_key": "q", "payload": "m", "payload_encoding": "string"}`
	for name, r := range map[string]struct{ method, path, body string }{
		"publish":     {"POST", "/api/exchanges/%2F/amq.default/publish", message},
		"get":         {"POST", "/api/queues/%2F/q/get", `{"count": 1, "encoding": "auto"}`},
		"move":        {"POST", "/api/queues/%2F/q/move", `{"to_queue": "other"}`},
		"purge":       {"DELETE", "/api/queues/%2F/q/contents", ""},
		"exchange":    {"PUT", "/api/exchanges/%2F/x", `{"type": "topic", "durable": true}`},
		"binding":     {"POST", "/api/bindings/%2F/e/amq.topic/q/q", `{"routing_key": "k"}`},
		"user":        {"PUT", "/api/users/ann", `{"password": "p", "tags": ""}`},
		"policy":      {"PUT", "/api/policies/%2F/p", `{"pattern": "q", "definition": {"max-length": 9}}`},
		"definitions": {"POST", "/api/definitions/%2F", `{"queues": [{"name": "new", "durable": true}]}`},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				cluster := new(grouptest.Cluster)
				f := newFixtureWith(t, broker.Config{Cluster: cluster})
				f.want(http.StatusCreated, "PUT", "/api/queues/%2F/q", `{"durable": true}`)
				f.want(http.StatusCreated, "PUT", "/api/queues/%2F/other", `{"durable": true}`)
				f.want(http.StatusOK, "POST", "/api/exchanges/%2F/amq.default/publish", message)
				cluster.Hold(t)
				go func() {
					synctest.Wait()
					cluster.EndTerm()
				}()
				f.want(http.StatusServiceUnavailable, r.method, r.path, r.body)
				f.want(http.StatusServiceUnavailable, r.method, r.path, r.body)
				if logged := f.log.String(); strings.Contains(logged, "level=ERROR") {
					t.Errorf("logged: %s", logged)
				}
			})
		})
	}
}
