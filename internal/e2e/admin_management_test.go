package e2e_test

import (
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	rabbithole "github.com/michaelklishin/rabbit-hole/v2"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/apitest"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// managementStep is an API operation used by operator tools, with its visible
// result.
type managementStep struct {
	name string
	do   func(c *rabbithole.Client) (any, error)
}

// status returns the status code of a response to a change; the rest is
// ignored.
func status(r *http.Response, err error) (any, error) {
	if r == nil {
		return nil, err
	}
	return r.StatusCode, err
}

var managementSteps = []managementStep{
	{"overview", func(c *rabbithole.Client) (any, error) {
		o, err := c.Overview()
		if err != nil {
			return nil, err
		}
		// RabbitMQ has one more exchange: see queryDifferences.
		return []any{o.ObjectTotals.Queues, o.ObjectTotals.Exchanges >= 8, o.ManagementVersion != "", o.Node != "", len(o.ExchangeTypes) > 3}, nil
	}},
	{"whoami", func(c *rabbithole.Client) (any, error) { return c.Whoami() }},
	{"new virtual host", func(c *rabbithole.Client) (any, error) {
		return status(c.PutVhost("a/b", rabbithole.VhostSettings{Description: "d", Tracing: false}))
	}},
	{"the same virtual host", func(c *rabbithole.Client) (any, error) {
		return status(c.PutVhost("a/b", rabbithole.VhostSettings{Description: "e"}))
	}},
	{"a virtual host", func(c *rabbithole.Client) (any, error) {
		v, err := c.GetVhost("a/b")
		if err != nil {
			return nil, err
		}
		return []any{v.Name, v.Description, v.Tracing}, nil
	}},
	{"virtual hosts", func(c *rabbithole.Client) (any, error) {
		all, err := c.ListVhosts()
		var seen []any
		for _, v := range all {
			seen = append(seen, v.Name, v.Description, v.Tracing)
		}
		return seen, err
	}},
	{"no such virtual host", func(c *rabbithole.Client) (any, error) { return c.GetVhost("nothing") }},
	{"new user", func(c *rabbithole.Client) (any, error) {
		return status(c.PutUser("ann", rabbithole.UserSettings{Password: "x", Tags: rabbithole.UserTags{"policymaker", "monitoring"}}))
	}},
	{"user without a password", func(c *rabbithole.Client) (any, error) {
		return status(c.PutUserWithoutPassword("bob", rabbithole.UserSettings{Tags: rabbithole.UserTags{}}))
	}},
	{"a user", func(c *rabbithole.Client) (any, error) {
		u, err := c.GetUser("ann")
		if err != nil {
			return nil, err
		}
		return []any{u.Name, u.Tags, u.HashingAlgorithm, len(u.PasswordHash)}, nil
	}},
	{"permissions", func(c *rabbithole.Client) (any, error) {
		return status(c.UpdatePermissionsIn("a/b", "ann", rabbithole.Permissions{Configure: "c", Write: "w", Read: "r"}))
	}},
	{"a permission", func(c *rabbithole.Client) (any, error) { return c.GetPermissionsIn("a/b", "ann") }},
	{"topic permissions", func(c *rabbithole.Client) (any, error) {
		return status(c.UpdateTopicPermissionsIn("a/b", "ann", rabbithole.TopicPermissions{Exchange: "amq.topic", Write: "w", Read: "r"}))
	}},
	{"a topic permission", func(c *rabbithole.Client) (any, error) { return c.GetTopicPermissionsIn("a/b", "ann") }},
	{"limits of a virtual host", func(c *rabbithole.Client) (any, error) {
		return status(c.PutVhostLimits("a/b", rabbithole.VhostLimitsValues{"max-queues": 9}))
	}},
	{"its limits", func(c *rabbithole.Client) (any, error) { return c.GetVhostLimits("a/b") }},
	{"new exchange", func(c *rabbithole.Client) (any, error) {
		return status(c.DeclareExchange("a/b", "x", rabbithole.ExchangeSettings{Type: "topic", Durable: true, Arguments: map[string]any{"alternate-exchange": "amq.fanout"}}))
	}},
	{"the same exchange, otherwise", func(c *rabbithole.Client) (any, error) {
		return status(c.DeclareExchange("a/b", "x", rabbithole.ExchangeSettings{Type: "fanout", Durable: true}))
	}},
	{"an exchange", func(c *rabbithole.Client) (any, error) {
		x, err := c.GetExchange("a/b", "x")
		if err != nil {
			return nil, err
		}
		return []any{x.Name, x.Vhost, x.Type, x.Durable, x.AutoDelete, x.Internal, x.Arguments}, nil
	}},
	{"new queue", func(c *rabbithole.Client) (any, error) {
		return status(c.DeclareQueue("a/b", "q 1", rabbithole.QueueSettings{Durable: true, Arguments: map[string]any{"x-max-length": 10, "x-message-ttl": 3600000}}))
	}},
	{"the same queue", func(c *rabbithole.Client) (any, error) {
		return status(c.DeclareQueue("a/b", "q 1", rabbithole.QueueSettings{Durable: true, Arguments: map[string]any{"x-max-length": 10, "x-message-ttl": 3600000}}))
	}},
	{"the same queue, otherwise", func(c *rabbithole.Client) (any, error) {
		return status(c.DeclareQueue("a/b", "q 1", rabbithole.QueueSettings{Durable: false}))
	}},
	{"a reserved name", func(c *rabbithole.Client) (any, error) {
		return status(c.DeclareQueue("a/b", "amq.mine", rabbithole.QueueSettings{Durable: true}))
	}},
	{"a queue", func(c *rabbithole.Client) (any, error) {
		q, err := c.GetQueue("a/b", "q 1")
		if err != nil {
			return nil, err
		}
		delete(q.Arguments, "x-queue-type") // RabbitMQ adds it: see queryDifferences
		return []any{q.Name, q.Vhost, q.Durable, q.AutoDelete, q.Arguments, q.Messages, q.Consumers}, nil
	}},
	{"a policy", func(c *rabbithole.Client) (any, error) {
		return status(c.PutPolicy("a/b", "p", rabbithole.Policy{Pattern: "^q", ApplyTo: "queues", Priority: 2, Definition: rabbithole.PolicyDefinition{"max-length": 5}}))
	}},
	{"a policy that is none", func(c *rabbithole.Client) (any, error) {
		return status(c.PutPolicy("a/b", "p2", rabbithole.Policy{Pattern: "^q", Definition: rabbithole.PolicyDefinition{"colour": 5}}))
	}},
	{"the policy", func(c *rabbithole.Client) (any, error) { return c.GetPolicy("a/b", "p") }},
	{"an operator policy", func(c *rabbithole.Client) (any, error) {
		return status(c.PutOperatorPolicy("a/b", "o", rabbithole.OperatorPolicy{Pattern: "^z", ApplyTo: "queues", Definition: rabbithole.PolicyDefinition{"max-length": 5}}))
	}},
	{"new bindings", func(c *rabbithole.Client) (any, error) {
		var codes []any
		for _, b := range []rabbithole.BindingInfo{{RoutingKey: "a/b"}, {RoutingKey: ""}, {RoutingKey: "k", Arguments: map[string]any{"n": 1}}} {
			b.Source, b.Destination, b.DestinationType, b.Vhost = "x", "q 1", "queue", "a/b"
			code, err := status(c.DeclareBinding("a/b", b))
			if err != nil {
				return nil, err
			}
			codes = append(codes, code)
		}
		return codes, nil
	}},
	{"bindings", func(c *rabbithole.Client) (any, error) {
		all, err := c.ListQueueBindingsBetween("a/b", "x", "q 1")
		var keys []string
		for _, b := range all {
			keys = append(keys, fmt.Sprint(b.RoutingKey, " ", b.Arguments))
		}
		slices.Sort(keys)
		return keys, err
	}},
	{"bindings deleted", func(c *rabbithole.Client) (any, error) {
		all, err := c.ListQueueBindingsBetween("a/b", "x", "q 1")
		for _, b := range all {
			if _, err := status(c.DeleteBinding("a/b", b)); err != nil {
				return nil, err
			}
		}
		left, _ := c.ListQueueBindingsBetween("a/b", "x", "q 1")
		return len(left), err
	}},
	{"name of the cluster", func(c *rabbithole.Client) (any, error) {
		if code, err := status(c.SetClusterName(rabbithole.ClusterName{Name: "shop"})); err != nil {
			return code, err
		}
		return c.GetClusterName()
	}},
	{"a global parameter", func(c *rabbithole.Client) (any, error) {
		return status(c.PutGlobalParameter("mine", map[string]any{"list": []any{1, "two", nil}}))
	}},
	{"the global parameter", func(c *rabbithole.Client) (any, error) { return c.GetGlobalParameter("mine") }},
	{"global parameters", func(c *rabbithole.Client) (any, error) {
		all, err := c.ListGlobalParameters()
		return slices.DeleteFunc(all, func(p rabbithole.GlobalRuntimeParameter) bool {
			return p.Name == "internal_cluster_id" || p.Name == "cluster_tags" // RabbitMQ sets these itself
		}), err
	}},
	{"no global parameter", func(c *rabbithole.Client) (any, error) { return c.GetGlobalParameter("nothing") }},
	{"parameters", func(c *rabbithole.Client) (any, error) { return c.ListRuntimeParametersIn("operator_policy", "a/b") }},
	{"limits as parameters", func(c *rabbithole.Client) (any, error) {
		if code, err := status(c.PutRuntimeParameter("vhost-limits", "a/b", "limits", map[string]any{"max-queues": 8})); err != nil {
			return code, err
		}
		return c.GetRuntimeParameter("vhost-limits", "a/b", "limits")
	}},
	{"a parameter of no component", func(c *rabbithole.Client) (any, error) {
		return status(c.PutRuntimeParameter("nothing", "a/b", "x", map[string]any{"a": 1}))
	}},
	{"parameters deleted", func(c *rabbithole.Client) (any, error) {
		code, err := status(c.DeleteRuntimeParameter("vhost-limits", "a/b", "limits"))
		if err != nil {
			return nil, err
		}
		global, err := status(c.DeleteGlobalParameter("mine"))
		return []any{code, global}, err
	}},
	{"alarms", func(c *rabbithole.Client) (any, error) {
		check, err := c.HealthCheckAlarms()
		return check.Status, err
	}},
	{"a port that is closed", func(c *rabbithole.Client) (any, error) {
		check, err := c.HealthCheckPortListener(1)
		return []any{check.Status, check.Reason}, err
	}},
	{"purge", func(c *rabbithole.Client) (any, error) { return status(c.PurgeQueue("a/b", "q 1")) }},
	{"delete what is there", func(c *rabbithole.Client) (any, error) {
		var codes []any
		for _, remove := range []func() (*http.Response, error){
			func() (*http.Response, error) { return c.DeleteQueue("a/b", "q 1") },
			func() (*http.Response, error) { return c.DeleteExchange("a/b", "x") },
			func() (*http.Response, error) { return c.DeletePolicy("a/b", "p") },
			func() (*http.Response, error) { return c.DeleteUser("ann") },
			func() (*http.Response, error) { return c.DeleteVhost("a/b") },
		} {
			code, err := status(remove())
			if err != nil {
				return nil, err
			}
			codes = append(codes, code)
		}
		return codes, nil
	}},
	{"delete what is not there", func(c *rabbithole.Client) (any, error) { return status(c.DeleteQueue("/", "nothing")) }},
}

// see runs the step and formats its result.
func (s *managementStep) see(c *rabbithole.Client) string {
	v, err := s.do(c)
	if failed, ok := errors.AsType[rabbithole.ErrorResponse](err); ok {
		return fmt.Sprintf("%d %s: %s", failed.StatusCode, failed.Message, failed.Reason)
	}
	if err != nil {
		return "error: " + err.Error()
	}
	text, err := json.Marshal(v)
	if err != nil {
		return err.Error()
	}
	return string(text)
}

// managementDifferences lists where Millrace responds differently from RabbitMQ
// 4.2, and why.
var managementDifferences = map[string]string{
	"a policy that is none": "RabbitMQ escapes its error for HTML, and requires apply-to",
}

// startManaged starts a broker with the management API, and returns its address.
func startManaged(t testing.TB) (b *brokertest.Broker, api string) {
	t.Helper()
	brokertest.NeedsProcess(t)
	port := brokertest.FreePort(t)
	b = brokertest.Start(t, t.TempDir(), "--http", fmt.Sprint("127.0.0.1:", port), "--mqtt", "none")
	return b, fmt.Sprint("http://127.0.0.1:", port)
}

func newHole(t *testing.T, api string) *rabbithole.Client {
	t.Helper()
	c, err := rabbithole.NewClient(api, "guest", "guest")
	check(t, err)
	return c
}

// awaitManagement waits for RabbitMQ's overview, which fails for a moment after the node accepts clients.
func awaitManagement(t *testing.T, api string) {
	t.Helper()
	c := newHole(t, api)
	brokertest.Eventually(t, "RabbitMQ's management API", func() bool { _, err := c.Overview(); return err == nil })
}

// Calls through rabbit-hole, the client of the Terraform provider and others,
// give the same results as on RabbitMQ.
func TestManagementAPIAnswersAsRabbitMQ(t *testing.T) {
	t.Parallel()
	b, api := startManaged(t)
	ours := newHole(t, api)
	seen := make(map[string]string)
	for i := range managementSteps {
		s := &managementSteps[i]
		if seen[s.name] = s.see(ours); strings.HasPrefix(seen[s.name], "error") && !strings.Contains(seen[s.name], "401") || strings.HasPrefix(seen[s.name], "5") {
			t.Errorf("%s: %s", s.name, seen[s.name])
		}
	}
	home := brokertest.NeedsRabbitMQ(t)
	r := brokertest.StartRabbitMQ(t, home)
	theirs := newHole(t, r.API)
	awaitManagement(t, r.API)
	for i := range managementSteps {
		s := &managementSteps[i]
		got, want := seen[s.name], s.see(theirs)
		if _, known := managementDifferences[s.name]; (got != want) != known {
			t.Errorf("%s:\nMillrace: %s\nRabbitMQ: %s\nknown as a difference: %t", s.name, got, want, known)
		}
	}
	exchangeDefinitions(t, api, r.API)
	useForSamples(t, b.URL)
	useForSamples(t, r.URL)
	compareSamples(t, api, r.API)
}

// exchangeDefinitions declares objects on two brokers and imports each one's
// exported definitions into the other.
func exchangeDefinitions(t *testing.T, apis ...string) {
	for i, api := range apis {
		for path, body := range map[string]string{
			"queues/%2F/": `{"durable":true,"arguments":{"x-max-length":5}}`, "exchanges/%2F/": `{"type":"topic"}`,
			"policies/%2F/": `{"pattern":"^q","definition":{"max-length":5},"apply-to":"queues"}`, "users/": `{"password":"x","tags":"monitoring"}`,
		} {
			apitest.Guest.Must(t, http.MethodPut, api+"/api/"+path+fmt.Sprint("of", i), body)
		}
	}
	exported := []string{apitest.Guest.Must(t, http.MethodGet, apis[0]+"/api/definitions", nil), apitest.Guest.Must(t, http.MethodGet, apis[1]+"/api/definitions", nil)}
	for i, api := range apis {
		apitest.Guest.Must(t, http.MethodPost, api+"/api/definitions", exported[1-i])
		for _, path := range []string{"queues/%2F/", "exchanges/%2F/", "policies/%2F/", "users/"} {
			apitest.Guest.Must(t, http.MethodGet, api+"/api/"+path+fmt.Sprint("of", 1-i), nil)
		}
	}
}

// An operator who closes a connection can give the client a reason (API-01,
// API-11).
func TestClosedConnectionIsToldWhy(t *testing.T) {
	t.Parallel()
	b, api := startManaged(t)
	client := b.Connect(t)
	all, err := newHole(t, api).ListConnections()
	if err != nil || len(all) != 1 || all[0].User != "guest" || all[0].Protocol != "AMQP 0-9-1" || all[0].Port == 0 {
		t.Fatalf("%+v, %v", all, err)
	}
	response := apitest.Guest.WithHeader("X-Reason", "maintenance at noon").Do(t, http.MethodDelete, api+"/api/connections/"+url.PathEscape(all[0].Name), nil)
	if told := <-client.Closed; told == nil || told.Code != 320 || !strings.Contains(told.Reason, "maintenance at noon") {
		t.Errorf("told %v, after %s", told, response.Status)
	}
}

func TestConsumersAreShownWithTheirStatus(t *testing.T) { // SAC-06
	t.Parallel()
	b, api := startManaged(t)
	ch := b.ConnectWith(t, amqp.Config{Properties: amqp.Table{"connection_name": "billing"}})
	ch.Declare("q", brokertest.QueueSpec{Durable: true, Args: amqp.Table{"x-single-active-consumer": true}})
	for _, tag := range []string{"first", "second"} {
		_, err := ch.Consume("q", tag, false, false, false, false, nil)
		ch.Must(err)
	}
	var seen []map[string]any
	if err := json.Unmarshal([]byte(apitest.Guest.Must(t, http.MethodGet, api+"/api/consumers?columns=consumer_tag,activity_status,active", nil)), &seen); err != nil {
		t.Fatal(err)
	}
	want := "[map[active:true activity_status:single_active consumer_tag:first] map[active:false activity_status:waiting consumer_tag:second]]"
	if fmt.Sprint(seen) != want {
		t.Errorf("%v", seen)
	}
	got := apitest.Guest.Must(t, http.MethodGet, api+"/api/queues/%2F/q", nil)
	for _, field := range []string{`"single_active_consumer_tag":"first"`, `"consumer_timeout":1800000`, `"user_provided_name":"billing"`} {
		if !strings.Contains(got, field) {
			t.Errorf("no %s in %s", field, got)
		}
	}
	if got := apitest.Guest.Must(t, http.MethodGet, api+"/api/connections?name=BILL&columns=user", nil); got != `[{"user":"guest"}]` {
		t.Errorf("connections by the client's name: %s", got)
	}
}

// The test runs RabbitMQ's own script against Millrace's API.
func TestRabbitMQAdminWorksUnchanged(t *testing.T) {
	t.Parallel()
	home := brokertest.NeedsRabbitMQ(t)
	b, api := startManaged(t)
	file := filepath.Join(t.TempDir(), "definitions.json")
	b.Connect(t)
	for _, row := range []struct{ args, want string }{
		{"declare queue name=q durable=true", "queue declared"},
		{"declare exchange name=x type=topic", "exchange declared"},
		{"declare binding source=x destination=q routing_key=a.#", "binding declared"},
		{"publish exchange=x routing_key=a.b payload=hello", "Message published"},
		{"publish exchange=x routing_key=b payload=hello", "Message published but NOT routed"},
		{"-f tsv list queues name messages", "q\t1"},
		{"-f tsv get queue=q ackmode=ack_requeue_false", "hello"},
		{"-f tsv list bindings source destination routing_key", "x\tq\ta.#"},
		{"-f tsv list connections user state", "guest\trunning"},
		{"-f tsv list channels", ""},
		{"-f tsv list consumers", ""},
		{"-f tsv list nodes name", "millrace@localhost"},
		{"-f tsv list exchanges name type", "amq.topic\ttopic"},
		{"-f tsv list users name tags", "guest\tadministrator"},
		{"declare user name=ann password=x tags=monitoring", "user declared"},
		{"declare permission vhost=/ user=ann configure=.* write=.* read=.*", "permission declared"},
		{"declare policy name=p pattern=^q definition={\"max-length\":5}", "policy declared"},
		{"declare vhost name=v", "vhost declared"},
		{"-f tsv show overview", "millrace"},
		{"purge queue name=q", "queue purged"},
		{"export " + file, "Exported definitions"},
		{"import " + file, "Uploaded definitions"},
		{"close connection name=nothing", "Not found"},
		{"delete queue name=q", "queue deleted"},
		{"delete vhost name=v", "vhost deleted"},
		{"delete user name=ann", "user deleted"},
	} {
		cmd := rabbitmqadminCommand(t, home, api, strings.Fields(row.args))
		cmd.Env = append(os.Environ(), "HOME="+t.TempDir())
		out, _ := cmd.CombinedOutput()
		if !strings.Contains(string(out), row.want) {
			t.Errorf("rabbitmqadmin %s: %s", row.args, out)
		}
	}
}

// The management API serves the AMQP port's certificate and reports its expiry.
// API users log in with passwords.
func TestManagementOverTLS(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	a, address := brokertest.NewAuthority(t), fmt.Sprint("127.0.0.1:", brokertest.FreePort(t))
	brokertest.Start(t, t.TempDir(), a.ServerFlags(t, "--tls-verify", "require", "--https", address)...)
	client := apitest.Guest.At("https://" + address)
	client.HTTP.Transport = &http.Transport{TLSClientConfig: &tls.Config{RootCAs: a.ClientConfig(t, nil).RootCAs}, DisableKeepAlives: true}
	var findings []struct{ Kind string }
	if err := client.Request(http.MethodGet, "/api/attention", nil, &findings); err != nil || len(findings) != 1 || findings[0].Kind != "certificate-expires" {
		t.Errorf("%+v, %v", findings, err)
	}
}
