package admin_test

import (
	"strings"
	"testing"
)

func TestRefusalsDoNotTellWhichVirtualHostsExist(t *testing.T) {
	f := newFixture(t)
	f.want(201, "PUT", "/api/vhosts/secret", "")
	f.addUser("ann", []string{"policymaker"}, "/")
	names := strings.NewReplacer("{node}", "millrace@localhost", "{", "", "}", "")
	f.user = "ann"
	for path, methods := range get[struct{ Paths map[string]object }](f, "/api/openapi.json").Paths {
		for method := range methods {
			if !strings.Contains(path, "{vhost}") && !strings.Contains(path, "{name}") {
				continue
			}
			about := func(vhost string) string {
				return f.want(401, strings.ToUpper(method), names.Replace(strings.NewReplacer("{vhost}", vhost, "{name}", vhost).Replace(path)), "{}")
			}
			if there, missing := about("secret"), about("missing"); there != missing {
				t.Errorf("%s %s: %s, but without the virtual host %s", method, path, there, missing)
			}
		}
	}
}

func TestParametersThatTheBrokerUsesAreForAdministrators(t *testing.T) {
	f := newFixture(t)
	const mapping = "/api/global-parameters/mqtt_port_to_vhost_mapping"
	f.want(201, "PUT", mapping, `{"value":{"1883":"secret"}}`)
	f.addUser("ann", []string{"policymaker"}, "/")
	f.user = "ann"
	if text := f.want(200, "GET", "/api/global-parameters", "") + f.want(404, "GET", mapping, ""); strings.Contains(text, "secret") {
		t.Errorf("a tenant sees %s", text)
	}
	f.want(401, "PUT", mapping, `{"value":{"1883":"/"}}`)
	f.want(401, "DELETE", mapping, "")
	f.want(401, "PUT", "/api/global-parameters/cluster_name", `{"value":"mine"}`)
}
