package main_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"net"
	"net/url"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/common/expfmt"
	"github.com/prometheus/common/model"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// releasedQueries replace the plain request for those GET routes that need a query or have several forms.
var releasedQueries = map[string][]string{
	"/api/live": {"/api/live?get=/api/whoami"},
	"/api/log/{}": {
		"/api/log/cat", "/api/log/tail", "/api/log/stat", "/api/log/ls", "/api/log/bindings",
		"/api/log/explain?message-id=id-0", "/api/log/queue?name=classic", "/api/log/outcomes", "/api/log/stat?by=outcome.result",
	},
	"/api/overview":                             {"/api/overview", "/api/overview?lengths_age=60&lengths_incr=5&msg_rates_age=60&msg_rates_incr=5"},
	"/api/queues":                               {"/api/queues", "/api/queues?page=1&page_size=1"},
	"/api/exchanges/{}/{}/route":                {"/api/exchanges/%2F/direct/route?routing_key=k"},
	"/api/exchanges/{}/{}/bindings/destination": {"/api/exchanges/%2F/direct/bindings/destination"},
	"/api/queues/{}/{}":                         {"/api/queues/%2F/classic", "/api/queues/%2F/quorum", "/api/queues/%2F/events", "/api/queues/%2F/archive", "/api/queues/%2F/nobody"},
	"/api/users/{}/topic-permissions":           {"/api/users/carol/topic-permissions"},
	"/api/user-limits/{}":                       {"/api/user-limits/carol"},
	"/api/topic-permissions/{}/{}":              {"/api/topic-permissions/shop/carol"},
	"/api/policies/{}/{}":                       {"/api/policies/shop/capped"},
	"/api/operator-policies/{}":                 {"/api/operator-policies/shop"},
	"/api/operator-policies/{}/{}":              {"/api/operator-policies/shop/ceiling"},
	"/api/vhost-limits/{}":                      {"/api/vhost-limits/shop"},
	"/api/parameters/{}/{}":                     {"/api/parameters/vhost-limits/shop"},
	"/api/parameters/{}/{}/{}":                  {"/api/parameters/vhost-limits/shop/limits", "/api/parameters/shovel/%2F/mail"},
	"/api/queues/{}/{}/waiting":                 {"/api/queues/%2F/reminders/waiting", "/api/queues/%2F/retrying/waiting", "/api/queues/%2F/parking/waiting"},
	"/api/queues/quorum/{}/{}/status":           {"/api/queues/quorum/%2F/quorum/status"},
	"/api/shovels/vhost/{}/{}":                  {"/api/shovels/vhost/%2F/mail"},
	"/api/stream/publishers/{}/{}":              {"/api/stream/publishers/%2F/bundled"},
	"/api/stream/{}/{}/tracking":                {"/api/stream/%2F/bundled/tracking"},
	"/api/timeline":                             {"/api/timeline?correlation_id=order-1"},
	"/api/stream-offsets/{}/{}":                 {"/api/stream-offsets/%2F/bundled"},
	"/api/search":                               {"/api/search?text=poison"},
	"/api/log-commands/{}":                      {"/api/log-commands/cat?json=true", "/api/log-commands/nothing"},
	"/api/digest":                               {}, // its status depends on whether the log is at rest
}

// releasedWrites are sent in order, after the GET requests. They cover every route with another method.
var releasedWrites = []string{
	`POST /api/login username=ann&password=secret`,
	`POST /api/auth/check {"name":"bob","password":"b"}`,
	`DELETE /api/auth/attempts/{node}`,
	`DELETE /api/auth/attempts/{node}/source`,
	`PUT /api/feature-flags/quorum_queue/enable {}`,
	`PUT /api/cluster-name {"name":"released"}`,
	`POST /api/rebalance/queues {}`,
	`POST /api/definitions {"vhosts":[{"name":"imported"}]}`,
	`POST /api/all-configuration {"vhosts":[{"name":"imported"}]}`,
	`POST /api/definitions/other {"queues":[{"name":"imported","durable":true}]}`,

	`PUT /api/exchanges/%2F/x {"type":"direct","durable":true}`,
	`PUT /api/exchanges/%2F/invalid {"type":"unknown"}`,
	`PUT /api/queues/%2F/q {"durable":true}`,
	`POST /api/bindings/%2F/e/x/q/q {"routing_key":"k"}`,
	`POST /api/exchanges/%2F/x/publish {"routing_key":"k","properties":{"message_id":"1"},"payload":"a","payload_encoding":"string"}`,
	`POST /api/queues/%2F/q/get {"count":1,"ackmode":"ack_requeue_true","encoding":"auto"}`,
	`POST /api/queues/%2F/q/pause {}`,
	`POST /api/queues/%2F/q/resume {}`,
	`POST /api/queues/%2F/q/actions {"action":"sync"}`,
	`DELETE /api/queues/%2F/q/contents`,
	`DELETE /api/plans/queues/%2F/stamped/contents`,
	`DELETE /api/plans/apply/queues/%2F/stamped/contents`,
	`PUT /api/plans/policies/%2F/p {"pattern":"^priority$","definition":{"max-length":1}}`,
	`PUT /api/plans/apply/policies/%2F/p {"pattern":"^priority$","definition":{"max-length":1}}`,
	`DELETE /api/queues/%2F?match=^stamped$`,
	`POST /api/undo/%2F {"queue":"q"}`,
	`POST /api/rescue/%2F {"dry_run":true}`,
	`POST /api/queues/%2F/q/move/dry-run {"to_queue":"work"}`,
	`POST /api/queues/%2F/q/move {"to_queue":"work"}`,
	`POST /api/replay/%2F {"select":{"queue":"priority"},"to_queue":"q"}`,
	`POST /api/exchanges/%2F/x/republish {"record":41,"routing_key":"k"}`,
	`DELETE /api/bindings/%2F/e/x/q/q/k`,
	`DELETE /api/queues/%2F/q`,
	`DELETE /api/exchanges/%2F/x`,

	`POST /api/queues/%2F/reminders/waiting/release/dry-run {"message_ids":["released"]}`,
	`POST /api/queues/%2F/reminders/waiting/cancel/dry-run {"message_ids":["cancelled"]}`,
	`POST /api/queues/%2F/reminders/waiting/release {"message_ids":["released"]}`,
	`POST /api/queues/%2F/reminders/waiting/cancel {"message_ids":["cancelled"]}`,
	`POST /api/queues/%2F/prices/seek {"to":"2100-01-01T00:00:00Z"}`,
	`POST /api/transactions/%2F/{record}/commit {}`,
	`POST /api/transactions/%2F/{record}/rollback {}`,
	`POST /api/transactions/%2F/unchecked/release {}`,
	`POST /api/bridges/resume {}`,
	`POST /api/bridges/%2F/shovel/mail/restart {}`,
	`DELETE /api/shovels/vhost/%2F/mail/restart`,
	`DELETE /api/shovels/vhost/%2F/mail`,
	`DELETE /api/federation-links/vhost/%2F/unknown/{node}/restart`,
	`DELETE /api/mqtt-sessions/%2F?client_id=legacy`,
	`DELETE /api/mqtt-retained/%2F?filter=state/kept`,
	`POST /api/backup {}`,
	`POST /api/cluster/transfer {}`,
	`DELETE /api/cluster/members/unknown`,
	`DELETE /api/reset`,
	`DELETE /api/reset/{node}`,

	`POST /api/queues/%2F/dead/messages/list {}`,
	`POST /api/queues/%2F/dead/messages/groups {}`,
	`POST /api/queues/%2F/dead/messages/download {}`,
	`POST /api/queues/%2F/dead/messages/discard {}`,
	`POST /api/queues/%2F/dead/messages/undo {}`,
	`POST /api/queues/%2F/dead/messages/retry {}`,
	`PUT /api/stream-offsets/%2F/bundled {"name":"audit","offset":2,"protocol":"stream"}`,
	`DELETE /api/stream-offsets/%2F/bundled?name=audit`,
	`DELETE /api/stream-sequences/%2F/bundled?keep=0`,
	`PUT /api/stream/super-streams/%2F/super {"partitions":2}`,
	`DELETE /api/stream/super-streams/%2F/super`,
	`DELETE /api/stream/connections/%2F/{stream-connection}`,

	`PUT /api/vhosts/v {}`,
	`POST /api/vhosts/v/start/{node} {}`,
	`POST /api/vhosts/v/deletion/protection {}`,
	`DELETE /api/vhosts/v/deletion/protection`,
	`PUT /api/vhost-limits/v/max-queues {"value":1}`,
	`DELETE /api/vhost-limits/v/max-queues`,
	`PUT /api/users/u {"password":"p","tags":""}`,
	`PUT /api/user-limits/u/max-connections {"value":1}`,
	`DELETE /api/user-limits/u/max-connections`,
	`PUT /api/permissions/v/u {"configure":"","write":"","read":""}`,
	`PUT /api/topic-permissions/v/u {"exchange":"amq.topic","write":"","read":""}`,
	`DELETE /api/topic-permissions/v/u/amq.topic`,
	`DELETE /api/topic-permissions/shop/carol`,
	`DELETE /api/permissions/v/u`,
	`DELETE /api/users/u`,
	`POST /api/users/bulk-delete {"users":["carol"]}`,
	`DELETE /api/vhosts/v`,
	`POST /api/vhosts/v/undo {}`,

	`POST /api/erase {"text":"` + erasedText + `","dry_run":false}`,
	`POST /api/policies/%2F/p/dry-run {"pattern":"^priority$","definition":{"max-length":1}}`,
	`POST /api/operator-policies/%2F/p/dry-run {"pattern":"^priority$","definition":{"max-length":1}}`,
	`DELETE /api/queues/%2F/priority/contents?count=true`,
	`PUT /api/policies/shop/p {"pattern":"p","definition":{"max-length":1}}`,
	`DELETE /api/policies/shop/p`,
	`PUT /api/operator-policies/shop/p {"pattern":"p","definition":{"max-length":1}}`,
	`DELETE /api/operator-policies/shop/p`,
	`PUT /api/parameters/vhost-limits/shop/limits {"value":{"max-queues":9}}`,
	`DELETE /api/parameters/vhost-limits/shop/limits`,
	`PUT /api/global-parameters/g {"value":1}`,
	`DELETE /api/global-parameters/g`,
	`DELETE /api/connections/{connection}`,
	`DELETE /api/connections/username/ann`,
}

var pathParameter = regexp.MustCompile(`\{[a-z_]+\}`)

// TestReleasedHTTPStays checks the routes of the management API and of the control socket, and their responses.
func TestReleasedHTTPStays(t *testing.T) {
	binary := currentBinary(t)
	t.Parallel()
	today := promises{}

	b := startBusyBroker(t, binary)
	brokertest.Eventually(t, "enough samples for an average", func() bool {
		return strings.Contains(b.api().must("GET /api/overview?msg_rates_age=60&msg_rates_incr=5"), `"avg_rate"`)
	})
	requests := apiRequests(b, b.api(), func(route string) { today.add("route %s", route) })
	requests = append(requests, "GET /", "POST /api/session username=ann&password=secret", "DELETE /api/session")
	listResponses(b, b.api(), "", requests, today.add, today.add)

	// The socket serves the same API, so only the statuses are listed again.
	b = startBusyBroker(t, binary)
	listResponses(b, b.controlSocket(), "socket ", []string{
		fmt.Sprintf(`POST /backup {"to":%q}`, filepath.Join(t.TempDir(), "backup")), `POST /index {"to":"index-copy"}`, `POST /backup {"unknown":1}`,
	}, today.add, today.add)
	requests = slices.DeleteFunc(apiRequests(b, b.controlSocket(), func(string) {}), func(request string) bool {
		return !strings.Contains(request, " /api/") || strings.Contains(request, " /api/log/") && request != "GET /api/log/ls"
	})
	listResponses(b, b.controlSocket(), "socket ", requests, today.add, func(string, ...any) {})

	today.check(t, "http.txt")
}

// apiRequests returns requests for all routes in the API's description of itself. It also passes each route to found,
// without the names of the path parameters, which clients do not see.
func apiRequests(b *releasedBroker, api releasedAPI, found func(route string)) (requests []string) {
	var description struct{ Paths map[string]map[string]any }
	check(b.t, json.Unmarshal([]byte(api.must("GET /api/openapi.json")), &description))
	for _, path := range slices.Sorted(maps.Keys(description.Paths)) {
		pattern := pathParameter.ReplaceAllString(path, "{}")
		for method := range description.Paths[path] {
			route := strings.ToUpper(method) + " " + pattern
			found(route)
			switch {
			case method != "get":
				matches := regexp.MustCompile("^" + strings.ReplaceAll(route, "{}", "[^/ ]+") + "( |[?]|$)").MatchString
				if *recordReleased && !slices.ContainsFunc(releasedWrites, matches) {
					b.t.Errorf("releasedWrites has no request for %s", route)
				}
			case releasedQueries[pattern] == nil:
				requests = append(requests, "GET "+exampleNames.Replace(path))
			default:
				for _, query := range releasedQueries[pattern] {
					requests = append(requests, "GET "+query)
				}
			}
		}
	}
	return append(requests, releasedWrites...)
}

// exampleNames fills path parameters with objects of startBusyBroker. listResponses fills those that differ between runs.
var exampleNames = strings.NewReplacer(
	"/stream/connections/{vhost}/{connection}", "/stream/connections/%2F/{stream-connection}",
	"{vhost}", "%2F", "{name}", "shop", "{user}", "ann", "{queue}", "classic", "{exchange}", "direct", "{kind}", "q",
	"{destination}", "classic", "{binding}", "k", "{component}", "vhost-limits", "{parameter}", "owner", "{password}", "secret",
	"{protocol}", "amqp", "{within}", "1", "{unit}", "days", "{pattern}", "q",
)

// listResponses sends requests and lists the status of each response with addStatus, and its type and fields with addBody.
func listResponses(b *releasedBroker, api releasedAPI, prefix string, requests []string, addStatus, addBody printLine) {
	var nodes []struct{ Name string }
	check(b.t, json.Unmarshal([]byte(api.must("GET /api/nodes")), &nodes))
	var consumers []struct {
		Tag     string `json:"consumer_tag"`
		Channel struct {
			Name       string
			Connection string `json:"connection_name"`
		} `json:"channel_details"`
	}
	check(b.t, json.Unmarshal([]byte(api.must("GET /api/consumers")), &consumers))
	_, port, _ := net.SplitHostPort(b.Address(b.t))
	names := []string{"{node}", nodes[0].Name, "{port}", port, "{record}", fmt.Sprint(openTransactions(b)[0].Record)}
	var streams []struct {
		Connection struct{ Name string } `json:"connection_details"`
	}
	check(b.t, json.Unmarshal([]byte(api.must("GET /api/stream/publishers")), &streams))
	names = append(names, "{stream-connection}", url.PathEscape(streams[0].Connection.Name))
	for _, c := range consumers {
		if c.Tag == "busy" {
			names = append(names, "{connection}", url.PathEscape(c.Channel.Connection), "{channel}", url.PathEscape(c.Channel.Name))
		}
	}
	// Which kinds of records are the last ten of the log is no promise, so more are read.
	fill := strings.NewReplacer(append(names, "/api/log/tail", "/api/log/tail?lines=10000")...)
	for _, request := range requests {
		status, contentType, body := api.do(fill.Replace(request))
		name := prefix + strings.Join(strings.Fields(request)[:2], " ")
		addStatus("status %d: %s", status, name)
		if body != "" {
			addBody("type %s: %s", name, contentType)
		}
		if strings.HasSuffix(contentType, "json") || contentType == "text/event-stream" {
			listFields(b.t, "json "+name, body, addBody)
		}
	}
}

// releasedFamilies are the values of the parameter family of /metrics/detailed that select metrics.
var releasedFamilies = []string{
	"auth_attempt_metrics", "channel_exchange_metrics", "channel_metrics", "channel_queue_metrics",
	"connection_churn_metrics", "connection_coarse_metrics", "connection_metrics", "exchange_metrics",
	"millrace_queue_metrics", "node_coarse_metrics", "node_metrics", "queue_coarse_metrics",
	"queue_consumer_count", "queue_delivery_metrics", "queue_exchange_metrics", "queue_metrics",
	"channel_queue_exchange_metrics", "exchange_bindings", "exchange_names", "vhost_status", "stream_consumer_metrics",
}

// TestReleasedMetricsStay checks the name, type and label names of every metric. It leaves out the metrics of the Go
// runtime and of the process, which depend on the toolchain and the kernel.
func TestReleasedMetricsStay(t *testing.T) {
	binary := currentBinary(t)
	t.Parallel()
	today := promises{}
	b := startBusyBroker(t, binary)
	pages := []string{"/metrics", "/metrics/per-object"}
	for _, family := range releasedFamilies {
		pages = append(pages, "/metrics/detailed?family="+family)
	}
	for _, page := range pages {
		listMetrics(b, page, func(name string) bool { return !strings.HasPrefix(name, "go_") && !strings.HasPrefix(name, "process_") }, today)
	}
	today.check(t, "metrics.txt")
}

// listMetrics lists the wanted metrics of a page.
func listMetrics(b *releasedBroker, page string, wanted func(name string) bool, today promises) {
	parser := expfmt.NewTextParser(model.UTF8Validation)
	families, err := parser.TextToMetricFamilies(strings.NewReader(b.api().must("GET " + page)))
	check(b.t, err)
	for name, family := range families {
		if !wanted(name) {
			continue
		}
		for _, series := range family.GetMetric() {
			var labels []string
			for _, label := range series.GetLabel() {
				labels = append(labels, label.GetName())
			}
			slices.Sort(labels)
			for _, promised := range labelSets(labels) {
				line := fmt.Sprintf("%s %s{%s} %s", page, name, strings.Join(promised, ","), strings.ToLower(family.GetType().String()))
				today[line] = today[line] || len(promised) == len(labels)
			}
		}
	}
}

// labelSets returns the promises that a series keeps. It may have gained labels since a release, but must not lose any.
func labelSets(labels []string) [][]string {
	sets := [][]string{nil}
	for _, label := range labels {
		for _, set := range sets {
			sets = append(sets, append(slices.Clone(set), label))
		}
	}
	return sets
}
