package e2e_test

import (
	"fmt"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/apitest"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// listenTo binds a queue to a built-in exchange and returns its deliveries.
func listenTo(t testing.TB, b *brokertest.Broker, exchange, keys string) <-chan amqp.Delivery {
	t.Helper()
	c := b.Connect(t)
	q, err := c.QueueDeclare("", false, false, true, false, nil)
	c.Must(err)
	c.Must(c.QueueBind(q.Name, keys, exchange, false, nil))
	deliveries, err := c.Consume(q.Name, "", true, false, false, false, nil)
	c.Must(err)
	return deliveries
}

// until collects deliveries up to the one for which last returns true.
func until(t testing.TB, deliveries <-chan amqp.Delivery, last func(amqp.Delivery) bool) (all []amqp.Delivery) {
	t.Helper()
	for {
		select {
		case d, open := <-deliveries:
			if !open {
				t.Fatalf("the channel was closed after %d messages", len(all))
			}
			all = append(all, d)
			if last(d) {
				return all
			}
		case <-time.After(brokertest.Timeout):
			t.Fatalf("the last message did not come after %d others", len(all))
		}
	}
}

var scripted = amqp.Config{Properties: amqp.Table{"connection_name": "scripted"}}

// eventSession triggers one event of each kind. url is the broker's AMQP
// address and api its management API.
func eventSession(t *testing.T, url, api string) {
	t.Helper()
	b := &brokertest.Broker{URL: url}
	c := b.ConnectWith(t, scripted)
	c.Must(c.ExchangeDeclare("orders", "topic", true, false, false, false, amqp.Table{"alternate-exchange": "other"}))
	c.Must(c.ExchangeDeclare("passing", "fanout", false, true, false, false, nil))
	for _, q := range []struct {
		name                           string
		durable, autoDelete, exclusive bool
		arguments                      amqp.Table
	}{{"jobs", true, false, false, amqp.Table{"x-max-length": 5}}, {"passing", false, true, false, nil}, {"mine", false, false, true, nil}} {
		_, err := c.QueueDeclare(q.name, q.durable, q.autoDelete, q.exclusive, false, q.arguments)
		c.Must(err)
	}
	c.Must(c.QueueBind("jobs", "order.#", "orders", false, amqp.Table{"a": "b"}))
	c.Must(c.QueueBind("mine", "order.#", "orders", false, nil))
	c.Must(c.QueueBind("passing", "", "passing", false, nil))
	c.Must(c.ExchangeBind("amq.fanout", "x", "orders", false, nil))
	c.Must(c.ExchangeUnbind("amq.fanout", "x", "orders", false, nil))
	c.Must(c.Qos(7, 0, false))
	_, err := c.Consume("passing", "short", false, false, false, false, amqp.Table{"x-priority": 3})
	c.Must(err)
	_, err = c.Consume("mine", "long", true, true, false, false, nil)
	c.Must(err)
	c.Must(c.Cancel("short", false)) // auto-deletes the queue, and then the exchange
	_, err = c.QueueDelete("jobs", false, false, false)
	c.Must(err)
	c.Must(c.ExchangeDelete("orders", false, false))
	c.Must(c.Close())
	c.Disconnect()
	if conn, err := amqp.Dial(strings.Replace(url, "guest:guest", "guest:wrong", 1)); err == nil {
		_ = conn.Close()
		t.Fatal("a wrong password was right")
	}
	api = strings.Replace(api, "http://", "http://guest:guest@", 1) + "/api/"
	for _, call := range []struct{ method, path, body string }{
		{http.MethodPut, "users/ann", `{"password":"one","tags":"monitoring,policymaker"}`},
		{http.MethodPut, "users/ann", `{"password":"two","tags":"monitoring,policymaker"}`},
		{http.MethodPut, "vhosts/shop", `{"description":"sells","tags":"a,b"}`},
		{http.MethodPut, "permissions/shop/ann", `{"configure":"a","write":"b","read":"c"}`},
		{http.MethodPut, "topic-permissions/shop/ann", `{"exchange":"amq.topic","write":"x","read":"y"}`},
		{http.MethodDelete, "topic-permissions/shop/ann", ""},
		{http.MethodDelete, "permissions/shop/ann", ""},
		{http.MethodPut, "policies/%2F/p", `{"pattern":"^none$","definition":{"max-length":5},"priority":1,"apply-to":"queues"}`},
		{http.MethodDelete, "policies/%2F/p", ""},
		{http.MethodPut, "operator-policies/%2F/o", `{"pattern":"^none$","definition":{"max-length":5},"priority":1,"apply-to":"queues"}`},
		{http.MethodDelete, "operator-policies/%2F/o", ""},
		{http.MethodPut, "vhost-limits/shop/max-queues", `{"value":5}`},
		{http.MethodDelete, "vhost-limits/shop/max-queues", ""},
		{http.MethodPut, "user-limits/ann/max-channels", `{"value":5}`},
		{http.MethodDelete, "user-limits/ann/max-channels", ""},
		{http.MethodDelete, "users/ann", ""},
		{http.MethodDelete, "vhosts/shop", ""},
	} {
		apitest.Guest.Must(t, call.method, api+call.path, call.body)
	}
}

// shown formats a message's key and headers as one line: names, types, and the
// values that are stable across runs.
func shown(d amqp.Delivery) string {
	line := d.RoutingKey
	for _, name := range slices.Sorted(maps.Keys(d.Headers)) {
		line += " " + name + ":" + typed(name, d.Headers[name])
	}
	return line
}

func typed(name string, v any) string {
	volatile := strings.Contains(" error pid channel connection connection_name host peer_host node leader protocol owner_pid consumer_tag ", " "+name+" ")
	switch v := v.(type) {
	case amqp.Table:
		return "table"
	case []any:
		return "array"
	case string:
		if volatile || strings.Contains(v, " -> ") {
			return "string"
		}
		return fmt.Sprintf("%q", v)
	case bool:
		return fmt.Sprint(v)
	}
	return fmt.Sprintf("%T", v)
}

// eventDifferences lists how RabbitMQ's events differ from Millrace's, and why.
// Extra information in Millrace's events is not a difference.
var eventDifferences = []struct {
	theirs *regexp.Regexp
	ours   string // replacement; empty if Millrace does not report it
	reason string
}{
	{regexp.MustCompile(`(arguments|client_properties):array`), "$1:table", "they are tables, not arrays of Erlang terms written as text"},
	{regexp.MustCompile(`error:array`), "error:string", "it is text, not an array of characters"},
	{regexp.MustCompile(` metadata:"[^ ]*( [^ ]*)*?}"`), "", "it repeats description and tags as an Erlang term"},
	{regexp.MustCompile(`type:"rabbit_classic_queue"`), `type:"classic"`, "the type has its name in the HTTP API, not that of an Erlang module"},
	{regexp.MustCompile(` members:array`), "", "a cluster replicates the whole log, so a queue has no members of its own"},
	{regexp.MustCompile(`default_queue_type:"classic"`), `default_queue_type:"undefined"`, "a virtual host that sets no type follows the broker's setting"},
	{regexp.MustCompile(`^exchange\.(created|deleted) .* vhost:"shop".*`), "", "the contents of a new or deleted virtual host get no events"},
	{regexp.MustCompile(`^permission\.deleted .* user:"guest" .*`), "", "the contents of a new or deleted virtual host get no events"},
	{regexp.MustCompile(`^vhost\.down .*`), "", "a virtual host is up as long as it exists"},
	{regexp.MustCompile(`^parameter\..*`), "", "policies and limits have their own events, and pending deletions have none"},
	{regexp.MustCompile(`^(vhost\.limits\.)set( name:"limits")`), "${1}cleared$2", "limits that are set to none are cleared"},
}

// extraEvents lists the events of eventSession that only Millrace sends, and why.
var extraEvents = map[string]string{
	`consumer.deleted queue:"mine"`:           "consumers that end with their channel are reported like all others",
	`binding.deleted destination_name:"mine"`: "an exclusive queue's bindings are reported like all others when their exchange is deleted",
}

// recordedEvents holds the events of eventSession on RabbitMQ 4.2. The -update
// flag regenerates it if RabbitMQ is installed.
const recordedEvents = "testdata/events.txt"

// sessionEvents runs eventSession and returns the distinct events, sorted.
func sessionEvents(t *testing.T, url, api string) []string {
	t.Helper()
	b := &brokertest.Broker{URL: url}
	heard := listenTo(t, b, "amq.rabbitmq.event", "#")
	eventSession(t, url, api)
	c := b.ConnectWith(t, scripted)
	c.Must(c.ExchangeDeclare("end", "direct", false, false, false, false, nil))
	var lines []string
	for _, d := range until(t, heard, func(d amqp.Delivery) bool { return d.Headers["name"] == "end" }) {
		if at, _ := d.Headers["timestamp_in_ms"].(int64); d.DeliveryMode != amqp.Persistent || len(d.Body) > 0 || d.Timestamp.Unix() != at/1000 {
			t.Errorf("%s: delivery mode %d, body %q, timestamp %s, header %d", d.RoutingKey, d.DeliveryMode, d.Body, d.Timestamp, at)
		}
		if !strings.Contains(shown(d), `"amq.gen-`) { // skip the listener's own queue
			lines = append(lines, shown(d))
		}
	}
	slices.Sort(lines)
	return slices.Compact(lines)
}

// Compares keys, headers, header types, and the values that are stable across
// runs.
func TestEventsAreThoseOfRabbitMQ(t *testing.T) {
	b, api := startManaged(t)
	ours := sessionEvents(t, b.URL, api)
	recorded := readRecord(t, recordedEvents)
	explained := make([]int, len(eventDifferences))
	known := make(map[string]bool) // our events that RabbitMQ also has
	for _, theirs := range recorded {
		want := theirs
		for i, d := range eventDifferences {
			if changed := d.theirs.ReplaceAllString(want, d.ours); changed != want {
				explained[i]++
				want = changed
			}
		}
		if want == "" {
			continue
		}
		if i := slices.IndexFunc(ours, func(line string) bool { return says(line, want) }); i >= 0 {
			known[ours[i]] = true
		} else {
			t.Errorf("RabbitMQ tells\n\t%s\nand Millrace does not", theirs)
		}
	}
	for extra := range extraEvents {
		if i := slices.IndexFunc(ours, func(line string) bool { return says(line, extra) }); i >= 0 && !known[ours[i]] {
			known[ours[i]] = true
		} else {
			t.Errorf("%s is listed as an extra event, but is not one", extra)
		}
	}
	for _, line := range ours {
		if !known[line] {
			t.Errorf("Millrace tells\n\t%s\nand RabbitMQ does not", line)
		}
	}
	for i, d := range eventDifferences {
		if explained[i] == 0 {
			t.Errorf("%q is listed as a difference, and is none", d.theirs)
		}
	}
	home := brokertest.NeedsRabbitMQ(t)
	r := brokertest.StartRabbitMQ(t, home)
	if *update {
		writeRecord(t, recordedEvents, sessionEvents(t, r.URL, r.API))
		return
	}
	for _, line := range sessionEvents(t, r.URL, r.API) { // RabbitMQ may drop events, as may Millrace
		if !slices.Contains(recorded, line) {
			t.Errorf("RabbitMQ tells\n\t%s\nwhich %s does not have", line, recordedEvents)
		}
	}
}

// says reports whether line contains every field of all. The acting user may be
// more specific in line.
func says(line, all string) bool {
	fields := strings.Fields(line)
	for _, field := range strings.Fields(all) {
		if !slices.Contains(fields, field) && field != `user_who_performed_action:"rmq-internal"` {
			return false
		}
	}
	return true
}

// startTrace enables tracing on the default virtual host until the test ends.
func startTrace(t testing.TB, b *brokertest.Broker) {
	t.Helper()
	command := []string{brokertest.Binary(t), "rabbitmqctl", "-q", "--data", b.Dir}
	if b.External() {
		if command = strings.Fields(os.Getenv(rabbitmqctl)); len(command) == 0 {
			t.Skipf("needs %s, the command that administers the broker under test", rabbitmqctl)
		}
	}
	turn := func(word, want string) {
		out, err := exec.Command(command[0], append(command[1:], word)...).Output()
		if err != nil || strings.TrimSpace(string(out)) != want {
			t.Errorf("%s: %v, printed\n%s", word, err, out)
		}
	}
	turn("trace_on", "Trace enabled for vhost /")
	t.Cleanup(func() { turn("trace_off", "Trace disabled for vhost /") })
}

func TestTraceHasWhatClientsPublishAndGet(t *testing.T) {
	b := brokertest.New(t)
	startTrace(t, b)
	c := b.Connect(t)
	x, q := c.Exchange("x", "direct", brokertest.ExchangeSpec{}), c.Queue("q", brokertest.QueueSpec{})
	c.Bind(q, "k", x, nil)
	heard := listenTo(t, b, "amq.rabbitmq.trace", "publish."+x)
	c.Must(c.QueueBind(c.Queue("more", brokertest.QueueSpec{}), "more", x, false, nil))

	properties := amqp.Table{
		"headers": amqp.Table{"h": int32(1), "CC": []any{"copy"}}, "content_type": "text/plain", "content_encoding": "utf-8", "delivery_mode": int32(2),
		"priority": int32(3), "correlation_id": "c", "reply_to": "r", "expiration": "60000", "message_id": "m", "timestamp": int32(1_700_000_000),
		"type": "t", "user_id": "guest", "app_id": "a",
	}
	c.SendMessage(x, "k", amqp.Publishing{
		Headers: amqp.Table{"h": int32(1), "CC": []any{"copy"}, "BCC": []any{"more"}}, ContentType: "text/plain", ContentEncoding: "utf-8", DeliveryMode: 2,
		Priority: 3, CorrelationId: "c", ReplyTo: "r", Expiration: "60000", MessageId: "m", Timestamp: time.Unix(1_700_000_000, 0), Type: "t",
		UserId: "guest", AppId: "a", Body: []byte("all of it"),
	})
	c.Send(x, "nowhere", "lost")
	published := until(t, heard, func(d amqp.Delivery) bool { return string(d.Body) == "lost" })
	wantTrace(t, published[0], "publish."+x, "all of it", amqp.Table{
		"exchange_name": x, "routing_keys": []any{"k", "copy", "more"}, "properties": properties, "vhost": "/", "channel": int32(1), "user": "guest",
		"routed_queues": []any{c.Name("more"), q},
	})
	wantTrace(t, published[1], "publish."+x, "lost", amqp.Table{
		"exchange_name": x, "routing_keys": []any{"nowhere"}, "properties": amqp.Table{}, "vhost": "/", "channel": int32(1), "user": "guest", "routed_queues": []any{},
	})

	heard = listenTo(t, b, "amq.rabbitmq.trace", "deliver."+q)
	if _, ok, err := c.Get(q, false); err != nil || !ok {
		t.Fatalf("basic.get: %t, %v", ok, err)
	}
	c.Must(c.Close()) // requeues the message
	d := c.NewChannel()
	deliveries, err := d.Consume(q, "", true, false, false, false, nil)
	d.Must(err)
	<-deliveries
	for i, delivered := range until(t, heard, func(d amqp.Delivery) bool { return d.Headers["redelivered"] == int32(1) }) {
		wantTrace(t, delivered, "deliver."+q, "all of it", amqp.Table{
			"exchange_name": x, "routing_keys": []any{"k", "copy", "more"}, "properties": properties, "vhost": "/", "channel": int32(i + 1), "user": "guest",
			"redelivered": int32(i),
		})
	}
}

func wantTrace(t *testing.T, d amqp.Delivery, key, body string, headers amqp.Table) {
	t.Helper()
	for _, name := range []string{"connection", "node"} { // values vary between runs
		if text, ok := d.Headers[name].(string); !ok || text == "" {
			t.Errorf("header %s is %v", name, d.Headers[name])
		}
		delete(d.Headers, name)
	}
	if queues, ok := d.Headers["routed_queues"].([]any); ok { // order is unspecified
		slices.SortFunc(queues, func(a, b any) int { return strings.Compare(a.(string), b.(string)) })
		d.Headers["routed_queues"] = append([]any{}, queues...) // non-nil even if empty
	}
	if d.RoutingKey != key || string(d.Body) != body || !reflect.DeepEqual(d.Headers, headers) {
		t.Errorf("trace %s has the body %q and\n%v\nnot %s, %q and\n%v", d.RoutingKey, d.Body, d.Headers, key, body, headers)
	}
}
