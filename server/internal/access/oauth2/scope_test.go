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
