package admin_test

import (
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
)

type object = map[string]any

// Each name goes into a path and comes back as it was.
func TestNamesOfAnyCharacters(t *testing.T) { // API-04, API-06, API-07
	f := newFixture(t)
	for _, name := range []string{"a/b", "%2F", "..", ".", "a b", "a+b", "ж", "a?b#c", strings.Repeat("😀", 63), "\u202eabc", "a%"} {
		at := "/api/queues/%2F/" + url.PathEscape(name)
		f.want(201, "PUT", at, `{"durable":true}`)
		f.want(204, "PUT", at, `{"durable":true}`)
		if q := get[object](f, at); q["name"] != name {
			t.Errorf("%q came back as %q", name, q["name"])
		}
		f.want(204, "DELETE", at, "")
		f.want(404, "GET", at, "")
	}
	f.want(201, "PUT", "/api/queues/%2F/two%0Alines", "") // clients lose the line break too
	f.want(200, "GET", "/api/queues/%2F/two%0Alines", "")
	f.want(200, "GET", "/api/queues/%2F/twolines", "")
	f.want(400, "PUT", "/api/queues/%2F/"+strings.Repeat("x", 256), "")
	f.want(401, "PUT", "/api/queues/%2F/amq.mine", "")
}

// What cannot be understood is refused, names the field, and changes nothing.
func TestBadInputIsNamed(t *testing.T) { // API-05, API-13
	f := newFixture(t)
	f.want(201, "PUT", "/api/queues/%2F/there", "")
	for _, row := range []struct{ method, path, body, want string }{
		{"PUT", "/api/queues/%2F/q", `nonsense`, "not_json"},
		{"PUT", "/api/queues/%2F/q", `[]`, "not_json"},
		{"PUT", "/api/queues/%2F/q", `null`, "null"},
		{"PUT", "/api/queues/%2F/q", `{} {}`, "after the object"},
		{"PUT", "/api/queues/%2F/q", "{\"arguments\":{\"x\":\"\xff\"}}", "UTF-8"},
		{"PUT", "/api/queues/%2F/q", `{"durable":"perhaps"}`, "durable"},
		{"PUT", "/api/queues/%2F/q", `{"arguments":7}`, "arguments"},
		{"PUT", "/api/queues/%2F/q", `{"arguments":{"x-max-length":99999999999999999999}}`, "x-max-length"},
		{"PUT", "/api/queues/%2F/q", `{"arguments":{"x-message-ttl":"soon"}}`, "x-message-ttl"},
		{"PUT", "/api/queues/%2F/q", `{"exclusive":true}`, "exclusive"},
		{"PUT", "/api/queues/%2F/there", `{"durable":false}`, "inequivalent arg 'durable'"},
		{"PUT", "/api/exchanges/%2F/x", `{"type":"none"}`, "unknown exchange type"},
		{"PUT", "/api/users/u", `{"password":"x"}`, "tags_not_present"},
		{"PUT", "/api/users/u", `{"password":"x","password_hash":"y","tags":""}`, "both_password"},
		{"PUT", "/api/permissions/%2F/guest", `{"configure":".*"}`, "key_missing,write"},
		{"PUT", "/api/permissions/%2F/guest", `{"configure":"(","write":"","read":""}`, "("},
		{"PUT", "/api/permissions/%2F/nobody", `{"configure":"","write":"","read":""}`, "vhost_or_user_not_found"},
		{"PUT", "/api/policies/%2F/p", `{"pattern":"("}`, "key_missing,definition"},
		{"PUT", "/api/policies/%2F/p", `{"pattern":"x","definition":{"nothing":1}}`, "not recognised policy settings"},
		{"PUT", "/api/policies/%2F/p", `{"pattern":"x","priority":"high","definition":{"max-length":1}}`, "priority"},
		{"PUT", "/api/vhost-limits/%2F/max-dogs", `{"value":1}`, "Unrecognised terms"},
		{"PUT", "/api/vhost-limits/%2F/max-queues", `{"value":"x"}`, "value"},
		{"POST", "/api/exchanges/%2F/amq.default/publish", `{}`, "key_missing,properties"},
		{"POST", "/api/exchanges/%2F/amq.default/publish", `{"properties":{"colour":1},"routing_key":"","payload":"","payload_encoding":"string"}`, "colour"},
		{"POST", "/api/exchanges/%2F/amq.default/publish", `{"properties":{},"routing_key":"","payload":"!","payload_encoding":"base64"}`, "base64"},
		{"POST", "/api/queues/%2F/there/get", `{"count":1,"ackmode":"maybe","encoding":"auto"}`, "ackmode"},
		{"POST", "/api/queues/%2F/there/get", `{"count":-1,"encoding":"auto"}`, "count"},
		{"POST", "/api/queues/%2F/there/move", `{"to_queue":"there"}`, "is the source queue"},
		{"POST", "/api/queues/%2F/there/move", `{}`, "exactly one of"},
		{"POST", "/api/definitions", `{"queues":[{"name":"q"}]}`, "vhost"},
		{"POST", "/api/definitions/%2F", `{"queues":7}`, "queues"},
		{"GET", "/api/queues?page=0", ``, "page"},
		{"GET", "/api/queues?page=1&page_size=501", ``, "page_size"},
		{"GET", "/api/queues?name=(&use_regex=true", ``, "regular expression"},
	} {
		if text := f.want(400, row.method, row.path, row.body); !strings.Contains(text, row.want) {
			t.Errorf("%s %s %s: %s does not say %q", row.method, row.path, row.body, text, row.want)
		}
	}
	f.want(413, "POST", "/api/definitions", strings.Repeat(" ", 20<<20+1))
	if all := get[[]object](f, "/api/queues"); len(all) != 1 {
		t.Errorf("queues after all that: %v", all)
	}
}

func TestBodiesOfAnyUnicode(t *testing.T) {
	f := newFixture(t)
	utf16 := "\xff\xfe"
	for _, c := range `{"durable":false}` {
		utf16 += string([]byte{byte(c), 0})
	}
	f.want(201, "PUT", "/api/queues/%2F/marked", "\ufeff"+`{"durable":"false"}`)
	f.want(201, "PUT", "/api/queues/%2F/wide", utf16)
	for _, q := range get[[]object](f, "/api/queues?columns=name,durable") {
		if q["durable"] != false {
			t.Errorf("%v", q)
		}
	}
}

func TestListsComeInPages(t *testing.T) { // API-08, API-09
	f := newFixture(t)
	for i := range 25 {
		f.want(201, "PUT", fmt.Sprintf("/api/queues/%%2F/q%02d", i), "")
	}
	for range 3 {
		f.publish("q07", "m")
	}
	type page struct {
		Items             []object
		Total             int `json:"total_count"`
		Filtered          int `json:"filtered_count"`
		Item              int `json:"item_count"`
		Page, Pages, Size int
	}
	if p := get[page](f, "/api/queues?page=3&page_size=10&columns=name"); p.Total != 25 || p.Item != 5 || len(p.Items) != 5 || len(p.Items[0]) != 1 || p.Items[0]["name"] != "q20" {
		t.Errorf("%+v", p)
	}
	if p := get[page](f, "/api/queues?page=1&name=q1"); p.Filtered != 10 || p.Total != 25 {
		t.Errorf("%+v", p)
	}
	if p := get[page](f, "/api/queues?page=1&name=^q.7$&use_regex=true"); p.Filtered != 2 {
		t.Errorf("%+v", p)
	}
	for _, by := range []string{"messages", "message_stats.publish"} {
		if all := get[[]object](f, "/api/queues?sort_reverse=true&sort="+by); len(all) != 25 || all[0]["name"] != "q07" {
			t.Errorf("by %s the first of %d is %v", by, len(all), all[0]["name"])
		}
	}
	one := get[[]object](f, "/api/queues?name=q07&columns=messages,message_stats.publish")
	if want := "[map[message_stats:map[publish:3] messages:3]]"; fmt.Sprint(one) != want {
		t.Errorf("%v, want %s", one, want)
	}
}

func (f *fixture) publish(queue, payload string) {
	f.Helper()
	body := fmt.Sprintf(`{"properties":{"delivery_mode":2,"priority":3,"headers":{"n":1}},"routing_key":%q,"payload":%q,"payload_encoding":"string"}`, queue, payload)
	if text := f.want(200, "POST", "/api/exchanges/%2F/amq.default/publish", body); !strings.Contains(text, `"routed":true`) {
		f.Errorf("publish to %s: %s", queue, text)
	}
}

func TestMessagesArePublishedAndTaken(t *testing.T) { // chapter 3.8
	f := newFixture(t)
	f.want(201, "PUT", "/api/queues/%2F/q", "")
	f.publish("q", "one")
	f.publish("q", "two")
	take := func(mode string) string {
		var got []string
		body := fmt.Sprintf(`{"count":9,"ackmode":%q,"encoding":"auto"}`, mode)
		w := f.want(200, "POST", "/api/queues/%2F/q/get", body)
		for _, part := range strings.Split(w, `"payload":"`)[1:] {
			got = append(got, part[:strings.Index(part, `"`)])
		}
		return strings.Join(got, " ")
	}
	for _, mode := range []string{"ack_requeue_true", "reject_requeue_true", "ack_requeue_false", "ack_requeue_false"} {
		want := "one two"
		if mode == "ack_requeue_false" && get[object](f, "/api/queues/%2F/q")["messages"] == 0.0 {
			want = ""
		}
		if got := take(mode); got != want {
			t.Errorf("%s: got %q, want %q", mode, got, want)
		}
	}
	if q := get[object](f, "/api/queues/%2F/q"); q["messages"] != 0.0 {
		t.Errorf("left: %v", q["messages"])
	}
	f.want(200, "GET", "/api/aliveness-test/%2F", "")
}

func TestMovedMessagesAreInOneQueue(t *testing.T) {
	f := newFixture(t)
	f.want(201, "PUT", "/api/queues/%2F/dead", "")
	f.want(201, "PUT", "/api/queues/%2F/work", `{"arguments":{"x-dead-letter-exchange":"","x-dead-letter-routing-key":"dead"}}`)
	f.want(201, "PUT", "/api/queues/%2F/other", "")
	for i := range 250 {
		f.publish("work", fmt.Sprint(i))
	}
	f.want(200, "POST", "/api/queues/%2F/work/get", `{"count":250,"ackmode":"reject_requeue_false","encoding":"auto"}`)
	f.eventually("dead letters", func() bool { return f.messages("dead") == 250 })
	f.publish("dead", "never died")
	if text := f.want(200, "POST", "/api/queues/%2F/dead/move", `{"to_origin":true}`); text != `{"left":1,"moved":250}` {
		t.Errorf("back to the origin: %s", text)
	}
	if text := f.want(200, "POST", "/api/queues/%2F/work/move", `{"to_queue":"other","count":120}`); text != `{"left":0,"moved":120}` {
		t.Errorf("to another queue: %s", text)
	}
	if text := f.want(200, "POST", "/api/queues/%2F/other/move", `{"to_exchange":"amq.fanout"}`); text != `{"left":120,"moved":0}` {
		t.Errorf("to an exchange without queues: %s", text)
	}
	for queue, want := range map[string]int{"dead": 1, "work": 130, "other": 120} {
		if got := f.messages(queue); got != want {
			t.Errorf("%s has %d messages, want %d", queue, got, want)
		}
	}
}

func (f *fixture) messages(queue string) int {
	f.Helper()
	n, _ := get[object](f, "/api/queues/%2F/"+queue)["messages"].(float64)
	return int(n)
}

func (f *fixture) eventually(what string, holds func() bool) {
	f.Helper()
	for range 10_000 {
		if holds() {
			return
		}
	}
	f.Fatalf("%s: not in time", what)
}

// An export goes into an empty broker, and that exports the same (DEF-01, DEF-02, DEF-03, DEF-07).
func TestDefinitionsComeBack(t *testing.T) {
	f := newFixture(t)
	for at, body := range map[string]string{
		"/api/vhosts/shop": `{"description":"d","tags":"a,b"}`, "/api/users/ann": `{"password":"x","tags":["monitoring"]}`,
		"/api/exchanges/%2F/x":         `{"type":"topic","arguments":{"alternate-exchange":"y"}}`,
		"/api/queues/%2F/q":            `{"arguments":{"x-max-length":5,"x-queue-type":"quorum"}}`,
		"/api/policies/%2F/p":          `{"pattern":"^q","definition":{"message-ttl":1000},"priority":3,"apply-to":"queues"}`,
		"/api/operator-policies/%2F/o": `{"pattern":"^q","definition":{"max-length":9}}`,
	} {
		f.want(201, "PUT", at, body)
	}
	f.want(204, "PUT", "/api/vhost-limits/shop/max-queues", `{"value":7}`)
	f.want(204, "PUT", "/api/user-limits/ann/max-channels", `{"value":8}`)
	f.want(201, "PUT", "/api/permissions/shop/ann", `{"configure":"a","write":"b","read":"c"}`)
	f.want(201, "PUT", "/api/topic-permissions/%2F/guest", `{"exchange":"x","write":"b","read":".*"}`)
	f.want(201, "POST", "/api/bindings/%2F/e/x/q/q", `{"routing_key":"a.#","arguments":{"n":1}}`)
	exported := get[object](f, "/api/definitions")
	text := f.want(200, "GET", "/api/definitions", "")
	other := newFixture(t)
	other.want(204, "POST", "/api/definitions", text)
	again := get[object](other, "/api/definitions")
	for _, list := range slices.Sorted(maps.Keys(exported)) {
		if got, want := fmt.Sprint(again[list]), fmt.Sprint(exported[list]); got != want {
			t.Errorf("%s\nin  %s\nout %s", list, want, got)
		}
	}
	form := "--x\r\nContent-Disposition: form-data; name=\"file\"; filename=\"d.json\"\r\n\r\n{\"vhosts\":[{\"name\":\"uploaded\"}]}\r\n--x--\r\n"
	other.headers = map[string]string{"Content-Type": "multipart/form-data; boundary=x"} // DEF-05
	other.want(204, "POST", "/api/definitions", form)
	other.want(200, "GET", "/api/vhosts/uploaded", "")
	other.headers = nil
	inside := f.want(200, "GET", "/api/definitions/%2F", "")
	other.want(204, "POST", "/api/definitions/shop", inside)
	other.want(200, "GET", "/api/queues/shop/q", "")
}

func TestBindingsAreNamedByTheirKey(t *testing.T) { // chapter 3.7
	f := newFixture(t)
	f.want(201, "PUT", "/api/queues/%2F/q", "")
	for _, body := range []string{`{}`, `{"routing_key":"a/b c"}`, `{"routing_key":"k","arguments":{"x":1}}`, `{"routing_key":"k","arguments":{"x":2}}`, `{"routing_key":"k"}`} {
		w := f.ask("POST", "/api/bindings/%2F/e/amq.topic/q/q", body)
		if w.Code != http.StatusCreated || w.Header().Get("Location") == "" {
			t.Errorf("%s: %d, at %q", body, w.Code, w.Header().Get("Location"))
		}
		f.want(200, "GET", "/api/bindings/%2F/e/amq.topic/q/"+w.Header().Get("Location"), "")
	}
	between := "/api/bindings/%2F/e/amq.topic/q/q"
	all := get[[]object](f, between)
	if len(all) != 5 {
		t.Errorf("%d bindings", len(all))
	}
	for _, b := range all {
		f.want(204, "DELETE", between+"/"+url.PathEscape(b["properties_key"].(string)), "")
	}
	if left := get[[]object](f, between); len(left) != 0 {
		t.Errorf("left: %v", left)
	}
}

func TestHealth(t *testing.T) { // chapter 8
	f := newFixture(t)
	for at, status := range map[string]int{
		"alarms": 200, "local-alarms": 200, "virtual-hosts": 200, "port-listener/5672": 200, "port-listener/1": 503, "port-listener/x": 400,
		"protocol-listener/amqp091": 200, "protocol-listener/mqtt": 503, "certificate-expiration/1/months": 200, "certificate-expiration/1/moons": 400,
		"node-is-quorum-critical": 200, "ready-to-serve-clients": 200, "below-node-connection-limit": 200,
	} {
		f.want(status, "GET", "/api/health/checks/"+at, "")
	}
	done := f.broker.Alarms().Full()
	if text := f.want(503, "GET", "/api/health/checks/alarms", ""); !strings.Contains(text, `"resource":"disk"`) {
		t.Error(text)
	}
	done()
}

func TestPausedQueuesStayPaused(t *testing.T) {
	f := newFixture(t)
	f.want(201, "PUT", "/api/queues/%2F/q", "")
	for _, verb := range []string{"pause", "resume"} {
		f.want(204, "POST", "/api/queues/%2F/q/"+verb, "")
		want := map[string]string{"pause": "paused", "resume": "running"}[verb]
		if got := get[object](f, "/api/queues/%2F/q")["state"]; got != want {
			t.Errorf("after %s: %v", verb, got)
		}
	}
}
