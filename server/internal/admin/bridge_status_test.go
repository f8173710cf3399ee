package admin_test

import (
	"encoding/json"
	"net/http"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/server/internal/bridge"
)

var (
	movingShovel = bridge.Key{Kind: bridge.Shovel, VHost: "/", Name: "out"}
	failedLink   = bridge.Key{Kind: bridge.FederatedExchange, VHost: "/", Name: "paris", Local: "events", Remote: "news"}
	workingLink  = bridge.Key{Kind: bridge.FederatedQueue, VHost: "/", Name: "paris", Local: "jobs", Remote: "jobs"}
)

// bridgeFixture reports links in each state without running any. It records restarts.
func bridgeFixture(t *testing.T) (f *fixture, restarted *[]bridge.Key) {
	f, restarted = newFixture(t), new([]bridge.Key)
	f.want(http.StatusCreated, "PUT", "/api/vhosts/other", "")
	since, far := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC), bridge.End{Protocol: "amqp091", URI: "amqp://far", Exchange: "x", Key: "k"}
	f.api.Monitor.WatchBridges(func() []bridge.Status {
		return []bridge.Status{
			{
				Key: movingShovel, State: bridge.Stalled, Since: since, Cause: "low on disk", Blocked: true, Forwarded: 7, Pending: 2, Remaining: 5, Backlog: 9,
				Source: bridge.End{Protocol: "amqp091", URI: "amqp://", VHost: "/", Queue: "q"}, Destination: far,
			},
			{Key: failedLink, State: bridge.Down, Since: since, Cause: "refused", Source: far, Backlog: bridge.Unknown, Remaining: bridge.Unknown},
			{Key: workingLink, State: bridge.Running, Since: since, Source: far},
			{Key: bridge.Key{Kind: bridge.Shovel, VHost: "other", Name: "private"}, State: bridge.Down, Since: since, Cause: "refused"},
		}
	})
	f.api.RestartBridge = func(k bridge.Key) bool { *restarted = append(*restarted, k); return true }
	return f, restarted
}

func TestBridgesAreListedWithRabbitMQsFields(t *testing.T) {
	f, _ := bridgeFixture(t)
	const place = `"node":"millrace@localhost","timestamp":"2026-01-02 03:04:05"`
	for path, want := range map[string]string{
		"/api/shovels/%2F": `[{"name":"out","vhost":"/","type":"dynamic","state":"running","reason":"low on disk","blocked_status":"blocked",
			"forwarded":7,"pending":2,"remaining":3,"remaining_unacked":5,"src_protocol":"amqp091","src_uri":"amqp://","src_queue":"q",
			"dest_protocol":"amqp091","dest_uri":"amqp://far","dest_exchange":"x","dest_exchange_key":"k",` + place + `}]`,
		"/api/shovels/other": `[{"name":"private","vhost":"other","type":"dynamic","state":"terminated","reason":"refused",` + place + `}]`,
		"/api/federation-links/state/down": `[{"id":"` + failedLink.ID() + `","vhost":"/","upstream":"paris","uri":"amqp://far","status":"error",
			"error":"refused","type":"exchange","exchange":"events","upstream_exchange":"news",` + place + `}]`,
		"/api/federation-links/other/state/down":         `[]`,
		"/api/federation-links/%2F?columns=queue,status": `[{"status":"error"},{"queue":"jobs","status":"running"}]`,
		"/api/bridges?name=out&columns=state,cause,from,backlog": `[{"state":"stalled","cause":"low on disk","backlog":11,
			"from":{"protocol":"amqp091","queue":"q"}}]`,
	} {
		var wanted any
		if err := json.Unmarshal([]byte(want), &wanted); err != nil {
			t.Fatal(err)
		}
		if got := get[any](f, path); !reflect.DeepEqual(got, wanted) {
			t.Errorf("%s:\n got %v\nwant %v", path, got, wanted)
		}
	}
	f.want(http.StatusNotFound, "GET", "/api/shovels/missing", "")
	f.want(http.StatusNotFound, "GET", "/api/federation-links/missing", "")
}

func TestRestartsReachOnlyTheNamedLinks(t *testing.T) {
	f, restarted := bridgeFixture(t)
	for request, want := range map[string][]bridge.Key{
		"DELETE /api/shovels/vhost/%2F/out/restart":                                                 {movingShovel},
		"DELETE /api/shovels/vhost/%2F/paris/restart":                                               nil,
		"DELETE /api/shovels/vhost/%2F/private/restart":                                             nil,
		"DELETE /api/federation-links/vhost/%2F/" + failedLink.ID() + "/millrace@localhost/restart": {failedLink},
		"DELETE /api/federation-links/vhost/%2F/" + failedLink.ID() + "/elsewhere/restart":          nil,
		"POST /api/bridges/%2F/upstream/paris/restart":                                              {failedLink, workingLink},
		"POST /api/bridges/%2F/upstream/out/restart":                                                nil,
	} {
		*restarted = nil
		status := http.StatusNoContent
		if want == nil {
			status = http.StatusNotFound
		}
		method, path, _ := strings.Cut(request, " ")
		f.want(status, method, path, "")
		if !slices.Equal(*restarted, want) {
			t.Errorf("%s has restarted %v", request, *restarted)
		}
	}
}

func TestShovelIsShownWithoutItsPasswordAndDeleted(t *testing.T) {
	f, _ := bridgeFixture(t)
	const path = "/api/shovels/vhost/%2F/out"
	f.want(http.StatusCreated, "PUT", "/api/parameters/shovel/%2F/out",
		`{"value":{"src-uri":"amqp://","src-queue":"q","dest-uri":"amqp://ann:hunter2@127.0.0.1:1","dest-queue":"q"}}`)
	f.want(http.StatusCreated, "PUT", "/api/parameters/federation-upstream/%2F/idle", `{"value":{"uri":"amqp://ann:hunter2@127.0.0.1:1"}}`)
	for path, want := range map[string]string{path: `"src-queue":"q"`, "/api/bridges": `"unused"`} {
		if text := f.want(http.StatusOK, "GET", path, ""); strings.Contains(text, "hunter2") || !strings.Contains(text, want) {
			t.Errorf("%s: %s", path, text)
		}
	}
	f.want(http.StatusNoContent, "DELETE", path, "")
	f.want(http.StatusNotFound, "GET", path, "")
	f.want(http.StatusNoContent, "DELETE", path, "")
}

func TestFailingBridgesAreReportedOnlyToThoseWhoMayListThem(t *testing.T) {
	f, _ := bridgeFixture(t)
	for tag, want := range map[string]string{"management": "", "policymaker": "paris out", "monitoring": "paris private out"} {
		f.addUser(tag, []string{tag}, "/")
		f.user = tag
		var names []string
		for _, finding := range get[[]struct{ Bridge string }](f, "/api/attention") {
			names = append(names, finding.Bridge)
		}
		if got := strings.TrimSpace(strings.Join(names, " ")); got != want {
			t.Errorf("%s sees %q, want %q", tag, got, want)
		}
	}
}
