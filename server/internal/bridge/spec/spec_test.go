package spec_test

import (
	"encoding/json"
	"fmt"
	"net/url"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/server/internal/bridge/spec"
)

const secret = "s3cr3t"

func want(t *testing.T, what string, got, want any) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%s: got %+v, want %+v", what, got, want)
	}
}

func uri(t *testing.T, text string) spec.URI {
	t.Helper()
	u, err := spec.ParseURI(text, "default", "amqp")
	if err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	return u
}

func TestURIsAreReadAsRabbitMQReadsThem(t *testing.T) {
	for text, fields := range map[string]string{
		"amqp://":                           " 0 default : amqp://",
		"amqp:///shop":                      " 0 shop : amqp:///shop",
		"amqp://ann@/a%2Fb":                 " 0 a/b : amqp:///a%2Fb",
		"amqp://ann:pw@/shop":               " 0 shop ann:pw amqp:///shop",
		"amqp://host":                       "host 5672 default guest:guest amqp://host",
		"AMQPS://host/":                     "host 5671 default guest:guest amqps://host/",
		"amqp://a%40b:p%2F:@#+@h_1:1/%2f":   "h_1 1 / a@b:p/:@#+ amqp://h_1:1/%2f",
		"amqp://ann:@[::1]:5673?heartbeat=": "",
		"amqp://ann:@[::1]:5673?depth=2":    "::1 5673 default ann: amqp://[::1]:5673",
	} {
		got := ""
		if u, err := spec.ParseURI(text, "default", "amqp"); err == nil {
			got = fmt.Sprintf("%s %d %s %s:%s %s", u.Host, u.Port, u.VHost, u.User, u.Password, u)
		}
		want(t, text, got, fields)
	}
}

func TestOptionsOfAURI(t *testing.T) {
	u := uri(t, "amqps://h?heartbeat=3&connection_timeout=250&frame_max=8192&auth_mechanism=external&auth_mechanism=plain&hostname=vhost:a"+
		"&cacertfile=/a%20b&certfile=/c&keyfile=/k&password=p&verify=verify_none&server_name_indication=other&fail_if_no_peer_cert=true")
	want(t, "numbers", []any{u.Heartbeat, u.ConnectionTimeout}, []any{3 * time.Second, 250 * time.Millisecond})
	want(t, "login", append(u.Mechanisms, u.VHost, u.Hostname), []string{spec.External, spec.Plain, "a", ""})
	want(t, "hostname", uri(t, "amqp://h?hostname=other").Hostname, "other")
	want(t, "TLS", *u.TLS, spec.TLS{CAFile: "/a b", CertFile: "/c", KeyFile: "/k", KeyPassword: "p", Insecure: true, ServerName: "other"})
	want(t, "files", []bool{u.NamesFiles(), uri(t, "amqps://h").NamesFiles(), uri(t, "amqp://h?certfile=/c").NamesFiles()}, []bool{true, false, false})
	want(t, "verified by default", *uri(t, "amqps://h").TLS, spec.TLS{ServerName: "h"})
	want(t, "anonymous", uri(t, "amqp://h?sasl=anon").Mechanisms, []string{spec.Anonymous})
}

func TestAURIPrintsWithoutItsPasswords(t *testing.T) {
	u := uri(t, "amqps://ann:"+secret+"@h/v?password="+secret)
	holder := spec.Upstream{URIs: []spec.URI{u}}
	asJSON, err := json.Marshal(holder)
	if text := fmt.Sprintf("%v %+v %#v %q %s", u, holder, holder, u, asJSON); err != nil || strings.Contains(text, secret) {
		t.Error(text, err)
	}
}

func TestAShovelHasRabbitMQsDefaultsAndOlderNames(t *testing.T) {
	s, err := spec.ParseShovel(`{"src-uri": "amqp://", "src-queue": "q", "dest-uri": ["amqp://a", "amqp://b/v"], "src-queue-args": []}`)
	want(t, "error", err, nil)
	want(t, "defaults", []any{s.AckMode, s.ReconnectDelay, s.Source.Prefetch, s.Source.Protocol, s.Source.DeleteAfter, s.Source.URIs[0].VHost},
		[]any{spec.OnConfirm, 5 * time.Second, 1000, spec.AMQP091, spec.DeleteAfter{}, "/"})
	want(t, "destination", fmt.Sprint(s.Destination.URIs, s.Destination.HasExchange, s.Destination.HasKey), "[amqp://a amqp://b/v] false false")

	s, err = spec.ParseShovel(`{"src-uri": "amqp://", "src-exchange": "x", "dest-uri": "amqp://", "dest-exchange": "", "prefetch-count": 0,
		"delete-after": 7.0, "publish-properties": {"delivery_mode": 2, "type": "t"}, "add-forward-headers": true, "add-timestamp-header": true,
		"src-consumer-args": {"x-priority": 1, "more": [1.5, {"a": null}]}, "internal": false}`)
	want(t, "error", err, nil)
	want(t, "source", []any{s.Source.Prefetch, s.Source.DeleteAfter, s.Source.ConsumerArgs},
		[]any{spec.MaxPrefetch, spec.DeleteAfter{Counted: true, Count: 7}, amqp.Table{"x-priority": int64(1), "more": []any{1.5, amqp.Table{"a": nil}}}})
	d := s.Destination
	want(t, "destination", []any{d.HasExchange, d.AddForwardHeaders, d.AddTimestampHeader, d.PublishProperties},
		[]any{true, true, true, amqp.Table{"delivery_mode": int64(2), "type": "t"}})

	s, err = spec.ParseShovel(`{"src-protocol": "local", "src-uri": "amqp://elsewhere/v", "src-queue": "q", "src-delete-after": "queue-length",
		"dest-protocol": "amqp10", "dest-uri": "amqp://h", "dest-address": "/queues/q", "dest-properties": {"subject": "s"},
		"dest-application-properties": {"a": "b"}, "dest-message-annotations": {"x-c": "d"}}`)
	want(t, "error", err, nil)
	want(t, "local source", fmt.Sprint(s.Source.URIs, s.Source.URIs[0].IsLocal(), s.Source.DeleteAfter.QueueLength), "[amqp:///v] true true")
	d = s.Destination
	want(t, "AMQP 1.0", []amqp.Table{d.Properties, d.ApplicationProperties, d.MessageAnnotations}, []amqp.Table{{"subject": "s"}, {"a": "b"}, {"x-c": "d"}})
}

func TestAMemberOfASetOverridesItsUpstream(t *testing.T) {
	u, err := spec.ParseUpstream("shop", `{"uri": "amqp://h", "exchange": "x", "max-hops": 2, "resource-cleanup-mode": "never", "trust-user-id": true}`)
	want(t, "error", err, nil)
	want(t, "virtual host", u.URIs[0].VHost, "shop")
	wanted := spec.Upstream{
		URIs: u.URIs, Exchange: "x", MaxHops: 2, KeepResources: true, TrustUserID: true,
		Prefetch: 1000, ReconnectDelay: 5 * time.Second, AckMode: spec.OnConfirm, MessageTTL: -1,
	}
	want(t, "upstream", u, wanted)
	set, err := spec.ParseUpstreamSet(`[{"upstream": "a"}, {"upstream": "b", "exchange": "y", "message-ttl": 0, "trust-user-id": false}]`)
	want(t, "error", err, nil)
	want(t, "plain member", set[0].Apply(u), wanted)
	wanted.Exchange, wanted.MessageTTL, wanted.TrustUserID = "y", 0, false
	want(t, "overriding member", set[1].Apply(u), wanted)
}

const ends = `"src-uri": "amqp://", "dest-uri": "amqp://"`

// refusals lists a component, a value in which $ is a password, and a part of the cause.
var refusals = [][3]string{
	{"shovel", `[]`, "must be an object"},
	{"shovel", `{"src-uri": "amqp://a:$@h"`, "not JSON"},
	{"shovel", `{"dest-uri": "amqp://", "src-queue": "q"}`, "src-uri is required"},
	{"shovel", `{` + ends + `}`, "src-queue or src-exchange is required"},
	{"shovel", `{` + ends + `, "src-qeue": "q"}`, `unknown key "src-qeue"; did you mean "src-queue"?`},
	{"shovel", `{` + ends + `, "amqp://a:$@h": 1}`, "a key is unknown"},
	{"shovel", `{` + ends + `, "src-queue": "q", "src-exchange": "x"}`, "cannot both be given"},
	{"shovel", `{` + ends + `, "src-queue": "q", "dest-queue": "q"}`, "the same queue"},
	{"shovel", `{` + ends + `, "src-exchange": "x", "dest-exchange": "x"}`, "the same exchange"},
	{"shovel", `{` + ends + `, "src-queue": "q", "dest-exchange": "", "dest-exchange-key": "q"}`, "the same queue"},
	{"shovel", `{` + ends + `, "src-queue": "q", "dest-protocol": "amqp10", "dest-address": "/queues/q"}`, "the same queue"},
	{"shovel", `{"src-uri": "amqp://a:$@H", "dest-uri": ["amqp://", "amqp://h:5672/%2F"], "src-queue": "q", "dest-queue": "q"}`, "the same queue"},
	{"shovel", `{` + ends + `, "src-queue": "q", "ack-mode": "no-ack", "src-delete-after": 1}`, "no-ack"},
	{"shovel", `{` + ends + `, "src-queue": "q", "ack-mode": "amqp://a:$@h"}`, "ack-mode must be one of"},
	{"shovel", `{` + ends + `, "src-queue": "q", "src-prefetch-count": -1}`, "whole number"},
	{"shovel", `{` + ends + `, "src-queue": "q", "src-delete-after": "soon"}`, `"queue-length"`},
	{"shovel", `{` + ends + `, "src-queue": "q", "dest-address": "a"}`, "needs dest-protocol amqp10"},
	{"shovel", `{` + ends + `, "src-queue": "q", "dest-publish-properties": {"colour": "red"}}`, `dest-publish-properties: unknown key "colour"`},
	{"shovel", `{` + ends + `, "src-queue": "` + strings.Repeat("q", 256) + `"}`, "longer than 255"},
	{"shovel", `{` + ends + `, "src-protocol": "amqp10", "src-queue": "q"}`, "use src-address"},
	{"federation-upstream", `{"uri": []}`, "1 to 32 URIs"},
	{"federation-upstream", `{"uri": ["amqp://h", "http://a:$@h"]}`, "uri[1] is not a valid URI: it must begin with amqp://"},
	{"federation-upstream", `{"uri": "amqp://a:$"}`, "the port"},
	{"federation-upstream", `{"uri": "amqp://a:1/$@h"}`, "%2F"},
	{"federation-upstream", `{"uri": "amqp://a:1?$@h"}`, "%3F"},
	{"federation-upstream", `{"uri": "amqp://a:b@c/$@h"}`, "%2F"},
	{"federation-upstream", `{"uri": "amqp://a:b@c?hostname=$@h"}`, "%3F"},
	{"federation-upstream", `{"uri": "amqp://a:$%@h"}`, "%25"},
	{"federation-upstream", `{"uri": "amqp://a:$ @h"}`, "spaces"},
	{"federation-upstream", `{"uri": "amqp://a:$@:1"}`, "needs a host"},
	{"federation-upstream", `{"uri": "amqps://h?password=a&$"}`, "unknown option"},
	{"federation-upstream", `{"uri": "amqps://h?verify=$"}`, "verify_peer"},
	{"federation-upstream", `{"uri": "amqp://a:****@h"}`, "write the password"},
	{"federation-upstream", `{"uri": "amqp://h", "max-hops": 0}`, "max-hops"},
	{"federation-upstream-set", `{"upstream": "a"}`, "a list"},
	{"federation-upstream-set", `[{"upstream": "a"}, {}]`, "entry 2: upstream is required"},
	{"federation-upstream-set", `[{"upstream": "a", "uri": "amqp://a:$@h"}]`, `unknown key "uri"`},
}

func TestARefusalGivesTheCauseAndNoPassword(t *testing.T) {
	for _, r := range refusals {
		_, err := spec.Check(r[0], "/", "name", strings.ReplaceAll(r[1], "$", secret))
		if err == nil || !strings.Contains(err.Error(), r[2]) || strings.Contains(err.Error(), secret) {
			t.Errorf("%s: got %v, want %q", r[1], err, r[2])
		}
	}
	if _, err := spec.Check(spec.UpstreamSetComponent, "/", spec.AllUpstreams, "[]"); err == nil {
		t.Error("the set of all upstreams was replaced")
	}
}

func TestRedactHidesOnlyPasswords(t *testing.T) {
	want(t, "redacted", spec.Redact(`{"src-uri": ["amqp://a:b@c@h/v", "amqp://a@h"], "dest-uri": "amqps://h?password=p&heartbeat=1", "uri": "a:b", "n": 1.0}`),
		`{"dest-uri":"amqps://h?password=****&heartbeat=1","n":1.0,"src-uri":["amqp://a:****@h/v","amqp://a@h"],"uri":"****"}`)
}

func FuzzCheck(f *testing.F) {
	for _, r := range refusals {
		f.Add(r[1])
	}
	f.Fuzz(func(t *testing.T, value string) {
		for _, component := range []string{spec.ShovelComponent, spec.UpstreamComponent, spec.UpstreamSetComponent} {
			if uris, err := spec.Check(component, "/", "name", value); err == nil && len(uris) == 0 && component != spec.UpstreamSetComponent {
				t.Errorf("a %s without a URI", component)
			}
		}
		if redacted := spec.Redact(value); !json.Valid([]byte(redacted)) {
			t.Errorf("not JSON: %s", redacted)
		}
	})
}

// A password that is not escaped may make a URI malformed, but must not show.
func FuzzPasswordStaysHidden(f *testing.F) {
	for _, around := range []string{"", "/", "?", "@", "#", ":", "1/", "@h/", "@h?hostname=", "%", "&"} {
		f.Add(around, around)
	}
	f.Fuzz(func(t *testing.T, before, after string) {
		password := before + secret + after
		for _, written := range []string{password, url.UserPassword("", password).String()[1:]} {
			text := "amqp://ann:" + written + "@host/v"
			u, err := spec.ParseURI(text, "/", "amqp")
			value, _ := json.Marshal(map[string]string{"uri": text})
			if shown := fmt.Sprint(u, err, spec.Redact(string(value))); strings.Contains(shown, secret) {
				t.Errorf("%s shows as %s", text, shown)
			}
			if written != password && (err != nil || u.Password != password) {
				t.Errorf("%s has the password %q: %v", text, u.Password, err)
			}
		}
	})
}

func TestShovelTakesAConsumerNameAndADuration(t *testing.T) {
	const value = `{"src-uri": "amqp://", "src-queue": "a", "dest-uri": "amqp://", "src-consumer-name": "mover", "src-delete-after-duration": %d}`
	for seconds, duration := range map[int64]time.Duration{0: 0, 1: time.Minute, 3600: time.Hour, 1 << 40: 0} {
		s, err := spec.ParseShovel(fmt.Sprintf(value, seconds))
		want(t, "accepted", err == nil && s.Source.ConsumerName == "mover", duration > 0)
		want(t, "duration", s.Source.DeleteAfterDuration, duration)
	}
}

func TestQuotesEncloseOnlyTopicsWithSpaces(t *testing.T) {
	for line, rule := range map[string]spec.TopicRule{
		`"living room/#" out 1 "" "my home/"`: {Filter: "living room/#", To: "my home/", QoS: 1},
		`"a"`:                                 {Filter: `"a"`},
		`"a" out 0 "" "b"`:                    {Filter: `"a"`, To: `"b"`},
		"a\tout\u00a02":                       {Filter: "a", QoS: 2},
	} {
		value, _ := json.Marshal(map[string]any{"uri": "mqtt://h", "mqtt-client-id": "c", "mqtt-topics": []string{line}})
		s, err := spec.ParseShovel(string(value))
		want(t, line, []any{s.MQTT.Out, err}, []any{[]spec.TopicRule{rule}, nil})
	}
}

func TestASharedTopicNeedsAGroupAndOneDirection(t *testing.T) {
	for line, valid := range map[string]bool{
		"$share/g/a in": true, "$share/g/a out": true, `a both 0 "" $share/g/`: true,
		"$share/a in": false, "$share/+/a out": false, "$share/g/a both": false, "a both 0 $share/g/ $share/h/": false,
	} {
		value, _ := json.Marshal(map[string]any{"uri": "mqtt://h", "mqtt-client-id": "c", "mqtt-topics": []string{line}})
		_, err := spec.ParseShovel(string(value))
		want(t, line, err == nil, valid)
	}
}

func TestASharedOutgoingTopicComesInOnlyWithTheBridgeFlag(t *testing.T) {
	for line, valid := range map[string]bool{"a both 0 $share/g/ far/": false, "a out 0 $share/g/ far/": true, "a both 0 near/ $share/g/": true} {
		for _, flag := range []bool{true, false} {
			value, _ := json.Marshal(map[string]any{"uri": "mqtt://h", "mqtt-client-id": "c", "mqtt-topics": []string{line}, "mqtt-try-private": flag})
			_, err := spec.ParseShovel(string(value))
			want(t, fmt.Sprint(line, " ", flag), err == nil, valid || flag)
		}
	}
}
