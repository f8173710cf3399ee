package access_test

import (
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/message/routingkey"
	"github.com/millrace-mq/millrace/server/internal/access"
)

func TestVariablesAreLiteralTextWithinOneLevel(t *testing.T) {
	const (
		users   = `^users\.{username}(\..*)?$`
		devices = `^devices\.{client_id}(\..*)?$`
	)
	// With a client, yes and no are MQTT topics and filters. Without one they are AMQP keys.
	for _, test := range []struct{ expression, user, vhost, client, yes, no string }{
		{users, "ann", "/", "c", "users/ann users/ann/# users/ann/v1.5 users/ann/smith", "users/ann.smith/# users/ann.smith users.ann/x users/+"},
		{users, "ann.smith", "/", "c", "users/ann.smith/#", "users/ann/smith/# users/ann.smith.jr/# users/annXsmith"},
		{users, "a/b", "/", "c", "", "users/a/b users/a.b"},
		{users, "{client_id}", "/", "c", "users/{client_id}", "users/c"},
		{devices, "ann", "/", "#", "", "devices/# devices/d7"},
		{devices, "ann", "/", "+", "", "devices/+ devices/d7"},
		{devices, "ann", "/", "*", "devices/*/#", "devices/+/# devices/d7"},
		{devices, "ann", "/", "d7.#", "", "devices/d7/# devices/d7"},
		{devices, "ann", "/", "*.key", "devices/*.key", "devices/+/key devices/*/key"},
		{devices, "ann", "/", ".", "devices/./x", "devices///x"},
		{devices, "ann", "/", ".*|", "devices/.*|", "devices/d7 other"},
		{devices, "ann", "/", "{username}", "devices/{username}", "devices/ann"},
		{`^{client_id}$`, "ann", "/", "a.b", "a.b", "a/b"},
		{`^d\.{client_id}?$`, "ann", "/", "d77", "d/d77 d/", "d/d7"},
		{`^\Qd.{client_id}\E$`, "ann", "/", "d7", "d/d7", "d.d7 d/d8"},
		{`^(public\..*|d\.{client_id})$`, "ann", "/", "#", "public/# public/x", "d/#"},
		{`^(d\.[^.#]*|d\.{client_id})$`, "ann", "/", "#", "d/+", "d/#"},
		{`^v1\.5\.{client_id}$`, "ann", "/", "d7", "v1.5/d7", "v1.5.d7"},
		{`^(?!secret\.).*|^{client_id}$`, "ann", "/", "secret", "open", "secret.x secret/x"},
		{`^d/{client_id}/`, "ann", "/", "*", "d/*/#", "d/+/#"},
		{`^d/{client_id}/`, "ann", "/", "+", "", "d/+/#"},
		{`^{vhost}\.`, "ann", "a.b", "c", "a.b/x", "a/b/x"},

		{users, "ann", "/", "", "users.ann.# users.ann.smith", "users.ann\x1fsmith.# users.*"},
		{users, "ann.smith", "/", "", "users.ann\x1fsmith.#", "users.ann.smith users.ann.smith.#"},
		{users, "a/b", "/", "", "", "users.a/b users.a.b"},
		{`^users[.]{username}[.]`, "ann.smith", "/", "", "", "users.ann.smith.x"},
		{`^users/{username}/`, "ann.smith", "/", "", "", "users/ann.smith/x"},
		{`^users/{username}/`, "ann", "/", "", "users/ann/x", "users/bob/x"},
		{`^{username}-`, "ann@example.com", "/", "", "ann@example.com-1", "ann@exampleXcom-1"},
		{`^{vhost}\.`, "ann", "/", "", "/.x", "x"},
		{devices, "ann", "/", "", "", "devices.{client_id} devices. devices..x"},
	} {
		control := build(t, vhost(test.vhost), user(test.user), permitTopic(test.user, test.vhost, "x", test.expression, test.expression))
		cache := access.NewCache(control, access.Subject{User: test.user, VHost: test.vhost, ClientID: test.client})
		for keys, want := range map[string]bool{test.yes: true, test.no: false} {
			for key := range strings.FieldsSeq(keys) {
				operations := []access.Operation{access.Read, access.Write}
				if test.client != "" {
					if strings.ContainsAny(key, "+#") {
						operations = operations[:1]
					}
					key = routingkey.OfFilter(key)
				}
				for _, o := range operations {
					if err := cache.CheckTopic(o, "x", key); (err == nil) != want {
						t.Errorf("%s, user %q, client %q: %s %q is %v, want %v", test.expression, test.user, test.client, o, key, err == nil, want)
					}
				}
			}
		}
	}
}

func TestANameIsNoWildcardOfABindingKey(t *testing.T) {
	for _, expression := range []string{`^users\.{username}(\.|$)`, `{username}$`} {
		for _, name := range []string{"#", "*", "a.#", "*.a"} {
			control := build(t, vhost("/"), user(name), permitTopic(name, "/", "x", expression, expression))
			who := access.Subject{User: name, VHost: "/"}
			if control.State().CheckTopic(who, access.Read, "x", "users."+name) == nil {
				t.Errorf("%s: user %s may bind with its name", expression, name)
			}
			if err := control.State().CheckTopic(who, access.Write, "x", "users."+name); err != nil && len(name) == 1 {
				t.Errorf("%s: a routing key has no wildcards: %v", expression, err)
			}
		}
	}
}

func TestAClientIdentifierCannotInflateAnExpression(t *testing.T) {
	expression := "^(" + strings.Repeat(`a\.{client_id}|`, 100) + "b)$"
	control := build(t, vhost("/"), user("ann"), permitTopic("ann", "/", "x", expression, "^b$"))
	short := access.NewCache(control, access.Subject{User: "ann", VHost: "/", ClientID: strings.Repeat("c", 36)})
	long := access.NewCache(control, access.Subject{User: "ann", VHost: "/", ClientID: strings.Repeat("c", 200)})
	if err := short.CheckTopic(access.Write, "x", "b"); err != nil {
		t.Error(err)
	}
	if err := long.CheckTopic(access.Write, "x", "b"); err == nil || !strings.Contains(err.Error(), "adds more than 8192 bytes") {
		t.Errorf("got %v, want the limit", err)
	}
	if err := long.CheckTopic(access.Read, "x", "b"); err != nil {
		t.Error(err)
	}
}

func TestClientMemoryCoversWhatAConnectionCompiles(t *testing.T) {
	many := `^(none`
	for i := range 30 {
		many += fmt.Sprintf(`|line%d\.{client_id}(\..*)?`, i)
	}
	heap := func() int {
		var stats runtime.MemStats
		runtime.GC()
		runtime.GC() // empties the pools
		runtime.ReadMemStats(&stats)
		return int(stats.HeapAlloc)
	}
	for _, expression := range []string{`^d\.{client_id}(\..*)?$`, many + ")$"} {
		control := build(t, vhost("/"), user("ann"), permitTopic("ann", "/", "x", expression, ""))
		for _, id := range []string{"d7", strings.Repeat("a.", 100)} {
			who := access.Subject{User: "ann", VHost: "/", ClientID: id}
			caches := make([]*access.Cache, 20)
			for i := range caches {
				caches[i] = access.NewCache(control, who)
			}
			before := heap()
			for _, c := range caches {
				c.RestrictsTopics("x")
			}
			used, estimate := (heap()-before)/len(caches), control.State().ClientMemory(who)
			runtime.KeepAlive(caches)
			if used > 2*estimate || estimate == 0 {
				t.Errorf("%.30s for %.10s takes %d bytes, but the estimate is %d", expression, id, used, estimate)
			}
		}
	}
}

func TestFiltersAreNotCompiledForEachClient(t *testing.T) {
	filters := "(?mosquitto)"
	for i := range 500 {
		filters += fmt.Sprintf(" pattern:devices/%%c/%d/#", i)
	}
	state := build(t, vhost("/"), user("ann"), permitTopic("ann", "/", "x", filters, filters)).State()
	who := access.Subject{User: "ann", VHost: "/", ClientID: "d.7"}
	if n := testing.AllocsPerRun(10, func() {
		if err := state.CheckTopic(who, access.Write, "x", "devices.d\x1f7.499.t"); err != nil {
			t.Error(err)
		}
	}); n != 0 {
		t.Errorf("%v allocations", n)
	}
}

func TestInvalidFiltersAreRejected(t *testing.T) {
	state := build(t, vhost("/"), user("ann")).State()
	for _, entry := range []string{"a/b", "deny:a", "topic:", "topic:#/a", "topic:a+", "topic:%u", "pattern:+%c", "topic:100%"} {
		if err := valid(state, permitTopic("ann", "/", "x", "(?mosquitto) "+entry, "")); err == nil || !strings.Contains(err.Error(), entry) {
			t.Errorf("%s: %v", entry, err)
		}
	}
}

// A released version may have stored such a permission, and its log must still replay.
func TestAnExpressionThatIsOnlyValidWithAPlainNameAllowsNothing(t *testing.T) {
	control := build(t, vhost("/"), user("dora"), permitTopic("dora", "/", "x", `\{username}`, ""))
	if control.State().CheckTopic(access.Subject{User: "dora", VHost: "/"}, access.Write, "x", "1ora") == nil {
		t.Error(`the name was read as \d`)
	}
}
