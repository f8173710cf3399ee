package admin_test

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
)

// rabbitmqadmin 2 fails the whole command if one of these fields is missing or null.
func TestAnswersHaveTheFieldsThatRabbitmqadminRequires(t *testing.T) {
	f := newFixture(t)
	f.want(201, "PUT", "/api/queues/%2F/q", `{}`)
	node := get[[]object](f, "/api/nodes")[0]
	memory := get[map[string]object](f, fmt.Sprint("/api/nodes/", node["name"], "/memory"))["memory"]
	queue := get[[]object](f, "/api/queues/detailed")[0]
	for fields, o := range map[string]object{
		requiredOfNodes: node,
		"name vhost type durable auto_delete exclusive arguments":                  queue,
		"fullsweep_after max_heap_size min_bin_vheap_size min_heap_size minor_gcs": queue["garbage_collection"].(object),
		"connection_readers connection_writers connection_channels connection_other queue_procs quorum_queue_procs stream_queue_procs " +
			"stream_queue_replica_reader_procs stream_queue_coordinator_procs plugins metadata_store other_proc metrics mgmt_db mnesia quorum_ets " +
			"metadata_store_ets other_ets binary msg_index code atom other_system allocated_unused reserved_unallocated strategy total": memory,
	} {
		wantFields(t, o, fields)
	}
}

const requiredOfNodes = "name uptime run_queue processors os_pid fd_total proc_total mem_limit mem_alarm disk_free_limit disk_free_alarm " +
	"rates_mode enabled_plugins being_drained"

func wantFields(t *testing.T, o object, fields string) {
	t.Helper()
	for name := range strings.FieldsSeq(fields) {
		if o[name] == nil {
			t.Errorf("%s is missing in %v", name, o)
		}
	}
}

func TestBindingsAreDeletedByTheKeysThatClientsBuild(t *testing.T) {
	f := newFixture(t)
	f.want(201, "PUT", "/api/queues/%2F/q", `{}`)
	const between = "/api/bindings/%2F/e/amq.direct/q/q"
	for _, key := range []string{"a~b", "~", "a b+c", "#.~é", "50%"} {
		for _, built := range []string{strings.ReplaceAll(key, "~", "%7E"), strings.ReplaceAll(url.QueryEscape(key), "~", "%7E")} {
			f.want(201, "POST", between, `{"routing_key":""}`) // its key is a tilde
			f.want(201, "POST", between, fmt.Sprintf(`{"routing_key":%q}`, key))
			f.want(204, "DELETE", between+"/"+url.PathEscape(built), "")
			if left := get[[]object](f, between); len(left) != 1 || left[0]["routing_key"] != "" {
				t.Errorf("after deleting %q as %q: %v", key, built, left)
			}
		}
	}
}

func TestRequestsAreAnsweredAsByRabbitMQ(t *testing.T) {
	f := newFixture(t)
	for _, name := range []string{"orders", "Orders.dlq", "bills"} {
		f.want(201, "PUT", "/api/queues/%2F/"+name, `{}`)
	}
	for _, timestamp := range []string{"1700000000", "1700000001"} {
		f.want(200, "POST", "/api/exchanges/%2F/amq.default/publish",
			`{"properties":{"timestamp":`+timestamp+`},"routing_key":"orders","payload":"x","payload_encoding":"string"}`)
	}
	keda := "GET /api/queues/%2F?page=1&use_regex=true&pagination=false&columns=name&name="
	topics := "/api/topic-permissions/%2F/ann"
	for _, row := range []struct {
		request, body string
		status        int
		want          string
	}{
		{keda + url.QueryEscape("^(?!.*DLQ)ord"), "", 200, `"items":[{"name":"orders"}]`},
		{keda + url.QueryEscape(`(?<=\.)dlq`), "", 200, `"items":[{"name":"Orders.dlq"}]`},
		{keda + url.QueryEscape("(?!a"), "", 400, "not a valid regular expression"},
		{keda + url.QueryEscape("(?!a)"+strings.Repeat("x", 5000)), "", 400, "not a valid regular expression"},
		{keda + "nothing", "", 200, `"page_count":0`},
		{"GET /api/queues?page=2", "", 400, "page_out_of_range"},
		{"GET /api/queues?page=1&page_size=501", "", 400, "invalid_pagination_parameters"},
		{"GET /api/queues?sort_reverse=true&columns=name", "", 200, `[{"name":"orders"},{"name":"bills"},`},
		{"GET /api/queues?columns=head_message_timestamp", "", 200, `{"head_message_timestamp":null},{"head_message_timestamp":1700000000}]`},
		{"POST /api/queues/%2F/orders/get", `{"count":1,"ackmode":"ack_requeue_false","encoding":"auto"}`, 200, "payload"},
		{"GET /api/queues/%2F/orders?columns=head_message_timestamp", "", 200, `{"head_message_timestamp":1700000001}`},
		{"GET /api/queues/%2F/orders?disable_stats=true&columns=name,messages,memory", "", 200, `{"name":"orders"}`},
		{"GET /api/queues?disable_stats=true&enable_queue_totals=true&columns=messages,memory", "", 200, `{"messages":1}]`},
		{"GET /api/overview?columns=object_totals.queues", "", 200, `{"object_totals":{"queues":3}}`},
		{"GET /api/nodes?columns=running", "", 200, `[{"running":true}]`},
		{"GET /api/bindings/%2F/e/gone/q/gone", "", 200, "[]"},
		{"GET /api/exchanges/%2F/gone/bindings/source", "", 200, "[]"},
		{"PUT /api/vhost-limits/gone/max-queues", `{"value":1}`, 404, "vhost_not_found"},
		{"PUT /api/users/ann", `{"tags":"","password":"x","permissions":{"/":{"read":""}}}`, 400, "[{key_missing,configure},{key_missing,write}]"},
		{"PUT /api/users/ann", `{"tags":"","password":"x","permissions":{"/":{"configure":"c","write":"","read":""}},"limits":{"max-channels":2}}`, 201, ""},
		{"GET /api/permissions/%2F/ann", "", 200, `"configure":"c"`},
		{"GET /api/user-limits/ann", "", 200, `"max-channels":2`},
		{"PUT " + topics, `{"exchange":"x","write":"","read":""}`, 201, ""},
		{"PUT " + topics, `{"exchange":"x","write":"w","read":""}`, 204, ""},
		{"DELETE " + topics, "", 204, ""},
		{"DELETE " + topics, "", 404, ""},
		{"GET /api/health/checks/protocol-listener/amqp091", "", 200, `"protocols":["amqp"]`},
		{"GET /api/health/checks/protocol-listener/amqp,mqtt", "", 503, `"missing":"mqtt"`},
		{"PUT /api/feature-flags/nothing/enable", "", 400, "unsupported"},
		{"PUT /api/queues/%2F/replicated", `{"arguments":{"x-queue-type":"quorum"}}`, 201, ""},
		{"GET /api/queues/%2F/replicated?columns=delivery_limit", "", 200, `{"delivery_limit":"unlimited"}`},
		{"PUT /api/queues/%2F/lettered", `{"arguments":{"x-queue-type":"quorum","x-dead-letter-exchange":"amq.fanout"}}`, 201, ""},
		{"GET /api/queues/%2F/lettered?columns=delivery_limit", "", 200, `{"delivery_limit":20}`},
		{"GET /api/queues/quorum/%2F/replicated/status", "", 200, `"Raft State":"leader"`},
	} {
		method, path, _ := strings.Cut(row.request, " ")
		if got := f.want(row.status, method, path, row.body); !strings.Contains(got, row.want) {
			t.Errorf("%.200s: %.300s, want %s", row.request, got, row.want)
		}
	}
}

func TestProbesNeedNoLogin(t *testing.T) {
	f := newFixture(t)
	for _, f.user = range []string{"", "stranger"} {
		for _, check := range []string{"is-in-service", "ready-to-serve-clients", "below-node-connection-limit", "reached-target-cluster-size"} {
			f.want(http.StatusOK, "GET", "/api/health/checks/"+check, "")
			if f.user != "" {
				break // each failed login delays the next
			}
		}
	}
	f.user = ""
	f.want(http.StatusUnauthorized, "GET", "/api/health/checks/alarms", "")
	f.want(http.StatusUnauthorized, "DELETE", "/api/health/checks/is-in-service", "")
}

func TestManagementUserSeesOnlyItsOwnLimits(t *testing.T) {
	f := newFixture(t)
	for _, name := range []string{"ann", "bob"} {
		f.addUser(name, []string{"management"}, "/")
		f.want(204, "PUT", "/api/user-limits/"+name+"/max-channels", `{"value":5}`)
	}
	f.user = "ann"
	if all := get[[]object](f, "/api/user-limits"); len(all) != 1 || all[0]["user"] != "ann" {
		t.Errorf("ann sees %v", all)
	}
	f.want(http.StatusUnauthorized, "GET", "/api/user-limits/bob", "")
}
