package admin_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/rules/definitions"
)

func oneOf[T any](t *rapid.T, label string, values ...T) T {
	return rapid.SampledFrom(values).Draw(t, label)
}

// oddName draws from few names, so that objects refer to each other.
func oddName(t *rapid.T) string {
	return oneOf(t, "name", "a", "b", "internal", " a b ", "a/b%2F", `"\<&>`, "☂\u2028é", "\x00\x1b[1m", "\xff", "\xfe", strings.Repeat("\xc3-", 127))
}

// fieldValue draws a value of any AMQP field type.
func fieldValue(t *rapid.T, depth int) any {
	switch kind := rapid.IntRange(0, 4).Draw(t, "kind"); {
	case kind == 3 && depth < 3:
		return fieldTable(t, depth+1)
	case kind == 4 && depth < 3:
		return []any{fieldValue(t, depth+1), fieldValue(t, depth+1)}[:rapid.IntRange(0, 2).Draw(t, "length")]
	}
	return oneOf[any](t, "value", nil, true, int8(-8), uint8(8), int16(-16), uint16(16), int32(-32), uint32(math.MaxUint32), int64(math.MinInt64),
		float32(0.1), 2.0, 1e300, math.Inf(-1), math.NaN(), amqp.Decimal{Scale: 2, Value: 150}, amqp.Timestamp(1_700_000_000),
		amqp.Timestamp(math.MaxUint64), "", "undefined", "\xff", []byte("bytes"), []byte{0, 0xff})
}

func fieldTable(t *rapid.T, depth int) amqp.Table {
	table := amqp.Table{}
	for range rapid.IntRange(0, 2).Draw(t, "fields") {
		table[oneOf(t, "key", "k", "max-length", "", "\xff", "\xfe", "amqp_encoded")] = fieldValue(t, depth)
	}
	return table
}

// operator sends a request through the control socket. It may be refused: any sequence of requests must export correctly.
func (f *fixture) operator(method string, body any, path ...string) {
	for i := range path {
		path[i] = url.PathEscape(path[i])
	}
	text, err := json.Marshal(body)
	if err != nil {
		f.Fatal(err)
	}
	f.ask(method, "/api/"+strings.Join(path, "/"), string(text))
}

type fields = map[string]any

// changeAccess makes a random change to the users, the global parameters or the settings of a virtual host.
func (f *fixture) changeAccess(t *rapid.T, vhost string) {
	pattern := func() string { return oneOf(t, "pattern", "", ".*", `^((?!dlq).)*$`, `^{username}\.<é>`) }
	switch user := oneOf(t, "user", "ann", " b:/ø "); rapid.IntRange(0, 6).Draw(t, "change") {
	case 0:
		secret := oneOf(t, "secret", fields{"password": "☂"}, fields{"password_hash": ""}, fields{"password_hash": "2i+bMdqAGYVvnQWh8AfbPgyMjVQ="})
		secret["tags"] = oneOf(t, "tags", []string{}, []string{"monitoring", "a,b", " c "})
		f.operator("PUT", secret, "users", user)
	case 1:
		f.operator("PUT", fields{"configure": pattern(), "write": pattern(), "read": pattern()}, "permissions", vhost, user)
	case 2:
		f.operator("PUT", fields{"exchange": oddName(t), "write": pattern(), "read": pattern()}, "topic-permissions", vhost, user)
	case 3:
		f.operator("PUT", fields{"value": oneOf(t, "limit", -1, 0, 9)}, "user-limits", user, string(oneOf(t, "of", access.UserLimits...)))
	case 4:
		f.operator("PUT", fields{"value": oneOf(t, "limit", -1, 1<<40)}, "vhost-limits", vhost, string(oneOf(t, "of", access.VHostLimits...)))
	case 5:
		value := oneOf(t, "value", `null`, `"<é>"`, `{"a":[1.0,12345678901234567890]}`, strings.Repeat("[", 70)+strings.Repeat("]", 70))
		f.operator("PUT", fields{"value": json.RawMessage(value)}, "global-parameters", oneOf(t, "parameter", "cluster_name", "internal_cluster_id", "é"))
	case 6:
		f.operator("PUT", fields{
			"default_queue_type": oneOf(t, "default", "classic", "quorum", "stream"), "description": oddName(t), "tags": oneOf(t, "tags", "", "a,b"),
			"tracing": rapid.Bool().Draw(t, "tracing"), "protected_from_deletion": rapid.Bool().Draw(t, "protected"),
		}, "vhosts", vhost)
	}
}

// changeTopology makes a random declaration, as an AMQP client would. The broker may refuse it.
func (f *fixture) changeTopology(t *rapid.T, vhost string) {
	c := &topology.Caller{
		Host: f.broker.In(f.api.Monitor.Host(vhost)), Permits: access.NewUnlimited(f.broker.Control(), access.Subject{VHost: vhost}),
	}
	often := func(label string) bool { return rapid.IntRange(0, 3).Draw(t, label) < 3 }
	arguments := fieldTable(t, 0)
	with := func(more ...amqp.Table) amqp.Table {
		maps.Copy(arguments, oneOf(t, "arguments", more...))
		return arguments
	}
	queue := func() string { return oneOf(t, "queue", oddName(t), "mqtt-subscription-a/bqos1") }
	switch rapid.IntRange(0, 6).Draw(t, "declaration") {
	case 0, 1:
		_, _ = c.DeclareQueue(topology.QueueDeclaration{
			Name: oneOf(t, "or generated", queue(), ""), Durable: often("durable"), AutoDelete: !often("stays"),
			Arguments: with(nil, amqp.Table{"x-max-priority": int8(5)}, amqp.Table{"x-queue-type": "classic", "x-message-ttl": uint16(9)},
				amqp.Table{"x-queue-type": "quorum", "x-delivery-limit": int32(3)}, amqp.Table{"x-queue-type": "stream", "x-max-age": "1D"},
				amqp.Table{"x-dead-letter-exchange": oddName(t)}, amqp.Table{"x-name-prefix": "p."}),
		})
	case 2:
		_ = c.DeclareExchange(topology.ExchangeDeclaration{
			Name: oddName(t), Type: oneOf(t, "type", "topic", "headers", "x-consistent-hash", "x-delayed-message", "x-recent-history"),
			Durable: often("durable"), AutoDelete: !often("stays"), Internal: !often("public"),
			Arguments: with(amqp.Table{"x-delayed-type": "direct"}, amqp.Table{"alternate-exchange": oddName(t)}),
		})
	case 3, 4:
		source := oneOf(t, "source", "amq.topic", "amq.headers", "amq.rabbitmq.trace", oddName(t))
		inventory := c.Host.Inventory()
		for name := range inventory.Queues() {
			_ = c.BindQueue(source, name, oneOf(t, "key", "", "1", "a.#", oddName(t)), with(nil, amqp.Table{"x-match": "any"}))
			break
		}
	case 5:
		_ = c.BindExchange(oneOf(t, "source", "amq.match", oddName(t)), oneOf(t, "destination", "amq.fanout", oddName(t)), "1", arguments)
	case 6:
		definition := oneOf(t, "definition", fields{"max-length": 5, "message-ttl": 0}, fields{"alternate-exchange": "é"}, fields{"ha-mode": "all"})
		f.operator("PUT", fields{
			"pattern": oneOf(t, "pattern", "", "^a"), "priority": rapid.IntRange(-1, 1).Draw(t, "priority"), "definition": definition,
			"apply-to": oneOf(t, "to", "all", "quorum_queues", "exchanges"),
		}, oneOf(t, "kind", "policies", "operator-policies"), vhost, oddName(t))
	}
}

// describeHost lists a virtual host's settings and contents. It reads the broker's state, so it sees what an export leaves out.
func (f *fixture) describeHost(vhost string) (lines []string) {
	add := func(values ...any) { lines = append(lines, fmt.Sprintf("%#v", values)) }
	v, _ := f.broker.Access().VHost(vhost)
	add(v.Description, strings.Join(v.Tags, "|"), v.DefaultQueueType, v.Tracing, v.Protected, fmt.Sprint(f.broker.Access().VHostLimits(vhost)))
	typed := func(t map[string]any) string { return string(amqp.Table(amqp.Table(t).Normal()).Raw()) }
	i := f.api.Monitor.Host(vhost).Inventory()
	for _, p := range append(i.Policies.List(false), i.Policies.List(true)...) {
		add(p.Name, p.Operator, p.Pattern, p.ApplyTo, p.Priority, typed(p.Definition))
	}
	for x := range i.Exchanges() {
		add(x.Name, x.Type, x.Durable, x.AutoDelete, x.Internal, typed(x.Arguments))
	}
	for name, q := range i.Queues() {
		add(name, q.Type(), q.Durable, q.AutoDelete, q.ServerNamed, typed(q.Arguments))
	}
	for b := range i.Bindings() {
		add(b.Source, b.Destination, b.DestinationKind, b.Key, typed(b.Arguments))
	}
	slices.Sort(lines)
	return lines
}

// describe lists everything that is defined in the broker.
func (f *fixture) describe() (lines []string) {
	s := f.broker.Access()
	for u := range s.Users() {
		lines = append(lines, fmt.Sprintf("%q %q %q %v", u.Name, u.PasswordHash, u.Tags, s.UserLimits(u.Name)))
	}
	lines = append(lines, fmt.Sprintf("%q %q %q", slices.Collect(s.Permissions()), slices.Collect(s.TopicPermissions()), s.ClusterName()))
	for p := range s.Parameters() {
		if p.Name != access.ClusterName {
			lines = append(lines, p.Name+"="+p.Value)
		}
	}
	for v := range s.VHosts() {
		lines = append(append(lines, v.Name), f.describeHost(v.Name)...)
	}
	return lines
}

// clear deletes all users, virtual hosts and global parameters.
func (f *fixture) clear() {
	var changes []access.Change
	for c := range f.broker.Access().Changes() {
		switch c := c.(type) {
		case access.PutVHost:
			changes = append(changes, access.DeleteVHost{Name: c.VHost.Name})
		case access.PutUser:
			changes = append(changes, access.DeleteUser{Name: c.User.Name})
		case access.SetParameter:
			changes = append(changes, access.ClearParameter{Name: c.Parameter.Name})
		}
	}
	if err := f.broker.ChangeAccess(changes...); err != nil {
		f.Fatal(err)
	}
}

func TestImportingAnExportGivesTheSameBroker(t *testing.T) { // DEF-01, DEF-03
	from, to := newFixture(t), newFixture(t)
	from.handler, to.handler = from.api.Operator(), to.api.Operator()
	rapid.Check(t, func(t *rapid.T) {
		from.clear()
		vhosts := []string{"one", "é /%"}
		for _, vhost := range vhosts {
			from.operator("PUT", fields{"default_queue_type": "classic"}, "vhosts", vhost)
		}
		for range rapid.IntRange(1, 60).Draw(t, "steps") {
			oneOf(t, "step", from.changeTopology, from.changeTopology, from.changeAccess)(t, oneOf(t, "vhost", vhosts...))
		}
		same := func(what, export string, want, got []string) {
			if !slices.Equal(got, want) {
				t.Fatalf("%s differs:\n%s\nwant\n%s\nexport: %s", what, strings.Join(got, "\n"), strings.Join(want, "\n"), export)
			}
		}
		load := func(path, export string) {
			if w := to.ask("POST", path, export); w.Code != http.StatusNoContent {
				t.Fatalf("import: %d %s\nexport: %s", w.Code, w.Body, export)
			}
		}
		start := func(export string) { // as --definitions with --definitions-strict does
			to.clear()
			d, err := definitions.Parse("export", []byte(export))
			if err == nil {
				if d.Strict, err = true, d.Skipped.Err(); err == nil {
					err = to.broker.ApplyDefinitions(d, nil)
				}
			}
			if err != nil {
				t.Fatalf("%v\nexport: %s", err, export)
			}
		}

		whole := from.ask("GET", "/api/definitions", "").Body.String()
		start(whole)
		same("the broker", whole, from.describe(), to.describe())
		load("/api/definitions", whole)
		same("the broker after a second import", whole, from.describe(), to.describe())
		same("the second export", whole, []string{whole}, []string{to.ask("GET", "/api/definitions", "").Body.String()})

		single := from.ask("GET", "/api/definitions/one", "").Body.String()
		start(single)
		same("the virtual host", single, from.describeHost("one"), to.describeHost("one"))
		to.operator("PUT", fields{}, "vhosts", "copy")
		load("/api/definitions/copy", single)
		same("the copy of the virtual host", single, from.describeHost("one"), to.describeHost("copy"))
	})
}

func TestImportedQueuesKeepTheirTypeWhateverTheDefault(t *testing.T) {
	f := newFixture(t)
	f.want(201, "PUT", "/api/queues/%2F/q", `{"durable": true, "arguments": {"x-max-priority": 5}}`)
	export := f.want(200, "GET", "/api/definitions/%2F", "")
	if !strings.Contains(export, `"x-queue-type":"classic"`) {
		t.Errorf("RabbitMQ would not see the type in %s", export)
	}
	f.want(201, "PUT", "/api/vhosts/new", `{"default_queue_type": "quorum"}`)
	f.want(204, "POST", "/api/definitions/new", export)
	f.want(204, "POST", "/api/definitions/new", `{"queues": [{"name": "older export", "type": "classic"}, {"name": "untyped"}]}`)
	for name, want := range map[string]string{"q": "classic", "older%20export": "classic", "untyped": "quorum"} {
		if got := get[fields](f, "/api/queues/new/"+name)["type"]; got != want {
			t.Errorf("queue %s is of type %v, want %s", name, got, want)
		}
	}
}

func TestEditsToAnExportWinOverItsEncodedValues(t *testing.T) {
	exported, _ := json.Marshal(definitions.Export(fields{"name": "q", "arguments": amqp.Table{"at": amqp.Timestamp(5)}}))
	for number, want := range map[string]any{"5": amqp.Timestamp(5), "5.0": amqp.Timestamp(5), "6": int64(6)} {
		queue := strings.Replace(string(exported), `"at":5`, `"at":`+number, 1)
		d, err := definitions.ParseInto("/", "edited", []byte(`{"queues": [`+queue+`]}`))
		if err != nil || d.Queues[0].Arguments["at"] != want {
			t.Errorf("%s: got %+v, %v; want %#v", queue, d, err, want)
		}
	}
}
