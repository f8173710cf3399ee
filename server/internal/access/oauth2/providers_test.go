package oauth2_test

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/access/oauth2"
)

type claims = map[string]any

func TestScopesAreFoundWhereRabbitMQFindsThem(t *testing.T) {
	key := newECDSA(t, "")
	f := open(t, oauth2.Config{
		Keys: []string{write(t, keySet(t, key))}, ResourceType: "broker",
		ScopeClaims:     []string{"roles", "resource_access.mq.roles", "by_resource", "https://example.com/roles"},
		ScopeAliases:    map[string][]string{"api://mq/Read.All": {"mq.tag:monitoring", "mq.read:shop/q"}},
		ResourceServers: []string{"1.id=prod", "dev.scope_prefix=", "dev.additional_scopes_key=groups", "dev.scope_aliases=CN=ops=tag:monitoring read:*/*"},
	})
	scopes := []string{"mq.tag:monitoring", "mq.read:shop/q"}
	details := func(kind, location string) claims {
		return claims{"authorization_details": []claims{{"type": kind, "locations": []string{location}, "actions": []string{"read", "monitoring"}}}}
	}
	for _, test := range []struct {
		name    string
		claims  claims
		granted bool
	}{
		{"Entra ID's roles", claims{"roles": scopes}, true},
		{"an alias in a role", claims{"roles": "other api://mq/Read.All"}, true},
		{"Keycloak's client roles", claims{"resource_access": claims{"mq": claims{"roles": scopes}}}, true},
		{"the roles of another client", claims{"resource_access": claims{"other": claims{"roles": scopes}}}, false},
		{"Keycloak's permissions", claims{"authorization": claims{"permissions": []claims{{"scopes": scopes[:1]}, {"scopes": scopes[1:]}, {}}}}, true},
		{"an object by resource", claims{"by_resource": claims{"mq": "tag:monitoring read:shop/q"}}, true},
		{"a claim named by a URL", claims{"https://example.com/roles": scopes}, true},
		{"a claim that is not configured", claims{"groups": scopes}, false},
		{"a rich authorization request", details("broker", "cluster:m*/vhost:shop/queue:q"), true},
		{"one for another cluster", details("broker", "cluster:other/vhost:shop"), false},
		{"one without a cluster", details("broker", "vhost:shop"), false},
		{"one of another type", details("bank", "cluster:mq"), false},
		{"several audiences in a string", claims{"aud": "account mq", "scope": scopes}, true},
		{"another resource", claims{"aud": "prod", "roles": "prod.tag:monitoring prod.read:*/*"}, true},
		{"scopes of the wrong resource", claims{"aud": "prod", "scope": scopes}, false},
		{"a resource with its own settings", claims{"aud": "dev", "groups": []string{"CN=ops"}}, true},
	} {
		t.Run(test.name, func(t *testing.T) {
			f.TB = t
			all := good(test.claims)
			all["scope"] = test.claims["scope"]
			login := f.login(key.token(t, all), "")
			if reads := login.Authority.Allows("shop", access.Read, access.Queue("q")); reads != test.granted || login.MayMonitor() != test.granted {
				t.Errorf("may read: %v, tags %q; want both granted: %v", reads, login.Tags, test.granted)
			}
		})
	}
	f.TB = t
	f.login(key.token(t, good(claims{"aud": []string{"mq", "prod"}})), "the token's audience names more than one resource server")
	f.login(key.token(t, good(claims{"aud": "other"})), "the token is for another audience")
}

func TestAResourceTrustsOnlyItsOwnProvider(t *testing.T) {
	one, two := newECDSA(t, "one"), newECDSA(t, "two")
	f := open(t, oauth2.Config{
		DefaultProvider: "a", Providers: []string{"a.signing_keys=" + write(t, keySet(t, one)), "b.jwks_uri=" + newProvider(t, two).URL},
		ResourceServers: []string{"prod.oauth_provider_id=b"},
	})
	f.login(one.token(t, good(nil)), "")
	f.login(two.token(t, good(claims{"aud": "prod"})), "")
	f.login(one.token(t, good(claims{"aud": "prod"})), `unknown signing key "one"`)
	f.login(two.token(t, good(nil)), `unknown signing key "two"`)
}

func TestKeysAreFoundFromTheIssuer(t *testing.T) {
	key := newECDSA(t, "one")
	keys, issuer := newProvider(t, key), newProvider(t)
	const announced = "https://login.microsoftonline.com/tenant/v2.0" // only compared, never contacted
	issuer.does(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.String() {
		case "/realm/.well-known/openid-configuration", "/realm/other?appid=a%26b":
			fmt.Fprintf(w, `{"issuer": %q, "jwks_uri": %q}`, announced, keys.URL)
		default:
			_, _ = io.WriteString(w, "<html>")
		}
	})
	cfg := oauth2.Config{Issuer: issuer.URL + "/realm/"}
	f := open(t, cfg)
	for _, iss := range []any{cfg.Issuer, announced, "https://sts.windows.net/tenant/", nil} {
		f.login(key.token(t, good(claims{"iss": iss})), "")
	}
	stranger := key.token(t, good(claims{"iss": "https://sts.windows.net/other/"}))
	f.login(stranger, fmt.Sprintf(`the token's issuer is "https://sts.windows.net/other/", not %q`, cfg.Issuer))
	if got := issuer.asked.Load(); got != 1 {
		t.Errorf("%d discovery requests, want 1", got)
	}

	cfg.AnyIssuer, cfg.DiscoveryPath, cfg.DiscoveryParams = true, "/other", []string{"appid=a&b"}
	open(t, cfg).login(stranger, "")

	f = open(t, oauth2.Config{Issuer: issuer.URL})
	f.login(stranger, `unknown signing key "one"`)
	if !strings.Contains(f.log.String(), "not an OpenID configuration") {
		t.Errorf("the log does not say why: %s", &f.log)
	}
}
