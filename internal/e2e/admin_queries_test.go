package e2e_test

import (
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/apitest"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// These files hold what RabbitMQ 4.2 returns after useForQueries. The -update flag records them again.
const (
	recordedQueries = "testdata/queries.txt"
	recordedMetrics = "testdata/metrics.txt"
	recordedFields  = "testdata/fields.txt"
)

// queries use the query parameters that RabbitMQ documents, except the time ranges, which compareSamples covers. They select
// fields whose values are the same in every run. None of them changes anything. Two are left out because RabbitMQ 4.2.5 answers
// 500: a page of virtual hosts, and a name that matches no connection.
var queries = []string{
	"GET queues?columns=name,vhost,durable,type",
	"GET queues?columns=name,nothing",
	"GET queues?columns=name,message_stats.publish&sort=name&page=1&name=orders&page_size=1",
	"GET queues?columns=name&sort=name&sort_reverse=true",
	"GET queues?columns=name&sort=name&sort_reverse=false",
	"GET queues?columns=name&sort_reverse=true",
	"GET queues?columns=name,messages&sort=messages",
	"GET queues?columns=name,messages&sort=messages&sort_reverse=true",
	"GET queues?columns=name&sort=message_stats.publish&sort_reverse=true",
	"GET queues?columns=name&sort=nothing",
	"GET queues?columns=name&page=1",
	"GET queues?columns=name&page=1&page_size=2&pagination=true",
	"GET queues?columns=name&page=2&page_size=2&pagination=true",
	"GET queues?columns=name&page=3&page_size=2",
	"GET queues?columns=name&page=0",
	"GET queues?columns=name&page=x",
	"GET queues?columns=name&page=1&page_size=501",
	"GET queues?columns=name&page_size=1",
	"GET queues?columns=name&page=1&name=ORDERS",
	"GET queues?columns=name&page=1&name=nothing",
	"GET queues?columns=name&page=1&name=s$&use_regex=true",
	"GET queues?columns=name&page=1&name=s$&use_regex=false",
	"GET queues?columns=name&page=1&name=(&use_regex=true",
	"GET queues?columns=name&name=bills",
	"GET queues?columns=name,messages,consumers&disable_stats=true",
	"GET queues?columns=name,messages,messages_ready,messages_unacknowledged&disable_stats=true&enable_queue_totals=true",
	"GET queues/%2F?columns=name&page=1&page_size=1&sort=messages&sort_reverse=true",
	"GET queues/detailed?columns=name,consumers&page=1&name=bills",
	"GET queues/nothing?page=1",
	"GET queues/%2F/orders?columns=name,messages,messages_ready,consumers",
	"GET queues/%2F/orders?columns=name,messages&disable_stats=true",
	"GET queues/%2F/orders?columns=name,messages&disable_stats=true&enable_queue_totals=true",
	"GET queues/%2F/orders?columns=arguments",
	"GET exchanges?columns=name&page=1&name=rabbitmq&sort=name&sort_reverse=true",
	"GET exchanges/%2F/shop?columns=name,message_stats.publish_in,message_stats.publish_out",
	"GET exchanges/%2F/shop?columns=name,message_stats.publish_in&disable_stats=true",
	"GET bindings?columns=source,destination,routing_key&sort=destination",
	"GET connections?columns=user,vhost,protocol,channels,user_provided_name&page=1",
	"GET connections?columns=user,recv_oct&disable_stats=true",
	"GET channels?columns=number,confirm,consumer_count,messages_unacknowledged&page=1",
	"GET consumers?columns=consumer_tag,queue.name,ack_required",
	"GET vhosts/%2F?columns=name,messages",
	"GET vhosts/%2F?columns=name,messages&disable_stats=true",
	"GET users?columns=name,tags&page=1&name=gue",
	"GET permissions?columns=user,read&sort=user",
	"GET overview?columns=object_totals.queues",
	"GET overview?columns=object_totals.queues,queue_totals.messages&disable_stats=true",
	"GET nodes?columns=running,type",
	"GET nodes/NODE?columns=running,memory.strategy",
	"GET nodes/NODE?columns=running,memory.strategy&memory=true",
	"GET nodes/NODE?columns=running&binary=true",
	"DELETE queues/%2F/orders?if-empty=true",
	"DELETE queues/%2F/bills?if-unused=true",
	"DELETE exchanges/%2F/shop?if-unused=true",

	// Tools match the texts of errors. A body follows the path.
	"GET nothing",
	"GET nodes/rabbit@localhost.invalid",
	"GET nodes/NODE?columns=name",
	"GET vhosts/nothing",
	"GET users/nothing",
	"GET users/nothing/permissions",
	"GET permissions/%2F/nothing",
	"GET queues/%2F/nothing",
	"GET queues/%2F/nothing/bindings",
	"GET exchanges/%2F/nothing",
	"GET policies/%2F/nothing",
	"GET parameters/shovel/%2F/nothing",
	"GET global-parameters/nothing",
	"GET connections/nothing",
	"GET channels/nothing",
	"GET aliveness-test/nothing",
	"GET health/checks/alarms",
	"GET health/checks/virtual-hosts",
	"GET health/checks/node-is-quorum-critical",
	"GET health/checks/certificate-expiration/1/ages",
	"DELETE vhosts/nothing",
	"DELETE users/nothing",
	"DELETE permissions/%2F/nothing",
	"DELETE queues/%2F/nothing",
	"DELETE queues/%2F/nothing/contents",
	"DELETE exchanges/%2F/nothing",
	"DELETE exchanges/%2F/amq.topic",
	"DELETE policies/%2F/nothing",
	"DELETE global-parameters/nothing",
	"DELETE bindings/%2F/e/shop/q/orders/nothing",
	"PUT users/ann {}",
	"PUT users/ann text",
	`PUT users/ann {"password":"x"}`,
	`PUT users/ann {"password":"x","password_hash":"y","tags":""}`,
	`PUT permissions/%2F/nothing {"configure":"","write":"","read":""}`,
	`PUT permissions/nothing/guest {"configure":"","write":"","read":""}`,
	`PUT permissions/%2F/guest {"configure":""}`,
	`PUT permissions/%2F/guest {"configure":"(","write":"","read":""}`,
	`PUT queues/nothing/q {}`,
	`PUT queues/%2F/amq.q {"durable":true}`,
	`PUT queues/%2F/orders {"durable":false}`,
	`PUT queues/%2F/orders {"durable":true,"arguments":{"x-max-length":5}}`,
	`PUT queues/%2F/q {"durable":true,"arguments":{"x-max-length":"five"}}`,
	`PUT queues/%2F/q {"durable":"perhaps"}`,
	`PUT exchanges/%2F/shop {"type":"topic","durable":true}`,
	`PUT exchanges/%2F/x {"type":"nothing"}`,
	`PUT exchanges/%2F/amq.x {"type":"topic"}`,
	`POST bindings/%2F/e/shop/q/nothing {}`,
	`POST bindings/%2F/e/nothing/q/orders {}`,
	`POST exchanges/%2F/nothing/publish {"properties":{},"routing_key":"","payload":"","payload_encoding":"string"}`,
	`POST exchanges/%2F/shop/publish {}`,
	`POST queues/%2F/nothing/get {"count":1,"ackmode":"ack_requeue_true","encoding":"auto"}`,
	`PUT policies/%2F/p {"pattern":"^q","apply-to":"queues","definition":{"nothing":5}}`,
	`PUT policies/%2F/p {"pattern":"^q","apply-to":"queues","definition":{"max-length":"five"}}`,
	`PUT policies/%2F/p {"pattern":"^q","apply-to":"queues","definition":{}}`,
	`PUT policies/nothing/p {"pattern":"^q","apply-to":"queues","definition":{"max-length":5}}`,
	`PUT parameters/nothing/%2F/p {"value":{}}`,
	`PUT vhost-limits/%2F/nothing {"value":5}`,
	`PUT vhost-limits/nothing/max-queues {"value":5}`,
	`PUT user-limits/nothing/max-channels {"value":5}`,
	`PUT feature-flags/nothing/enable {}`,
}

// queryDifferences lists the queries that Millrace answers differently, with its answer and the reason.
var queryDifferences = map[string]struct{ ours, reason string }{
	"GET queues?columns=name&name=bills":        {`200 [{"name":"bills"}]`, "RabbitMQ ignores name without page"},
	"GET overview?columns=object_totals.queues": {`200 {"object_totals":{"queues":3}}`, "RabbitMQ ignores the part after the dot here"},
	"GET exchanges?columns=name&page=1&name=rabbitmq&sort=name&sort_reverse=true": {
		`200 {"filtered_count":2,"item_count":2,"items":[{"name":"amq.rabbitmq.trace"},{"name":"amq.rabbitmq.event"}],` +
			`"page":1,"page_count":1,"page_size":100,"total_count":9}`,
		"Millrace does not publish its own log lines, so there is no amq.rabbitmq.log",
	},
	"GET nodes/NODE?columns=running,memory.strategy&memory=true": {
		`200 {"memory":{"strategy":"allocated"},"running":true}`, "memory use excludes log pages that the kernel can drop",
	},
	"GET queues/%2F/nothing/bindings": {"200 []", "RabbitMQ lists a default binding for a queue that does not exist"},
	`GET queues?columns=name&page=0`: {
		`400 {"error":"invalid_pagination_parameters","reason":"page must be at least 1, and page_size from 1 to 500"}`, reworded,
	},
	`GET queues?columns=name&page=x`: {
		`400 {"error":"bad_request","reason":"page must be a number, not \"x\""}`, reworded,
	},
	`GET queues?columns=name&page=1&page_size=501`: {
		`400 {"error":"invalid_pagination_parameters","reason":"page must be at least 1, and page_size from 1 to 500"}`, reworded,
	},
	`GET queues?columns=name&page=1&name=(&use_regex=true`: {
		"400 {\"error\":\"bad_request\",\"reason\":\"name is not a valid regular expression: error parsing regexp: missing closing ): `(`\"}", reworded,
	},
	`DELETE exchanges/%2F/amq.topic`: {
		`401 {"error":"not_authorised","reason":"ACCESS_REFUSED - deletion of system exchange 'amq.topic' in vhost '/' not allowed"}`, reworded,
	},
	`PUT users/ann text`: {
		`400 {"error":"bad_request","reason":"not_json: invalid character 'e' in literal true (expecting 'r')"}`, reworded,
	},
	`PUT permissions/%2F/guest {"configure":"(","write":"","read":""}`: {
		"400 {\"error\":\"bad_request\",\"reason\":\"configure of user \\\"guest\\\" in virtual host \\\"/\\\": pattern \\\"(\\\": error parsing regexp: missing closing ): `(`\"}", reworded,
	},
	`PUT queues/%2F/amq.q {"durable":true}`: {
		`401 {"error":"not_authorised","reason":"ACCESS_REFUSED - queue name 'amq.q' contains reserved prefix 'amq.*'"}`, reworded,
	},
	`PUT queues/%2F/q {"durable":"perhaps"}`: {
		`400 {"error":"bad_request","reason":"durable must be true or false, not \"perhaps\""}`, reworded,
	},
	`PUT exchanges/%2F/x {"type":"nothing"}`: {
		`400 {"error":"bad_request","reason":"unknown exchange type 'nothing'"}`, reworded,
	},
	`PUT exchanges/%2F/amq.x {"type":"topic"}`: {
		`401 {"error":"not_authorised","reason":"ACCESS_REFUSED - exchange name 'amq.x' contains reserved prefix 'amq.*'"}`, reworded,
	},
	`POST exchanges/%2F/nothing/publish {"properties":{},"routing_key":"","payload":"","payload_encoding":"string"}`: {
		`404 {"error":"Object Not Found","reason":"Not Found"}`, unnamed,
	},
	`POST exchanges/%2F/shop/publish {}`: {
		`400 {"error":"bad_request","reason":"[{key_missing,properties},{key_missing,routing_key},{key_missing,payload},{key_missing,payload_encoding}]"}`, reworded,
	},
	`POST queues/%2F/nothing/get {"count":1,"ackmode":"ack_requeue_true","encoding":"auto"}`: {
		`404 {"error":"Object Not Found","reason":"Not Found"}`, unnamed,
	},
	`PUT user-limits/nothing/max-channels {"value":5}`: {
		`400 {"error":"bad_request","reason":"vhost_or_user_not_found"}`, unnamed,
	},
}

const (
	reworded = "the status and the kind are RabbitMQ's, and the reason is a plain text that names the mistake"
	unnamed  = "a missing object has the same reason as at the other endpoints"
)

// absentFields matches the recorded fields that Millrace lacks. docs/reference/http-api.md lists them.
var absentFields = regexp.MustCompile(`^nodes (\w+_details|(gc|io|mnesia|msg_store|queue_index|ra)_\w+|context_switches|erlang_full_version)$|` +
	` (garbage_collection|reductions_details|cached_segments|crypto_lib_version|internal_owner|storage_version|\w+_persistent)$|` +
	`^channels idle_since$|^definitions (explanation|original_cluster_name|rabbitmq_definition_format)$`)

// metricPages are the pages whose metric names and labels are compared.
var metricPages = []string{
	"/metrics",
	"/metrics/per-object",
	"/metrics/detailed?vhost=%2F&family=" + strings.Join([]string{
		"connection_churn_metrics", "node_coarse_metrics", "node_metrics", "auth_attempt_metrics", "queue_coarse_metrics",
		"queue_consumer_count", "queue_metrics", "queue_delivery_metrics", "queue_exchange_metrics", "exchange_metrics",
		"connection_coarse_metrics", "connection_metrics", "channel_metrics", "channel_exchange_metrics", "channel_queue_metrics",
		"channel_queue_exchange_metrics", "vhost_status", "exchange_names", "exchange_bindings",
	}, "&family="),
}

// internalMetrics matches the metrics that describe RabbitMQ's internals. Millrace does not have them, and they are not recorded.
var internalMetrics = regexp.MustCompile(`^rabbitmq_(detailed_)?((io|raft|msg_store|queue_index|schema_db|queue_disk|stream)_|` +
	`erlang_(gc|net|processes|scheduler)_|connection_pending_packets|\w+_reductions_total|queue_messages_(\w+_)?(ram|persistent|paged_out))`)

// metricDifferences lists how Millrace's labels differ from RabbitMQ's, and why.
var metricDifferences = []struct {
	theirs *regexp.Regexp
	ours   string // replacement
	reason string
}{
	{regexp.MustCompile(`(_build_info erlang_version)`), "$1 product_name product_version", "they tell Millrace from RabbitMQ"},
	{regexp.MustCompile(`(_connection_\w+ channel)$`), "$1 connection", "the name of a connection is also under the label that fits it"},
	{regexp.MustCompile(`(_channel_\w+_total channel) (queue|exchange)`), "$1", "a channel has one counter for all queues and exchanges"},
	{regexp.MustCompile(`(_queue_messages_published_total) channel`), "$1", "a queue has one counter for all channels"},
}

// useForQueries creates the objects that the queries ask about, and leaves the client connected.
func useForQueries(t *testing.T, broker string) {
	t.Helper()
	c := (&brokertest.Broker{URL: broker}).ConnectWith(t, scripted)
	c.Must(c.ExchangeDeclare("shop", "direct", true, false, false, false, nil))
	for i, name := range []string{"bills", "orders.dead", "orders"} {
		_, err := c.QueueDeclare(name, true, false, false, false, nil)
		c.Must(err)
		c.Must(c.QueueBind(name, name, "shop", false, nil))
		c.ConfirmMode()
		for range i + 1 {
			c.SendConfirmed("shop", name, amqp.Publishing{Body: []byte("x")})
		}
	}
	deliveries, err := c.Consume("bills", "billing", false, false, false, false, nil)
	c.Must(err)
	until(t, deliveries, func(amqp.Delivery) bool { return true })
}

// answerTo returns the status and the body with sorted keys.
func answerTo(t *testing.T, api, query string) string {
	t.Helper()
	method, path, _ := strings.Cut(query, " ")
	path, sent, _ := strings.Cut(path, " ")
	if strings.Contains(path, "NODE") {
		var overview struct{ Node string }
		apitest.Guest.Call(t, http.MethodGet, api+"/api/overview", nil, &overview)
		path = strings.Replace(path, "NODE", overview.Node, 1)
	}
	response := apitest.Guest.Do(t, method, api+"/api/"+path, sent)
	var body any
	if err := json.NewDecoder(strings.NewReader(response.Text)).Decode(&body); err != nil && err != io.EOF {
		t.Fatalf("%s: %s, %v", query, response.Status, err)
	}
	var text strings.Builder
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	check(t, encoder.Encode(body))
	return fmt.Sprint(response.StatusCode, " ", localNode.ReplaceAllString(strings.TrimSpace(text.String()), "NODE"))
}

var localNode = regexp.MustCompile(`\w+@localhost`)

// describedObjects are the paths whose field names are compared.
var describedObjects = strings.Fields(`overview whoami cluster-name nodes vhosts users permissions queues queues/%2F/orders exchanges
	exchanges/%2F/shop bindings connections channels consumers feature-flags global-parameters definitions`)

// fieldsOf returns a line "PATH FIELD" for each field of describedObjects, sorted.
func fieldsOf(t *testing.T, api string) []string {
	t.Helper()
	found := make(map[string]bool)
	for _, path := range describedObjects {
		text := apitest.Guest.Must(t, http.MethodGet, api+"/api/"+path, nil)
		if !strings.HasPrefix(text, "[") {
			text = "[" + text + "]"
		}
		var all []map[string]any
		check(t, json.Unmarshal([]byte(text), &all))
		for _, o := range all {
			for name := range o {
				found[path+" "+name] = true
			}
		}
	}
	return slices.Sorted(maps.Keys(found))
}

// answersOf returns a line "QUERY => ANSWER" for each query.
func answersOf(t *testing.T, api string) (lines []string) {
	t.Helper()
	for _, query := range queries {
		lines = append(lines, query+" => "+answerTo(t, api, query))
	}
	return lines
}

var (
	seriesLine = regexp.MustCompile(`(?m)^(rabbitmq_\w+)(\{.*\})? `)
	labelPair  = regexp.MustCompile(`(\w+)="(?:[^"\\]|\\.)*"`)
)

// metricsOf returns a line "PAGE NAME LABEL…" for each kind of series whose name begins with rabbitmq_, sorted.
func metricsOf(t *testing.T, address string) []string {
	t.Helper()
	found := make(map[string]bool)
	for _, page := range metricPages {
		path, _, _ := strings.Cut(page, "?")
		for _, series := range seriesLine.FindAllStringSubmatch(apitest.Guest.Must(t, http.MethodGet, address+page, nil), -1) {
			if internalMetrics.MatchString(series[1]) {
				continue
			}
			var labels []string
			for _, pair := range labelPair.FindAllStringSubmatch(series[2], -1) {
				labels = append(labels, pair[1])
			}
			slices.Sort(labels)
			found[strings.Join(append([]string{path, series[1]}, labels...), " ")] = true
		}
	}
	return slices.Sorted(maps.Keys(found))
}

func readRecord(t *testing.T, file string) []string {
	t.Helper()
	data, err := os.ReadFile(file)
	check(t, err)
	return strings.Split(strings.TrimSpace(string(data)), "\n")
}

func writeRecord(t *testing.T, file string, lines []string) {
	t.Helper()
	check(t, os.WriteFile(file, []byte(strings.Join(lines, "\n")+"\n"), 0o644))
}

// awaitLines polls until get returns every line of want, because statistics lag behind.
func awaitLines(t *testing.T, want []string, get func() []string) {
	t.Helper()
	var got, missing []string
	defer func() {
		if len(missing) > 0 {
			extra := slices.DeleteFunc(got, func(line string) bool { return slices.Contains(want, line) })
			t.Logf("missing:\n%s\nother lines:\n%s", strings.Join(missing, "\n"), strings.Join(extra, "\n"))
		}
	}()
	brokertest.Eventually(t, "the recorded answers", func() bool {
		got = get()
		missing = slices.DeleteFunc(slices.Clone(want), func(line string) bool { return slices.Contains(got, line) })
		return len(missing) == 0
	})
}

// Millrace is always compared with the records, and RabbitMQ 4 if it is installed.
func TestQueriesAndMetricsAreThoseOfRabbitMQ(t *testing.T) {
	t.Parallel()
	t.Run("RabbitMQ", checkRecordsOnRabbitMQ) // first, for -update
	b, api := startManaged(t)
	useForQueries(t, b.URL)
	t.Run("queries", func(t *testing.T) {
		want := readRecord(t, recordedQueries)
		if len(want) != len(queries) {
			t.Fatalf("%s has %d answers to %d queries; run this test with -update", recordedQueries, len(want), len(queries))
		}
		for query, d := range queryDifferences {
			i, ours := slices.Index(queries, query), query+" => "+d.ours
			if i < 0 || want[i] == ours {
				t.Fatalf("%s is listed as a difference, but is not one", query)
			}
			want[i] = ours
		}
		awaitLines(t, want, func() []string { return answersOf(t, api) })
	})
	t.Run("fields", func(t *testing.T) {
		awaitLines(t, slices.DeleteFunc(readRecord(t, recordedFields), absentFields.MatchString), func() []string { return fieldsOf(t, api) })
	})
	t.Run("metrics", func(t *testing.T) {
		want := readRecord(t, recordedMetrics)
		for _, d := range metricDifferences {
			if !slices.ContainsFunc(want, d.theirs.MatchString) {
				t.Errorf("%q is listed as a difference, but is not one", d.theirs)
			}
			for i := range want {
				want[i] = d.theirs.ReplaceAllString(want[i], d.ours)
			}
		}
		awaitLines(t, want, func() []string { return metricsOf(t, api) })
	})
}

func checkRecordsOnRabbitMQ(t *testing.T) {
	home := brokertest.NeedsRabbitMQ(t)
	port := brokertest.FreePort(t)
	metrics := fmt.Sprint("http://127.0.0.1:", port)
	settings := fmt.Sprintf("prometheus.tcp.ip = 127.0.0.1\nprometheus.tcp.port = %d\ncollect_statistics_interval = 500\n", port)
	r := brokertest.StartRabbitMQWith(t, home, settings, "rabbitmq_prometheus")
	awaitManagement(t, r.API)
	useForQueries(t, r.URL)
	if *update {
		brokertest.LetRealTimePass(brokertest.Timeout / 2) // RabbitMQ does not say when all its statistics are current
		writeRecord(t, recordedQueries, answersOf(t, r.API))
		writeRecord(t, recordedMetrics, metricsOf(t, metrics))
		writeRecord(t, recordedFields, fieldsOf(t, r.API))
	}
	awaitLines(t, readRecord(t, recordedQueries), func() []string { return answersOf(t, r.API) })
	awaitLines(t, readRecord(t, recordedMetrics), func() []string { return metricsOf(t, metrics) })
	awaitLines(t, readRecord(t, recordedFields), func() []string { return fieldsOf(t, r.API) })
}
