package admin_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/bridge/spec"
	"github.com/millrace-mq/millrace/server/internal/rules/definitions"
)

// The fixture runs no bridges, so nothing dials the hosts in these tests.
const (
	upstreamPath  = "/api/parameters/federation-upstream/%2F/up"
	upstreamValue = `{"uri":"amqp://ann:s3cr3t@cloud.invalid"}`
	upstreamBody  = `{"value":` + upstreamValue + `}`
)

func (f *fixture) wantAnswer(status int, method, path, body, part string) {
	f.Helper()
	if text := f.want(status, method, path, body); !strings.Contains(text, part) {
		f.Errorf("%s %s %.200s: %.300s, want %s", method, path, body, text, part)
	}
}

func (f *fixture) upstream() access.VHostParameter {
	p, _ := f.broker.Access().VHostParameter("/", spec.UpstreamComponent, "up")
	return p
}

func TestOnlyTheOwnerAndAdministratorsReadABridgesPassword(t *testing.T) {
	f := newFixture(t)
	f.addUser("ann", []string{"policymaker"}, "/")
	f.addUser("bob", []string{"policymaker", "monitoring"}, "/")
	f.user = "ann"
	f.want(201, "PUT", upstreamPath, upstreamBody)
	f.wantAnswer(200, "GET", upstreamPath, "", upstreamValue)
	f.user = "guest"
	f.wantAnswer(200, "GET", "/api/parameters", "", upstreamValue)
	f.want(204, "DELETE", "/api/users/ann", "")
	f.addUser("ann", []string{"policymaker"}, "/")
	for _, f.user = range []string{"ann", "bob"} {
		f.wantAnswer(200, "GET", "/api/parameters", "", "amqp://ann:****@cloud.invalid")
		f.wantAnswer(400, "PUT", upstreamPath, f.want(200, "GET", upstreamPath, ""), "write the password")
	}
}

func TestAParameterKeepsItsIDUntilItIsDeleted(t *testing.T) {
	f := newFixture(t)
	f.want(201, "PUT", upstreamPath, upstreamBody)
	first := f.upstream().ID
	f.want(204, "PUT", upstreamPath, `{"value":{"uri":"amqp://"}}`)
	f.want(204, "PUT", "/api/vhosts/%2F", `{"description":"changed"}`)
	f.want(204, "PUT", "/api/vhost-limits/%2F/max-queues", `{"value":9}`)
	if id := f.upstream().ID; id != first || id == 0 {
		t.Errorf("the id went from %d to %d", first, id)
	}
	f.want(204, "DELETE", upstreamPath, "")
	f.want(404, "DELETE", upstreamPath, "")
	f.want(201, "PUT", upstreamPath, upstreamBody)
	err := f.broker.ChangeAccess(access.ClearVHostParameter{VHost: "/", Component: spec.UpstreamComponent, Name: "up", ID: first})
	if !errors.Is(err, access.ErrNoParameter) {
		t.Errorf("the old id cleared the new parameter: %v", err)
	}
}

func TestABridgeNeedsItsUsersPermissions(t *testing.T) {
	f := newFixture(t)
	f.want(201, "PUT", "/api/vhosts/other", "")
	f.want(201, "PUT", "/api/queues/%2F/read.old", "")
	f.addUser("ann", []string{"policymaker"})
	f.want(201, "PUT", "/api/permissions/%2F/ann", `{"configure":"new$","write":"^write","read":"^read"}`)
	f.api.CheckBridgeHosts = func(uris ...spec.URI) error {
		if slices.ContainsFunc(uris, func(u spec.URI) bool { return u.Host == "banned.invalid" }) {
			return errors.New("not this host")
		}
		return nil
	}
	f.user = "ann"
	for i, c := range []struct {
		status                 int
		from, to, target, part string
	}{
		{201, "read.old", "amqp://", `"dest-exchange":"write"`, ""},
		{201, "read.new", "amqps://cloud.invalid", `"dest-queue":"any"`, ""},
		{401, "read.missing", "amqp://", `"dest-exchange":"write"`, "configure access to queue 'read.missing'"},
		{401, "other.new", "amqp://", `"dest-exchange":"write"`, "read access to queue 'other.new'"},
		{401, "read.old", "amqp://", `"dest-exchange":"other"`, "write access to exchange 'other'"},
		{401, "read.old", "amqp://", `"dest-queue":"write.new"`, "write access to exchange 'amq.default'"},
		{400, "read.old", "amqp:///other", `"dest-exchange":"write"`, "may not connect to vhost"},
		{400, "read.old", "amqp://guest@/other", `"dest-exchange":"write"`, "may not connect to vhost"},
		{400, "read.old", "amqps://cloud.invalid?certfile=c.pem", `"dest-queue":"q"`, "only an administrator"},
		{400, "read.old", "amqp://banned.invalid", `"dest-queue":"q"`, "not this host"},
		{400, "read.old", "amqp://", `"dest-queue":"read.old"`, "the same queue"},
	} {
		body := fmt.Sprintf(`{"value":{"src-uri":"amqp://","src-queue":%q,"dest-uri":%q,%s}}`, c.from, c.to, c.target)
		f.wantAnswer(c.status, "PUT", fmt.Sprint("/api/parameters/shovel/%2F/s", i), body, c.part)
	}
	f.user = "guest"
	f.want(201, "PUT", upstreamPath, `{"value":{"uri":"amqps://cloud.invalid?certfile=c.pem"}}`)
	const file = `{"parameters":[{"component":"federation-upstream","name":"new","value":{"uri":%q}}]}`
	f.wantAnswer(400, "POST", "/api/definitions/%2F", fmt.Sprintf(file, "amqp://banned.invalid"), "not this host")
	f.wantAnswer(400, "POST", "/api/definitions/%2F", fmt.Sprintf(file, "cloud.invalid"), "not a valid URI")
	if got := len(slices.Collect(f.broker.Access().VHostParameters())); got != 3 {
		t.Errorf("%d parameters", got)
	}
}

func TestParametersAreLimitedInSizeAndNumber(t *testing.T) {
	f := newFixture(t)
	f.wantAnswer(400, "PUT", upstreamPath, `{"value":{"uri":"amqp://a:`+strings.Repeat("p", access.MaxVHostParameterSize)+`@h"}}`, "larger than 16384 bytes")
	file := func(n int) string {
		var sets []string
		for i := range n {
			sets = append(sets, fmt.Sprintf(`{"component":"federation-upstream-set","name":"s%d","value":[]}`, i))
		}
		return `{"queues":[{"name":"q"}],"parameters":[` + strings.Join(sets, ",") + `]}`
	}
	f.wantAnswer(400, "POST", "/api/definitions/%2F", file(access.MaxVHostParameters+1), "which is the limit")
	f.want(404, "GET", "/api/queues/%2F/q", "")
	f.want(204, "POST", "/api/definitions/%2F", file(access.MaxVHostParameters))
	f.wantAnswer(400, "PUT", upstreamPath, upstreamBody, "which is the limit")
	f.want(204, "PUT", "/api/parameters/federation-upstream-set/%2F/s0", `{"value":[{"upstream":"up"}]}`)
}

func TestAnExportKeepsPasswordsAndOwners(t *testing.T) {
	from, to := newFixture(t), newFixture(t)
	for _, name := range []string{"gone", "ann"} {
		from.addUser(name, []string{"policymaker"}, "/")
		from.user = name
		from.want(201, "PUT", "/api/parameters/federation-upstream/%2F/"+name, upstreamBody)
	}
	from.user = "guest"
	from.want(204, "DELETE", "/api/users/gone", "")
	from.addUser("gone", []string{"administrator"}, "/")
	from.want(204, "POST", "/api/definitions/%2F", `{"parameters":[{"component":"federation-upstream","name":"up","value":`+upstreamValue+`}]}`)

	export := from.want(200, "GET", "/api/definitions", "")
	to.want(204, "POST", "/api/definitions", export)
	if again := to.want(200, "GET", "/api/definitions", ""); again != export {
		t.Errorf("the export changed:\n%s\n%s", export, again)
	}
	for name, want := range map[string]string{"ann": "ann", "gone": "", "up": access.OperatorName} {
		p, _ := to.broker.Access().VHostParameter("/", spec.UpstreamComponent, name)
		if login, _ := to.broker.Control().OwnerLogin(p.Owner, "/", time.Time{}); p.Value != upstreamValue || login.Name != want {
			t.Errorf("%s has the value %s and runs as %q", p, p.Value, login.Name)
		}
	}
}

func TestADefinitionsFileOwnsTheBridgesThatItNames(t *testing.T) {
	f := newFixture(t)
	parse := func(parameters string) *definitions.Definitions {
		d, err := definitions.Parse("d.json", []byte(`{"parameters":[`+parameters+`]}`))
		if err != nil {
			t.Fatal(err)
		}
		return d
	}
	d := parse(`{"vhost":"/","component":"federation-upstream","name":"up","value":{"uri": "amqp://", "max-hops": 2}}`)
	if err := f.broker.ApplyDefinitions(d, nil); err != nil {
		t.Fatal(err)
	}
	f.want(201, "PUT", upstreamPath+"2", upstreamBody)
	if err := f.broker.ApplyDefinitions(parse(""), d); err != nil {
		t.Fatal(err)
	}
	if left := get[[]struct{ Name string }](f, "/api/parameters"); len(left) != 1 || left[0].Name != "up2" {
		t.Errorf("left are %s", left)
	}
}
