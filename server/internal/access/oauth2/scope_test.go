package oauth2

import (
	"slices"
	"testing"

	"github.com/millrace-mq/millrace/server/internal/access"
)

func TestScopesPermitWhatTheyName(t *testing.T) {
	queue, exchange := access.Queue, access.Exchange
	for _, test := range []struct {
		scope     string
		vhost     string
		operation access.Operation
		resource  access.Resource
		want      bool
	}{
		{"mq.read:*/*", "/", access.Read, queue("orders"), true},
		{"mq.read:*/*", "/", access.Write, queue("orders"), false},
		{"mq.read:*/*", "/", access.Configure, queue("orders"), false},
		{"mq.write:*/*", "shop", access.Write, exchange("amq.default"), true},
		{"mq.configure:*/*", "", access.Configure, queue(""), true},

		{"mq.read:%2F/orders", "/", access.Read, queue("orders"), true},
		{"mq.read:%2f/orders", "/", access.Read, queue("orders"), true},
		{"mq.read:%2F/orders", "/", access.Read, queue("orders-eu"), false},
		{"mq.read:%2F/orders", "shop", access.Read, queue("orders"), false},
		{"mq.read:shop/orders*", "shop", access.Read, queue("orders-eu"), true},
		{"mq.read:shop/orders*", "shop", access.Read, queue("orders"), true},
		{"mq.read:shop/orders*", "shop", access.Read, queue("my-orders"), false},
		{"mq.read:shop/*-eu", "shop", access.Read, queue("eu-eu"), true},
		{"mq.read:shop/*-eu", "shop", access.Read, queue("orders-eu-1"), false},
		{"mq.read:shop/a*b*c", "shop", access.Read, queue("a-b-b-c"), true},
		{"mq.read:shop/a*b*c", "shop", access.Read, queue("a-c-b"), false},
		{"mq.read:shop/ab*bc", "shop", access.Read, queue("abc"), false}, // the ends do not overlap
		{"mq.read:shop/a**c", "shop", access.Read, queue("ac"), true},
		{"mq.read:shop/100%25", "shop", access.Read, queue("100%"), true},
		{"mq.read:shop/%2A", "shop", access.Read, queue("*"), true},
		{"mq.read:shop/%2A", "shop", access.Read, queue("orders"), false},
		{"mq.read:shop/a+b", "shop", access.Read, queue("a b"), true},
		{"mq.read:shop/%zz*", "shop", access.Read, queue("%zz"), false},
		{"mq.read:shop/orders/eu.*", "shop", access.Read, queue("orders"), true},

		{"other.read:*/*", "/", access.Read, queue("orders"), false},
		{"read:*/*", "/", access.Read, queue("orders"), false},
		{"mq.read:*", "/", access.Read, queue("orders"), false},
		{"mq.read:*/*/*/*", "/", access.Read, queue("orders"), false},
		{"mq.admin:*/*", "/", access.Read, queue("orders"), false},
		{"mq.read", "/", access.Read, queue("orders"), false},
		{"mq.", "/", access.Read, queue("orders"), false},

		{"mq.read:*/{sub}-*", "/", access.Read, queue("ann-1"), true},
		{"mq.read:*/{sub}-*", "/", access.Read, queue("bob-1"), false},
		{"mq.read:*/{odd}", "/", access.Read, queue("*/x"), true},
		{"mq.read:*/{odd}", "/", access.Read, queue("any/x"), false}, // a claim cannot bring a star
		{"mq.read:*/{vhost}-*", "shop", access.Read, queue("shop-1"), true},
		{"mq.read:*/{vhost}-*", "shop", access.Read, queue("other-1"), false},
		{"mq.read:{vhost}/*", "/", access.Read, queue("orders"), true},
		{"mq.read:*/{nobody}", "/", access.Read, queue("{nobody}"), true},
		{"mq.read:*/{sub", "/", access.Read, queue("{sub"), true},
	} {
		claims := func(name string) (string, bool) {
			value, ok := map[string]string{"sub": "ann", "odd": "*/x"}[name]
			return value, ok
		}
		grants := parseScopes([]string{test.scope}, "mq.", claims)
		if got := grants.Allows(test.vhost, test.operation, test.resource); got != test.want {
			t.Errorf("%s: %s %s %q in %q is %v, want %v", test.scope, test.operation, test.resource.Kind, test.resource.Name, test.vhost, got, test.want)
		}
	}
}

func TestTopicsNeedAScopeWithRoutingKeys(t *testing.T) {
	for _, test := range []struct {
		scope, exchange, key string
		operation            access.Operation
		want                 bool
	}{
		{"write:*/*", "events", "eu.paid", access.Write, false},
		{"write:*/*/*", "events", "eu.paid", access.Write, true},
		{"write:*/*/*", "events", "", access.Write, true},
		{"write:*/*/*", "events", "eu.paid", access.Read, false},
		{"write:*/events/eu.*", "events", "eu.paid", access.Write, true},
		{"write:*/events/eu.*", "events", "us.paid", access.Write, false},
		{"write:*/events/eu.*", "others", "eu.paid", access.Write, false},
		{"read:*/events/%23", "events", "#", access.Read, true},
		{"write:shop/*/*", "events", "eu.paid", access.Write, false},
	} {
		if got := parseScopes([]string{test.scope}, "", nil).AllowsTopic("/", test.operation, test.exchange, test.key); got != test.want {
			t.Errorf("%s: %s %s with %q is %v, want %v", test.scope, test.operation, test.exchange, test.key, got, test.want)
		}
	}
}

func TestAnyPermissionOpensAVirtualHost(t *testing.T) {
	grants := parseScopes([]string{"mq.read:shop/none", "mq.tag:administrator"}, "mq.", nil)
	if !grants.MayEnter("shop") || grants.MayEnter("/") {
		t.Errorf("may enter shop: %v, /: %v; want only shop", grants.MayEnter("shop"), grants.MayEnter("/"))
	}
}

func TestTagsComeFromScopes(t *testing.T) {
	grants := parseScopes([]string{"mq.tag:monitoring", "mq.tag:", "tag:administrator", "mq.tag:management", "mq.tag:monitoring"}, "mq.", nil)
	if want := []string{"management", "monitoring"}; !slices.Equal(grants.Tags, want) {
		t.Errorf("tags %q, want %q", grants.Tags, want)
	}
}

func TestClaimsAreLiteralTextWithinOneLevel(t *testing.T) {
	for _, test := range []struct {
		keys, claim, vhost, key string
		want                    bool
	}{
		{"users.{sub}.*", "ann", "/", "users.ann.#", true},
		{"users.{sub}.*", "ann", "/", "users.ann.v1\x1f5", true},
		{"users.{sub}.*", "ann", "/", "users.ann\x1fsmith.#", false},
		{"users.{sub}.*", "ann.smith", "/", "users.ann\x1fsmith.#", true},
		{"users.{sub}.*", "ann.smith", "/", "users.ann.smith.#", false},
		{"users%2e{sub}%2e*", "ann.smith", "/", "users.ann.smith.#", false},
		{"users.{sub}.*", "a/b", "/", "users.a/b.x", false},
		{"users.{sub}.*", "#", "/", "users.#.x", false},
		{"users.{sub}.*", "*", "/", "users.*.x", false},
		{"users.{sub}.*", "*", "/", "users.\x1e.x", true},
		{"users.{sub}.*", "{vhost}", "shop", "users.shop.x", false},
		{"users.{https://example.com/team}.*", "red", "/", "users.red.x", true},
		{"u-{sub}-*", "ann@example.com", "/", "u-ann@example.com-1", true},
		{"{sub}*", "", "/", "any", false},
		{"{vhost}.*", "ann", "shop", "shop.x", true},
		{"{vhost}.*", "ann", "/", "/.x", true},
		{"{vhost}.*", "ann", "#", "#.x", false},
		{"v1.5.*", "ann", "/", "v1\x1f5.x", true},
	} {
		grants := parseScopes([]string{"read:*/*/" + test.keys}, "", func(string) (string, bool) { return test.claim, true })
		if got := grants.AllowsTopic(test.vhost, access.Read, "x", test.key); got != test.want {
			t.Errorf("%s with %q in %q: %q is %v, want %v", test.keys, test.claim, test.vhost, test.key, got, test.want)
		}
	}
}

func TestAScopeWithAnEmptyClaimGrantsNothing(t *testing.T) {
	grants := parseScopes([]string{"read:*/{team}*", "read:{team}*/*"}, "", func(string) (string, bool) { return "", true })
	if grants.Allows("/", access.Read, access.Queue("orders")) || grants.MayEnter("/") {
		t.Error("an empty claim left only the star")
	}
}
