package main_test

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	main "github.com/millrace-mq/millrace/cmd/millrace"
)

func TestEveryKeyOfTheAuthPluginsReachesItsFlag(t *testing.T) {
	conf := "auth_backends.1 = oauth2\nauth_backends.2 = http\nauth_cache.cache_ttl = 60000\n" + strings.ReplaceAll(`
		http.user_path = https://id/user
		http.request_timeout = 1500
		http.ssl_options.cacertfile = http-ca
		http.ssl_options.verify = verify_none
		oauth2.resource_server_id = mq
		oauth2.resource_server_type = broker
		oauth2.issuer = https://id/realm
		oauth2.verify_aud = false
		oauth2.scope_prefix = ''
		oauth2.additional_scopes_key = roles realm_access.roles
		oauth2.scope_aliases.Admin = tag:administrator read:*/*
		oauth2.scope_aliases.admin = tag:monitoring
		oauth2.scope_aliases.orders\.read = read:*/orders
		oauth2.scope_aliases.1.scope = write:*/a=b
		oauth2.scope_aliases.1.alias = CN=ops,O=shop
		oauth2.default_key = k
		oauth2.algorithms.1 = HS256
		oauth2.algorithms.2 = RS256
		oauth2.discovery_endpoint_path = other
		oauth2.discovery_endpoint_params.appid = mq
		oauth2.https.cacertfile = oauth2-ca
		oauth2.https.peer_verification = verify_none
		oauth2.oauth_providers.kc.issuer = https://kc
		oauth2.oauth_providers.kc.signing_keys.k = kc.pem
		oauth2.resource_servers.1.id = prod
		oauth2.resource_servers.1.oauth_provider_id = kc
		oauth2.resource_servers.1.preferred_username_claims.10 = email
		oauth2.resource_servers.1.preferred_username_claims.2 = upn
		oauth2.resource_servers.1.scope_aliases.1.alias = api://x
		oauth2.resource_servers.1.scope_aliases.1.scope = read:*/*
	`, "\t\t", "auth_")
	flags, notes, err := main.Configure(filepath.Join(writeFiles(t, map[string]string{"rabbitmq.conf": conf}), "rabbitmq.conf"))
	if err != nil || len(notes) > 0 {
		t.Fatalf("error %v, warnings %q", err, notes)
	}
	for name, want := range map[string][]string{
		"http-cache-ttl": {"1m"}, "http-timeout": {"1.5s"}, "http-ca": {"http-ca"}, "http-verify-tls": {"false"},
		"oauth2-resource-type": {"broker"}, "oauth2-issuer": {"https://id/realm"}, "oauth2-verify-aud": {"false"}, "oauth2-verify-iss": {"true"},
		"oauth2-scope-prefix": {"none"}, "oauth2-scope-claims": {"roles", "realm_access.roles"}, "oauth2-algorithms": {"RS256"},
		"oauth2-discovery-path": {"other"}, "oauth2-discovery-params": {"appid=mq"}, "oauth2-ca": {"oauth2-ca"}, "oauth2-verify-tls": {"false"},
		"oauth2-scope-aliases": {"Admin=tag:administrator read:*/*", "CN=ops,O=shop=write:*/a%3Db", "admin=tag:monitoring", "orders.read=read:*/orders"},
		"oauth2-providers":     {"kc.issuer=https://kc", "kc.signing_keys=kc.pem"},
		"oauth2-resource-servers": {
			"1.id=prod", "1.oauth_provider_id=kc", "1.preferred_username_claims=upn", "1.preferred_username_claims=email", "1.scope_aliases=api://x=read:*/*",
		},
	} {
		value := flags.Lookup("auth-" + name).Value
		got := []string{value.String()}
		if list, ok := value.(pflag.SliceValue); ok {
			got = list.GetSlice()
		}
		if !slices.Equal(got, want) {
			t.Errorf("--auth-%s is %q, want %q", name, got, want)
		}
	}
}

func TestTheManualsProviderSettingsAreValid(t *testing.T) {
	page, err := os.ReadFile("../../docs/reference/logins.md")
	examples := regexp.MustCompile("(?s)```ini\n(.*?)```").FindAllSubmatch(page, -1)
	if len(examples) == 0 {
		t.Fatalf("no examples: %v", err)
	}
	for _, example := range examples {
		folder := writeFiles(t, map[string]string{"rabbitmq.conf": string(example[1])})
		if warnings := wantSettings(t, filepath.Join(folder, "rabbitmq.conf"), "auth=[oauth2]"); warnings != "" {
			t.Error(warnings)
		}
	}
}
